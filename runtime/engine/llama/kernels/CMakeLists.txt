# ggml's CPU back end with our kernels, as a static library. build/kernels.rs says why.
cmake_minimum_required(VERSION 3.19)
project(mesh-ggml-cpu C CXX)

add_subdirectory("${LLAMA}/ggml" ggml EXCLUDE_FROM_ALL)
include(kernels.cmake)
set_target_properties(ggml-cpu PROPERTIES
  OUTPUT_NAME mesh_ggml_cpu
  PREFIX "${CMAKE_STATIC_LIBRARY_PREFIX}"
  ARCHIVE_OUTPUT_DIRECTORY_RELEASE "${CMAKE_INSTALL_PREFIX}"
  # The bindings have built ggml-base already.
  OPTIMIZE_DEPENDENCIES ON)
