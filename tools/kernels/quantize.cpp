// Makes a model in Q4_K_M from a more precise one: quantize IN.gguf OUT.gguf
#include "llama.h"

int main(int count, char ** arguments) {
    GGML_ASSERT(count == 3);
    llama_log_set([](ggml_log_level, const char *, void *) {}, nullptr);
    auto params = llama_model_quantize_default_params();
    params.ftype = LLAMA_FTYPE_MOSTLY_Q4_K_M;
    params.allow_requantize = true;
    return llama_model_quantize(arguments[1], arguments[2], &params);
}
