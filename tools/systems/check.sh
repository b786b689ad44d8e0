#!/usr/bin/env bash
# Lints mesh-node for Windows and macOS, without llama.cpp: its C++ code takes their own compilers.
set -euo pipefail
cd "$(dirname "$0")/../.."

# A toolchain that was restored from a cache can list a target whose files are gone. rustup then
# calls the target up to date, and cannot remove it without its list of files.
add_target() {
  local rustlib
  rustlib=$(rustc --print sysroot)/lib/rustlib
  if [ ! -d "$rustlib/$1/lib" ] && rustup target list --installed | grep -x "$1" >/dev/null; then
    : >"$rustlib/manifest-rust-std-$1"
    rustup target remove "$1"
  fi
  rustup target add "$1"
}

cargo tree --locked -p mesh-node --target aarch64-apple-darwin --format '{p} {f}' --prefix none |
  grep -E '^llama v.*metal' >/dev/null ||
  { echo "a plain build for Apple silicon would not use its GPU" && exit 1; }

compiler=$PWD/tools/systems/cc
for target in x86_64-pc-windows-gnu aarch64-apple-darwin; do
  if ! add_target "$target"; then
    # Somebody without a network has the other lints.
    echo "lints for $target are left out: its standard library cannot be fetched"
    continue
  fi
  name=${target//-/_}
  # Without SDKROOT the cc crate asks a program that only a Mac has.
  env "CC_$name=$compiler" "AR_$name=$compiler" SDKROOT="$PWD/tools/systems" \
    cargo clippy --locked --target "$target" -p mesh-node --no-default-features \
    --features background -- -D warnings
done
