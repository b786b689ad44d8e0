#!/usr/bin/env bash
# Makes what people install: package.sh FOLDER [windows]. It is for the system that it runs on, or
# on Debian for Windows.
#
# The program runs on every processor of its architecture. llama.cpp is in libraries beside it: one
# for each set of instructions and one for Vulkan. The engine loads those that the computer can use.
set -euo pipefail
folder=$1
cd "$(dirname "$0")/../.."
system=${2:-$(uname -s | tr '[:upper:]' '[:lower:]')}
export CARGO_TARGET_DIR=$folder CARGO_INCREMENTAL=0
built=$folder/dist
# What llama.cpp finds here may be missing where the program runs, and a node fetches nothing by it.
export CMAKE_DISABLE_FIND_PACKAGE_OpenSSL=TRUE
# The build of llama.cpp does not replace those of an earlier one.
rm -f "$folder"/{,x86_64-pc-windows-gnu/}dist/{,deps/,examples/}{,lib}{ggml,llama,mtmd}*.{so*,dll}
build=(cargo build --locked --profile dist -p mesh-node --features)

# llama.cpp's bindings do not see the kernels, but run CMake again when such a variable changes.
GGML_MESH_SOURCES=$(cat runtime/engine/llama/kernels/* tools/llama/* | cksum | cut -d ' ' -f 1)
export GGML_MESH_SOURCES

# Libraries are looked for beside the program, also those that other libraries need.
case $system in
  linux)
    if [ "$(uname -m)" = x86_64 ]; then
      tools/gpu/setup.sh "$folder/vulkan"
      export GGML_VULKAN=ON VULKAN_SDK=$folder/vulkan
    fi
    export RUSTFLAGS='-Clink-arg=-Wl,--disable-new-dtags,-rpath,$ORIGIN/lib'
    "${build[@]}" portable
    ;;
  darwin)
    # Without these, the program runs only on a macOS as new as the one that has built it.
    export MACOSX_DEPLOYMENT_TARGET=13.3 CMAKE_OSX_DEPLOYMENT_TARGET=13.3
    # llama.cpp and Ollama build for Intel's Macs without Metal too.
    [ "$(uname -m)" = arm64 ] || export GGML_METAL=OFF
    # The second is for the program's copy in the installation's folder `running`.
    paths=-rpath,@executable_path/lib,-rpath,@executable_path/../current/lib
    export RUSTFLAGS=-Clink-arg=-Wl,$paths
    "${build[@]}" portable
    ;;
  windows)
    tools/gpu/setup.sh "$folder/vulkan"
    export GGML_VULKAN=ON VULKAN_SDK=$folder/vulkan
    tools/windows/vulkan.sh "$folder/vulkan/lib"
    source tools/windows/environment.sh
    "${build[@]}" portable,background --target x86_64-pc-windows-gnu
    built=$folder/x86_64-pc-windows-gnu/dist
    ;;
  *)
    echo "package: there is none for $system"
    exit 1
    ;;
esac
# Built together with the node, it would link llama.cpp's libraries, and could not be copied alone.
# Most of it is a community's node, which computes nothing, so its size matters more than its speed.
[ "$system" = windows ] ||
  cargo build --locked --profile dist --config 'profile.dist.opt-level="s"' -p mesh-relay
tools/package/assemble.sh "$system" "$built" "$folder"
