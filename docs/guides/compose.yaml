# An entry and two workers. containers.md explains how to start them.
x-node: &node
  image: localhost/mesh-node:latest
  restart: unless-stopped
  # Other computers can then connect to each node directly.
  network_mode: host
  # Longer than the drain below.
  stop_grace_period: 150s

x-worker: &worker
  <<: *node
  command: >-
    serve --drain 2min --join-file /run/secrets/ticket --model ${MODEL:-builtin}
    --api 127.0.0.1:0 --console 127.0.0.1:0 --threads ${WORKER_CPUS:-2}
  secrets: [ticket]
  mem_limit: ${WORKER_MEMORY:-8g}

services:
  entry:
    <<: *node
    hostname: entry
    command: serve --drain 2min --public 0.0.0.0:9338
    volumes: ["entry:/data"]
  worker1:
    <<: *worker
    hostname: worker1
    volumes: ["worker1:/data"]
  worker2:
    <<: *worker
    hostname: worker2
    volumes: ["worker2:/data"]

secrets:
  ticket:
    file: ./ticket

volumes:
  entry: {}
  worker1: {}
  worker2: {}
