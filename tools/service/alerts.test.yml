# For `promtool test rules`, beside the alerts of docs/guides/servers.md. Each fires for the faulty
# computer or model alone.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'mesh_peer_up{computer="dead"}', values: 1 0x20 }
      - { series: 'mesh_peer_up{computer="restarted"}', values: 1x19 0 1 }
      - { series: 'mesh_model_copies{model_name="gone"}', values: 2 0x20 }
      - { series: 'mesh_model_copies{model_name="kept"}', values: 2 1x20 }
      - { series: 'mesh_provider_token_seconds_sum{computer="slow"}', values: 0+10x20 }
      - { series: 'mesh_provider_token_seconds_count{computer="slow"}', values: 0+10x20 }
      - { series: 'mesh_provider_token_seconds_sum{computer="fast"}', values: 0+1x20 }
      - { series: 'mesh_provider_token_seconds_count{computer="fast"}', values: 0+10x20 }
    alert_rule_test:
      - { eval_time: 20m, alertname: ComputerDown, exp_alerts: [exp_labels: { computer: dead }] }
      - { eval_time: 20m, alertname: ModelGone, exp_alerts: [exp_labels: { model_name: gone }] }
      - { eval_time: 20m, alertname: ComputerSlow, exp_alerts: [exp_labels: { computer: slow }] }
