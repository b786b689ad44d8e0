# shellcheck shell=bash
# Sets what a build for Windows takes on Debian 12: `source` this file. mingw-w64 makes the program,
# with the threads that C++ needs.
compiler=x86_64-w64-mingw32
here_windows=$PWD/tools/windows

export CC_x86_64_pc_windows_gnu=$compiler-gcc-posix
export CXX_x86_64_pc_windows_gnu=$compiler-g++-posix
export AR_x86_64_pc_windows_gnu=$compiler-gcc-ar-posix
export CARGO_TARGET_X86_64_PC_WINDOWS_GNU_LINKER=$compiler-gcc-posix
export CXXFLAGS_x86_64_pc_windows_gnu=-Wa,-mbig-obj
export CMAKE_TOOLCHAIN_FILE=$here_windows/toolchain.cmake
# bindgen's clang does not find mingw's headers by itself. GCC's come last: they clash with clang's
# own, where those are installed.
includes=$($compiler-gcc-posix -print-file-name=include)
includes="--sysroot=/usr/$compiler -I/usr/$compiler/include -idirafter $includes"
export BINDGEN_EXTRA_CLANG_ARGS_x86_64_pc_windows_gnu=$includes
# Without this flag a library has more names than Windows allows.
export RUSTFLAGS=-Clink-arg=-Wl,--exclude-all-symbols
