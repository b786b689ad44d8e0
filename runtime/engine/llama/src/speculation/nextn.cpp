// The hidden states that an MTP head continues from. llama.cpp exports these functions with C++
// linkage, so its bindings lack them.

#include "llama-ext.h"

// For all rows. If only those with logits are asked for, a head gives the first rows of its batch.
extern "C" void mesh_keep_hidden(llama_context * context) {
    llama_set_embeddings_nextn(context, true, false);
}

extern "C" const float * mesh_hidden(llama_context * context, int32_t row) {
    return llama_get_embeddings_nextn_ith(context, row);
}
