#!/usr/bin/env bash
# Checks the kernels for the processor: check.sh FOLDER PART...
#
# short       60 seeds, with the sanitizers for addresses and undefined behaviour
# long        the same with 1,000 other seeds
# variants    on x86: both widths, without VNNI and with it emulated
# threads     with the sanitizer for data races
# clang       built as on a Mac, by clang and without OpenMP
# arm         NEON, under qemu; needs Debian's g++-aarch64-linux-gnu and qemu-user
# arm-clang   both, as for Apple silicon
# programs    only builds `measure` and `quantize`, in FOLDER/programs
set -euo pipefail
folder=$1
shift
cd "$(dirname "$0")"
llama=$(cargo metadata --locked --format-version 1 |
  grep -o '"[^"]*llama-cpp-sys-2-[^"]*/Cargo.toml"' | head -n 1 | tr -d '"')

build() { # build NAME PROGRAM [OPTION...]
  local name=$1 program=$2
  shift 2
  mkdir -p "$folder"
  # CMake refuses a folder that another clone has used.
  grep -qsxF "CMAKE_HOME_DIRECTORY:INTERNAL=$PWD" "$folder/$name/CMakeCache.txt" ||
    rm -rf "${folder:?}/$name"
  {
    cmake -S . -B "$folder/$name" "-DLLAMA=$(dirname "$llama")/llama.cpp" -DBUILD_SHARED_LIBS=OFF \
      -DCMAKE_BUILD_TYPE=Release -DGGML_METAL=OFF -DGGML_BLAS=OFF "$@" &&
      cmake --build "$folder/$name" --target "$program" --parallel "$(getconf _NPROCESSORS_ONLN)"
  } >"$folder/$name.log" 2>&1 || { tail -n 40 "$folder/$name.log" && exit 1; }
}

# ggml's own code is only compared with, and compiles sooner this way.
quick=(-DCMAKE_C_FLAGS_RELEASE=-O1 -DCMAKE_CXX_FLAGS_RELEASE=-O1)
arm=("${quick[@]}" -DCMAKE_SYSTEM_NAME=Linux -DCMAKE_SYSTEM_PROCESSOR=aarch64 -DGGML_NATIVE=OFF)
# ggml's own header has static functions that clang calls unused.
clang=(-DCMAKE_C_COMPILER=clang -DCMAKE_CXX_COMPILER=clang++ -DGGML_OPENMP=OFF
  -DOURS=-Wno-unused-function)
# With -O3, instrumenting the unrolled matrix kernel takes many minutes.
sanitizers="-DOURS=-O1 -g1 -fsanitize=address,undefined -fno-sanitize-recover=all"
for part in "$@"; do
  echo "kernels: $part"
  case $part in
    short | long)
      build sanitized check "${quick[@]}" "$sanitizers"
      seeds=(0 60)
      [ "$part" = short ] || seeds=(60 1000)
      "$folder/sanitized/check" "${seeds[@]}"
      ;;
    variants)
      vnni=-DMESH_EMULATE_VNNI
      for flags in "-mno-avx512f -mno-avxvnni" -mno-avx512vnni "-mno-avx512f $vnni" $vnni; do
        build variants check "${quick[@]}" "-DOURS=$flags"
        "$folder/variants/check" 0 200
      done
      ;;
    threads)
      # The sanitizer does not see OpenMP's barriers. ggml's own are in its C code.
      build threads check "${quick[@]}" -DGGML_OPENMP=OFF "-DOURS=-O1 -g1 -fsanitize=thread" \
        -DCMAKE_C_FLAGS=-fsanitize=thread -DCMAKE_EXE_LINKER_FLAGS=-fsanitize=thread
      TSAN_OPTIONS=halt_on_error=1 "$folder/threads/check" 0 40
      ;;
    clang)
      build clang check "${quick[@]}" "${clang[@]}"
      "$folder/clang/check" 0 200
      ;;
    arm)
      build arm check "${arm[@]}" -DCMAKE_C_COMPILER=aarch64-linux-gnu-gcc \
        -DCMAKE_CXX_COMPILER=aarch64-linux-gnu-g++
      qemu-aarch64 -L /usr/aarch64-linux-gnu "$folder/arm/check" 0 60
      ;;
    arm-clang)
      build arm-clang check "${arm[@]}" "${clang[@]}" \
        -DCMAKE_{C,CXX,ASM}_COMPILER_TARGET=aarch64-linux-gnu
      qemu-aarch64 -L /usr/aarch64-linux-gnu "$folder/arm-clang/check" 0 60
      ;;
    programs) build programs all ;;
    *) echo "there is no part $part" && exit 2 ;;
  esac
done
