# Makes the packages of a release, and tries each archive on the system that it is for, by make
# targets that run on a developer's Debian as well.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  package:
    strategy:
      fail-fast: false
      matrix:
        include:
          # Debian 12 has the tools that are tried, and a C library that most systems have by now.
          - { name: linux-x86_64, os: ubuntu-24.04, container: "rust:1.95.0-bookworm" }
          # Debian 12's compiler does not know the newest processors of ARM.
          - { name: linux-aarch64, os: ubuntu-24.04-arm, container: "rust:1.95.0-trixie" }
          - { name: macos-aarch64, os: macos-15 }
          - { name: macos-x86_64, os: macos-15-intel }
          - { name: windows, os: ubuntu-24.04, container: "rust:1.95.0-bookworm", system: windows }
    runs-on: ${{ matrix.os }}
    container: ${{ matrix.container }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - run: make setup
      - run: make package SYSTEM=${{ matrix.system }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          if-no-files-found: error
          path: |
            target/package/mesh-node-*.tar.gz
            target/package/mesh-node-*.zip
            target/package/mesh-node-*.exe
            target/package/mesh-node_*.deb

  # For all kinds of GPUs it takes hours.
  cuda:
    runs-on: ubuntu-24.04
    container: rust:1.95.0-bookworm
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v7
      - run: make setup
      - run: make cuda
      - uses: actions/upload-artifact@v7
        with:
          name: cuda
          if-no-files-found: error
          path: |
            target/package/mesh-node-cuda-*.tar.gz
            target/package/mesh-node-cuda_*.deb

  # Smoke-test the package on one node and on two.
  try:
    needs: package
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: linux-x86_64, os: ubuntu-24.04 }
          - { name: linux-aarch64, os: ubuntu-24.04-arm, container: "rust:1.95.0-trixie" }
          - { name: macos-aarch64, os: macos-15 }
          - { name: macos-x86_64, os: macos-15-intel }
          - { name: windows, os: windows-latest }
    runs-on: ${{ matrix.os }}
    container: ${{ matrix.container }}
    timeout-minutes: 25
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: ${{ matrix.name }}
          path: target/package
      - if: runner.os == 'Windows'
        run: choco install --no-progress make
      - if: matrix.container
        run: apt-get update && apt-get install --yes python3-venv
      - run: make try PYTHON=${{ runner.os == 'Windows' && 'python' || 'python3' }}
      - if: matrix.name == 'linux-x86_64'
        run: |
          sudo apt-get update
          sudo apt-get install --yes debootstrap debian-archive-keyring
          sudo make debian

  publish:
    needs: [try, cuda]
    # A module that fails keeps nobody from the rest.
    if: >-
      !cancelled() && needs.try.result == 'success' && startsWith(github.ref, 'refs/tags/')
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
          path: packages
      - run: cd packages && sha256sum -- * > SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --generate-notes packages/*
        env:
          GH_TOKEN: ${{ github.token }}
