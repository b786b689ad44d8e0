# Compiles attention.h into every processor variant of ggml, without changing llama.cpp's files.
function(mesh_wrap_attention)
  set(ggml "${PROJECT_SOURCE_DIR}/ggml/src")
  set(header "${CMAKE_CURRENT_FUNCTION_LIST_DIR}/attention.h")
  file(SHA256 "${ggml}/ggml-cpu/ops.cpp" digest)
  if(NOT digest STREQUAL "215d16e7ebbb4066920e2d7a5f7ea6c46636d298aedd553e00f0b3ebb0d59305")
    message(FATAL_ERROR "ggml's ops.cpp has changed. Check that ${header} still fits its "
                        "attention, then put ${digest} into attention.cmake.")
  endif()
  if(MSVC)
    set(options "/FI${header}")
  else()
    set(options -include "${header}")
  endif()
  set_source_files_properties("${ggml}/ggml-cpu/ggml-cpu.c" DIRECTORY "${ggml}"
    PROPERTIES COMPILE_OPTIONS "${options}")
endfunction()

cmake_language(DEFER CALL mesh_wrap_attention)
