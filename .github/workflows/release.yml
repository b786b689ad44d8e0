# Builds, tests and publishes each package on its own, so that a slow or failing one delays no
# other. docs/internals/releasing.md lists the variables and the secret.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: write

jobs:
  package:
    strategy:
      fail-fast: false
      matrix:
        include:
          # Debian 12 has the tested tools, and a C library that most systems have by now.
          - name: linux-x86_64
            os: ubuntu-24.04
            container: rust:1.95.0-bookworm
            test-os: ubuntu-24.04
          # Debian 12's compiler does not know the newest ARM processors.
          - name: linux-aarch64
            os: ubuntu-24.04-arm
            container: rust:1.95.0-trixie
            test-os: ubuntu-24.04-arm
            test-container: rust:1.95.0-trixie
          - { name: macos-aarch64, os: macos-15, test-os: macos-15 }
          - { name: macos-x86_64, os: macos-15-intel, test-os: macos-15-intel }
          - name: windows
            os: ubuntu-24.04
            container: rust:1.95.0-bookworm
            target: package SYSTEM=windows
            test-os: windows-latest
          # No runner has a GPU to test it on.
          - { name: cuda, os: ubuntu-24.04, container: "rust:1.95.0-bookworm", target: cuda }
    uses: ./.github/workflows/package.yml
    with:
      package: ${{ toJSON(matrix) }}
    secrets: inherit
