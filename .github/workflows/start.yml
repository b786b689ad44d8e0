# Starts nodes on Linux, macOS and Windows at each push, and gets answers across them. Only
# here do the sandboxes of macOS and Windows run before a release.
name: start

on:
  push:
    branches: ["**"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: start-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # The README's first command.
  demo:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: make demo ONCE=1

  # The program for Windows is built on Debian, as for a release.
  build-windows:
    runs-on: ubuntu-24.04
    container: rust:1.95.0-bookworm
    timeout-minutes: 120
    env:
      RELEASE_URL: ${{ vars.RELEASE_URL }}
      RELEASE_KEY: ${{ vars.RELEASE_KEY }}
    steps:
      - uses: actions/checkout@v7
      - run: make setup
      - run: make package SYSTEM=windows
      - uses: actions/upload-artifact@v7
        with:
          name: windows
          if-no-files-found: error
          retention-days: 1
          path: |
            target/package/mesh-node-*.zip
            target/package/mesh-node-*.exe

  windows:
    needs: build-windows
    runs-on: windows-latest
    timeout-minutes: 25
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: windows
          path: target/package
      - run: python tools/package/try.py target/package
