# The programs that check and measure the kernels. llama.cpp gets them as it does in the product.
cmake_minimum_required(VERSION 3.19)
project(kernels C CXX)

get_filename_component(kernels ../../runtime/engine/llama/kernels ABSOLUTE)
set(CMAKE_PROJECT_llama.cpp_INCLUDE "${kernels}/kernels.cmake")
add_subdirectory("${LLAMA}" llama.cpp EXCLUDE_FROM_ALL)

# OURS has more flags for our sources. Warnings are errors there.
separate_arguments(OURS)
set(options -O3 -g -Wall -Wextra -Werror ${OURS})
file(GLOB sources "${kernels}/*.cpp")
set_source_files_properties(${sources} TARGET_DIRECTORY ggml-base
  PROPERTIES COMPILE_OPTIONS "${options}")

foreach(program check measure quantize)
  add_executable(${program} ${program}.cpp)
  target_compile_features(${program} PRIVATE cxx_std_17)
  target_compile_options(${program} PRIVATE -O2 -g -Wall -Wextra -Werror)
  target_link_options(${program} PRIVATE ${OURS})
  target_include_directories(${program} PRIVATE "${kernels}")
endforeach()
target_link_libraries(check PRIVATE ggml)
target_link_libraries(measure PRIVATE llama)
target_link_libraries(quantize PRIVATE llama)
