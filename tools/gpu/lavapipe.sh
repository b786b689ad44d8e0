#!/usr/bin/env bash
# Unpacks the software GPU of Mesa 26 for the tests: lavapipe.sh FOLDER. Debian 12's needs minutes
# to compile one shader. This one needs seconds, and its cooperative matrices are faulty, so it also
# stands in for a bad driver.
set -euo pipefail
folder=$1
made=$(cksum <"$0")
[ "$(cat "$folder/.made" 2>/dev/null)" != "$made" ] || exit 0

rm -rf "$folder"
"$(dirname "$0")/conda.sh" "$folder" <<'PACKAGES'
linux-64/icu-78.3-py310h44b86e0_2.conda \
  9f07834f0c546ab14d885ce0366285f61f44e326c0edd1fc63b8294e113ae432
linux-64/libdrm-2.4.129-h7cc23a3_0.conda \
  ea46b0ca0fa16af1f8b329b740e6cd8b4577c5378fa8717b28a885f70668633d
linux-64/libexpat-2.8.5-hd2095e1_0.conda \
  6de73033a7c5f712c9c5a54124e4581e025691029835e5bceaf10a333a7e7bc0
linux-64/libgcc-16.2.0-ha9f2e26_7.conda \
  e031634c3a928f9594eba868bc46ef5230d6571a364a0c63215b06c4563bfcea
linux-64/libiconv-1.18-h0cb94f2_3.conda \
  f943117edb9cd4d9c61cc972eee5a34291dc55ea7a6e9e38da104995841cbcb6
linux-64/libllvm23-23.1.3-h474f4eb_0.conda \
  7ce347e2da1502442d4df406101cfaf429927b7a9410badadd3f147d3cbf2d00
linux-64/libstdcxx-16.2.0-h934c35e_7.conda \
  fa7018298629fc429971fffd6ecba3d27a7b02e4e890d6a93ea01ffebe8cb745
linux-64/libxcb-1.17.0-hb83e432_2.conda \
  7b49e6fd2a584b7f072943e6adf4149677af5121246975278804782d37752837
linux-64/libxml2-16-2.15.4-hf3af7cc_1.conda \
  d1906463070c21f3215cd5de93164f31c44d5bac6ae9b5d8f5adf42b1e304039
linux-64/libzlib-1.3.2-h25fd6f3_3.conda \
  eb8a0db0aa570124f7d2a93d7c7f596e3390df5e047818d873baad32985fc736
linux-64/mesa-lavapipe-26.2.3-h1d927ee_0.conda \
  b33364c47fb374dd6ddd8aa01ad811bd5b658a6427cefd2a14a5e11474390e18
linux-64/spirv-tools-2026.4-h7148c6a_0.conda \
  a24d01b6ebb6050734eb305ed08ba194b40f0d6682244485bb94f9c5f3588095
linux-64/xorg-libx11-1.8.13-he1eb515_1.conda \
  68053eebfa9f0d91666786c8fb5839d989aa9b869add92cb8815228bb2d7302c
linux-64/xorg-libxau-1.0.12-h7cc23a3_2.conda \
  3ec065b94554dc48a4ca582a960a5484bc166b26e83ce0954653e08d17e8bd53
linux-64/xorg-libxdmcp-1.1.5-h7cc23a3_2.conda \
  8a095df9bc1d2e50f2504ce8858a047ae29ea634aad6cc0b43298c63361da6d9
linux-64/xorg-libxshmfence-1.3.3-hb9d3cd8_0.conda \
  c0830fe9fa78d609cd9021f797307e7e0715ef5122be3f784765dad1b4d8a193
linux-64/zstd-1.5.7-hb78ec9c_7.conda \
  47d682b9f6d6ec9eb1a6e6c3e75ea6273e899e78fb7fc59f81d39745009fbc60
PACKAGES
cat >"$folder/driver.json" <<'MANIFEST'
{
  "file_format_version": "1.0.1",
  "ICD": { "api_version": "1.4.354", "library_path": "./lib/libvulkan_lvp.so" }
}
MANIFEST
echo "$made" >"$folder/.made"
