# The checks of every commit.
name: ci

on:
  push:
    branches: ["**"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95.0-bookworm
      # Tests create network namespaces and mounts, and leave orphans to be reaped.
      options: --privileged --init
    # Each run starts without a cache, which takes up to three hours on two slow cores.
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory '*'
      - uses: actions/setup-node@v6
        with:
          node-version: 22
      - run: cargo install --locked cargo-nextest@0.9.143
      - run: .ci/run
