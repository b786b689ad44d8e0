// Skips the cells of other conversations in ggml's attention on the processor.
//
// All sequences share one cache, and ggml tests the mask of every cell for every head. Beside a
// kept conversation of 15,000 tokens that costs a short answer a fifth of its speed. This wrapper
// narrows the operation to the cells that its tokens can see. attention.cmake includes it at the
// top of ggml-cpu.c.
#pragma once

// ggml-cpu.c defines these before its own includes.
#define _CRT_SECURE_NO_DEPRECATE
#define _USE_MATH_DEFINES

#include "ggml-cpu-impl.h"
#include "ops.h"

// llama.cpp pads the cells in use to a multiple of 256.
#define MESH_BLOCK 64
// Fewer are not worth it. An exact sequence has so many only with chunked attention (Llama 4), so
// for all others its rounding stays ggml's own.
#define MESH_SKIPPED_MIN 2048
// From here on ggml reads an unquantised cache in tiles, and skips the masked ones itself.
#define MESH_TILED_ROWS 64
#define MESH_F16_MINUS_INFINITY 0xfc00

static bool mesh_is_masked(const struct ggml_tensor * mask, int64_t rows, int64_t first) {
    for (int64_t row = 0; row < rows; row++) {
        const ggml_fp16_t * cells = (const ggml_fp16_t *) ((char *) mask->data + row * mask->nb[1]);
        ggml_fp16_t differs = 0;
        for (int at = 0; at < MESH_BLOCK; at++) {
            differs |= cells[first + at] ^ MESH_F16_MINUS_INFINITY;
        }
        if (differs) {
            return false;
        }
    }
    return true;
}

static struct ggml_tensor mesh_slice(struct ggml_tensor tensor, int axis, int64_t from, int64_t to) {
    tensor.data = (char *) tensor.data + from * tensor.nb[axis];
    tensor.ne[axis] = to - from;
    return tensor;
}

// Each thread finds the same range, and changes only its own copies of the tensors' headers.
static void mesh_attention(const struct ggml_compute_params * params, struct ggml_tensor * dst) {
    const struct ggml_tensor * mask = dst->src[3];
    const int64_t rows = dst->src[0]->ne[1], cells = dst->src[1]->ne[1];
    const bool is_tiled = rows >= MESH_TILED_ROWS && !ggml_is_quantized(dst->src[1]->type);
    int64_t from = 0, to = cells;
    if (mask && mask->type == GGML_TYPE_F16 && mask->ne[2] * mask->ne[3] == 1 &&
        !is_tiled && cells > MESH_SKIPPED_MIN && cells % MESH_BLOCK == 0) {
        while (to - from > MESH_BLOCK && mesh_is_masked(mask, rows, from)) {
            from += MESH_BLOCK;
        }
        while (to - from > MESH_BLOCK && mesh_is_masked(mask, rows, to - MESH_BLOCK)) {
            to -= MESH_BLOCK;
        }
    }
    if (cells - (to - from) < MESH_SKIPPED_MIN) {
        ggml_compute_forward_flash_attn_ext(params, dst);
        return;
    }
    struct ggml_tensor keys = mesh_slice(*dst->src[1], 1, from, to);
    struct ggml_tensor values = mesh_slice(*dst->src[2], 1, from, to);
    struct ggml_tensor visible = mesh_slice(*mask, 0, from, to);
    struct ggml_tensor narrow = *dst;
    narrow.src[1] = &keys;
    narrow.src[2] = &values;
    narrow.src[3] = &visible;
    ggml_compute_forward_flash_attn_ext(params, &narrow);
}

#define ggml_compute_forward_flash_attn_ext mesh_attention
