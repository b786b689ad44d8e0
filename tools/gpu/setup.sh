#!/usr/bin/env bash
# Lets a Debian 12 machine without a GPU build and run the back end for Vulkan: setup.sh FOLDER.
# Mesa has a device that computes on the processor. llama.cpp takes newer headers than Debian 12
# has: those of Debian 13 are unpacked into FOLDER. So is conda-forge's glslc, because Debian 12's
# cannot compile the shaders for tensor cores.
set -euo pipefail
folder=$1
here=$(dirname "$0")
made=$(cat "$0" "$here/glslc.sh" | cksum)
[ "$(cat "$folder/.made" 2>/dev/null)" != "$made" ] || exit 0

as_root=()
[ "$(id -u)" -eq 0 ] || as_root=(sudo)
"${as_root[@]}" apt-get update -q </dev/null
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
  apt-get install -q -y --no-install-recommends mesa-vulkan-drivers libvulkan1 </dev/null

rm -rf "$folder"
mkdir -p "$folder/packages" "$folder/lib"
# Without -r a backslash joins two lines.
while read path digest; do
  package=$folder/packages/$(basename "$path")
  curl -fsSL --retry 3 -o "$package" "http://deb.debian.org/debian/pool/main/$path"
  echo "$digest  $package" | sha256sum --check --quiet
  dpkg-deb --extract "$package" "$folder/packages"
done <<'PACKAGES'
v/vulkan-loader/libvulkan-dev_1.4.309.0-1_amd64.deb \
  8d329d465e16168afff58b1bd0dd6db46aac2cc3f56054a481b25a04e90b345a
s/spirv-headers/spirv-headers_1.6.1+1.4.309.0-1_all.deb \
  dc18db866d63680351c40ac6b6bece34cb52da64a7799ce1cc4f16f6bff4d064
PACKAGES
mv "$folder"/packages/usr/{include,share} "$folder"
ln -s /usr/lib/x86_64-linux-gnu/libvulkan.so.1 "$folder/lib/libvulkan.so"
rm -rf "$folder/packages"

"$here/conda.sh" "$folder/shaderc" <<'PACKAGES'
linux-64/shaderc-2026.3-hcebf71c_1.conda \
  2fa613c823868ef6e05c2e756b1767269f24796564ea9cf4efde61abaae2816e
linux-64/glslang-16.6.0-h980caa0_0.conda \
  390b9e94b29b53366673e5460b433c9daa34788f5cdabf8b30bf40cf086c60dd
linux-64/spirv-tools-2026.4-h7148c6a_0.conda \
  a24d01b6ebb6050734eb305ed08ba194b40f0d6682244485bb94f9c5f3588095
linux-64/libstdcxx-16.2.0-h934c35e_7.conda \
  fa7018298629fc429971fffd6ecba3d27a7b02e4e890d6a93ea01ffebe8cb745
linux-64/libgcc-16.2.0-ha9f2e26_7.conda \
  e031634c3a928f9594eba868bc46ef5230d6571a364a0c63215b06c4563bfcea
PACKAGES
# CMake looks for it in $VULKAN_SDK/bin.
install -D "$here/glslc.sh" "$folder/bin/glslc"
echo "$made" >"$folder/.made"
