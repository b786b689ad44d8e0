// Sets a context's graph callback for single batches. llama.cpp takes one only when it creates a
// context, and a permanent one would make every decode step wait for the GPU after each split.

#include "llama-context.h"
#include "llama-model.h"

namespace {

llama_cparams & params_of(llama_context & context);
ggml_backend_sched_t scheduler_of(llama_context & context);

// An explicit instantiation may name private members. Their getters are not exported on Windows.
template <auto Params, auto Scheduler> struct Members {
    friend llama_cparams & params_of(llama_context & context) { return context.*Params; }

    friend ggml_backend_sched_t scheduler_of(llama_context & context) {
        return (context.*Scheduler).get();
    }
};

template struct Members<&llama_context::cparams, &llama_context::sched>;

}  // namespace

extern "C" ggml_backend_sched_t mesh_set_callback(
    llama_context * context, ggml_backend_sched_eval_callback callback, void * data) {
    // The first applies when llama.cpp builds a graph, and the second when it reuses one.
    params_of(*context).cb_eval = callback;
    params_of(*context).cb_eval_user_data = data;
    ggml_backend_sched_set_eval_callback(scheduler_of(*context), callback, data);
    return scheduler_of(*context);
}

// The C API has no way to a model's tensors.
extern "C" ggml_tensor * mesh_token_types(const llama_model * model) { return model->type_embd; }
