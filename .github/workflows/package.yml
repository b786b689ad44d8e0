# One package of release.yml. Its make targets also run on a developer's Debian.
name: package

on:
  workflow_call:
    inputs:
      package:
        description: An entry of the matrix in release.yml, as JSON
        required: true
        type: string

permissions:
  contents: read

env:
  NAME: ${{ fromJSON(inputs.package).name }}
  RELEASE_URL: ${{ vars.RELEASE_URL }}
  RELEASE_KEY: ${{ vars.RELEASE_KEY }}
  FILES: |
    target/package/mesh-*.tar.gz
    target/package/mesh-*.zip
    target/package/mesh-*.exe
    target/package/mesh-*.deb

jobs:
  build:
    runs-on: ${{ fromJSON(inputs.package).os }}
    container: ${{ fromJSON(inputs.package).container }}
    # CUDA takes hours.
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v7
      - run: make setup
      # Without its variables, a package would say that it was built from source.
      - if: github.ref_type == 'tag'
        run: |
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          python3 -B tools/release/inputs.py "${GITHUB_REF_NAME#v}" any any
      - run: make ${{ fromJSON(inputs.package).target || 'package' }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ fromJSON(inputs.package).test-os && 'built' || 'ready' }}-${{ env.NAME }}
          if-no-files-found: error
          path: ${{ env.FILES }}

  # Smoke-test the package on one node and on two.
  test:
    needs: build
    if: fromJSON(inputs.package).test-os
    runs-on: ${{ fromJSON(inputs.package).test-os }}
    container: ${{ fromJSON(inputs.package).test-container }}
    timeout-minutes: 35
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: built-${{ env.NAME }}
          path: target/package
      - if: runner.os == 'Windows'
        run: python tools/package/try.py target/package
      - if: fromJSON(inputs.package).test-container
        run: apt-get update && apt-get install --yes python3-venv
      - if: runner.os != 'Windows'
        run: make try
      - if: env.NAME == 'linux-x86_64'
        run: |
          sudo apt-get update
          sudo apt-get install --yes debootstrap debian-archive-keyring mmdebstrap buildah
          sudo make debian
          tar -C target/package -xzf target/package/mesh-node-[0-9]*.tar.gz
          sudo -E tools/container/build.sh target/package
      - uses: actions/upload-artifact@v7
        with:
          name: ready-${{ env.NAME }}
          if-no-files-found: error
          path: ${{ env.FILES }}

  # GitHub cancels a waiting job when another joins its group. That loses nothing, because each one
  # publishes all packages that are ready.
  publish:
    needs: [build, test]
    if: >-
      !cancelled() && needs.build.result == 'success' && startsWith(github.ref, 'refs/tags/')
      && contains(fromJSON('["success", "skipped"]'), needs.test.result)
    concurrency: publish-${{ github.ref }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: ready-*
          merge-multiple: true
          path: packages
      - run: sudo apt-get update && sudo apt-get install --yes minisign
      - run: tools/release/publish.sh packages "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
          RELEASE_NEXT_KEY: ${{ vars.RELEASE_NEXT_KEY }}
          RELEASE_SECRET_KEY: ${{ secrets.RELEASE_SECRET_KEY }}
