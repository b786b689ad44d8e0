// The one place where ggml calls our kernels.
//
// ggml asks its accelerators about each operation before it plans or computes it. kernels.cmake
// redirects those two calls here. What no kernel takes goes on to the accelerators, and then to
// ggml's own code.
#include "choice.h"
#include "kernels.h"
#include "traits.h"

extern "C" {
decltype(ggml_cpu_extra_work_size) mesh_work_size;
decltype(ggml_cpu_extra_compute_forward) mesh_compute_forward;
}

namespace {

struct Plan {
    uint32_t kernel;
    size_t scratch;
};

Plan plan(const ggml_tensor * op, int threads) {
    const auto is_allowed = [](uint32_t kernel, int64_t tokens) {
        const uint32_t allowed = mesh_kernel_choice()->allowed.load(std::memory_order_relaxed);
        return (allowed >> (tokens == 1 ? 0 : tokens < 64 ? 2 : 4) & kernel) != 0;
    };
    if (op->op == GGML_OP_FLASH_ATTN_EXT && is_allowed(mesh::ATTENTION, op->ne[2])) {
        return { mesh::ATTENTION, mesh::attention_scratch(op, threads) };
    }
    if ((op->op == GGML_OP_MUL_MAT && is_allowed(mesh::MATMUL, ggml_nrows(op))) ||
        (op->op == GGML_OP_MUL_MAT_ID && is_allowed(mesh::MATMUL, op->ne[2]))) {
        return { mesh::MATMUL, mesh::matmul_scratch(op) };
    }
    return {};
}

}  // namespace

extern "C" bool mesh_work_size(int threads, const ggml_tensor * op, size_t * size) {
    const size_t scratch = ggml_is_empty(op) ? 0 : plan(op, threads).scratch;
    if (scratch == 0) {
        return ggml_cpu_extra_work_size(threads, op, size);
    }
    *size = scratch + mesh::CACHE_LINE;
    return true;
}

extern "C" bool mesh_compute_forward(ggml_compute_params * params, ggml_tensor * op) {
    const auto [kernel, bytes] = plan(op, params->nth);
    if (bytes == 0) {
        return ggml_cpu_extra_compute_forward(params, op);
    }
    GGML_ASSERT(bytes + mesh::CACHE_LINE <= params->wsize);
    char * scratch = static_cast<char *>(params->wdata);
    scratch += (0 - reinterpret_cast<uintptr_t>(scratch)) % mesh::CACHE_LINE;
    (kernel == mesh::ATTENTION ? mesh::attention : mesh::matmul)(*params, op, scratch);
    // A write would take the cache line from the other threads, so there is only the first one.
    std::atomic<uint32_t> & used = mesh_kernel_choice()->used;
    if ((used.load(std::memory_order_relaxed) & kernel) == 0) {
        used |= kernel;
    }
    return true;
}
