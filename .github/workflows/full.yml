# Every check, once a week. A job may take six hours, so they run in three.
name: full

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

env:
  PACKAGES: package cuda try debian windows git-install
  SPEED_CHECKS: bench flood looking chats split-speed speed long

jobs:
  full:
    strategy:
      fail-fast: false
      matrix:
        part: ['SKIP="$PACKAGES $SPEED_CHECKS"', 'ONLY="$PACKAGES"', 'ONLY="$SPEED_CHECKS"']
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm
      # Tests create network namespaces and mounts, and leave orphans to be reaped.
      options: --privileged --init
    timeout-minutes: 355
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory '*'
      - uses: actions/setup-node@v6
        with:
          node-version: 22
      - run: cargo install --locked cargo-nextest@0.9.143
      - uses: mamba-org/setup-micromamba@v2
      - run: make full ${{ matrix.part }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: logs-${{ strategy.job-index }}
          path: target/full/*.log
