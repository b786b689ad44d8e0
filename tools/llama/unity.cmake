# .cargo/config.toml has CMake include this file in llama.cpp's project.
if(NOT PROJECT_NAME STREQUAL "llama.cpp")
  return()
endif()
if(CMAKE_VERSION VERSION_LESS 3.19)
  message(FATAL_ERROR "mesh-node needs CMake 3.19 or later.")
endif()

# A package has a shared library for each kind of processor, and each gets our kernels here. All
# other builds get them from the build script of the crate `llama`, and do not need this file.
if(BUILD_SHARED_LIBS)
  include("${CMAKE_CURRENT_LIST_DIR}/../../runtime/engine/llama/kernels/kernels.cmake")
  return()
endif()

# The rest only shortens the build. For example, compiling CUDA for every kind of GPU takes hours.
if(NOT CMAKE_CROSSCOMPILING AND NOT DEFINED ENV{GGML_NATIVE})
  set(GGML_NATIVE ON CACHE BOOL "" FORCE)
endif()

# Sets properties on those sources of a target whose names match a pattern.
function(mesh_set_on_sources target pattern)
  get_target_property(sources ${target} SOURCES)
  get_target_property(folder ${target} SOURCE_DIR)
  list(FILTER sources INCLUDE REGEX "${pattern}")
  foreach(source IN LISTS sources)
    get_filename_component(source "${source}" ABSOLUTE BASE_DIR "${folder}")
    set_source_files_properties("${source}" TARGET_DIRECTORY ${target} PROPERTIES ${ARGN})
  endforeach()
endfunction()

function(mesh_shorten_build)
  set_target_properties(llama-common mtmd PROPERTIES UNITY_BUILD ON UNITY_BUILD_MODE GROUP)
  # Dozens of small files, each of which takes seconds for the same headers.
  mesh_set_on_sources(llama-common "parsers/.*[.]cpp$" UNITY_GROUP parsers)
  mesh_set_on_sources(llama-common "jinja/.*[.]cpp$" UNITY_GROUP jinja)
  mesh_set_on_sources(llama-common "^(chat.*|peg-parser|json-schema.*)[.]cpp$" UNITY_GROUP chat)
  mesh_set_on_sources(llama-common
    "^(common|debug|fit|imatrix.*|log|ngram.*|reasoning.*|sampling|speculative|trie)[.]cpp$"
    UNITY_GROUP common)
  mesh_set_on_sources(mtmd "models/.*[.]cpp$" UNITY_GROUP models)
  # The command line and the downloads of llama.cpp's own programs, which the linker would drop.
  mesh_set_on_sources(
    llama-common "^(arg|console|download|hf-cache|preset)[.]cpp$" HEADER_FILE_ONLY ON)
  if(MSVC)
    return()
  endif()
  # The linker drops these too. The crate `llama` brings its own ggml-cpu.
  foreach(target ggml-cpu cpp-httplib)
    target_compile_options(${target} PRIVATE -O0)
  endforeach()
  # These prepare the computation, and take little of its time.
  if("$ENV{PROFILE}" STREQUAL "debug")
    foreach(target llama llama-common mtmd)
      target_compile_options(${target} PRIVATE -Og)
    endforeach()
  endif()
endfunction()

# The targets exist only at the end of llama.cpp's own file.
cmake_language(DEFER CALL mesh_shorten_build)
