// The operations of a gated delta net, which most layers of Qwen 3.5 have instead of attention.
//
// ggml copies the state and then passes over it four times for each token. Here eight of its rows
// stay in the first-level cache for all tokens. ggml's concatenation and convolution move one
// number at a time with a large stride, and the first uses one thread for each sequence. So do the
// copies of a state out of its cache and back.
#include "kernels.h"

#if defined(MESH_AVX2) || defined(MESH_NEON)

#include "simd.h"

#include <algorithm>
#include <cmath>
#include <cstring>

namespace mesh {
namespace {

using namespace simd;

// The largest head of a delta net. Published models have 128.
constexpr int HEAD_MAX = 256;

float * at(const ggml_tensor * tensor, int64_t a, int64_t b = 0, int64_t c = 0, int64_t d = 0) {
    const size_t * step = tensor->nb;
    return reinterpret_cast<float *>(static_cast<char *>(tensor->data) + a * step[0] + b * step[1] +
                                     c * step[2] + d * step[3]);
}

// One thread's part of some rows, in whole groups of eight.
struct Share {
    int64_t first, end;

    Share(const ggml_compute_params & params, int64_t rows) :
        first(rows / 8 * params.ith / params.nth * 8),
        end(rows / 8 * (params.ith + 1) / params.nth * 8) {}
};

// The result has the outputs of all tokens, and then the states after the last few tokens, newest
// first. Each row of a state depends on no other row.
void delta_net(const ggml_compute_params & params, ggml_tensor * op) {
    const ggml_tensor *queries = op->src[0], *keys = op->src[1], *values = op->src[2];
    const ggml_tensor *gates = op->src[3], *rates = op->src[4], *states = op->src[5];
    const int64_t size = values->ne[0], heads = values->ne[1], tokens = values->ne[2];
    const int64_t sequences = values->ne[3], rows = size * heads * sequences;
    const int64_t snapshots = ggml_get_op_params_i32(op, 0);
    const Vec scale = splat(1 / std::sqrt(float(size)));
    float *const outputs = at(op, 0), *const saved = outputs + rows * tokens;
    alignas(CACHE_LINE) float work[8 * HEAD_MAX];

    const Share share(params, rows);
    for (int64_t row = share.first; row < share.end; row += 8) {
        const int64_t head = row / size % heads, sequence = row / size / heads;
        const auto of_head = [&](const ggml_tensor * it) {
            return at(it, 0, head % it->ne[1], 0, sequence / (sequences / it->ne[3]));
        };
        const float *query = of_head(queries), *key = of_head(keys);
        const float * from = at(states, 0) + row * size;
        for (int64_t token = 0; token < tokens; token++) {
            Vec sums[8];
            std::fill_n(sums, 8, splat(0));
            for (int64_t i = 0; i < size; i += 8) {
                const Vec k = load(key + i);
                MESH_UNROLL
                for (int r = 0; r < 8; r++) {
                    sums[r] = fma(load(from + r * size + i), k, sums[r]);
                }
            }
            const Vec decay = splat(std::exp(*at(gates, 0, head, token, sequence)));
            const Vec error = sub(load(at(values, row % size, head, token, sequence)),
                                  mul(decay, sum_each(sums)));
            float deltas[8];
            store(deltas, mul(error, splat(*at(rates, 0, head, token, sequence))));

            const int64_t age = tokens - 1 - token;
            float * to = age < snapshots ? saved + (age * rows + row) * size : work;
            std::fill_n(sums, 8, splat(0));
            for (int64_t i = 0; i < size; i += 8) {
                const Vec k = load(key + i), q = load(query + i);
                MESH_UNROLL
                for (int r = 0; r < 8; r++) {
                    const Vec x = fma(splat(deltas[r]), k, mul(decay, load(from + r * size + i)));
                    store(to + r * size + i, x);
                    sums[r] = fma(x, q, sums[r]);
                }
            }
            store(outputs + ((sequence * tokens + token) * heads + head) * size + row % size,
                  mul(sum_each(sums), scale));
            from = to;
            query += queries->nb[2] / sizeof(float), key += keys->nb[2] / sizeof(float);
        }
    }
}

// Calls `eight` for squares of eight channels and tokens, and `one` for the remaining numbers.
template <typename Eight, typename One>
void for_squares(Share channels, int64_t tokens, int64_t sequences, Eight eight, One one) {
    for (int64_t sequence = 0; sequence < sequences; sequence++) {
        int64_t token = 0;
        for (; token + 8 <= tokens; token += 8) {
            for (int64_t channel = channels.first; channel < channels.end; channel += 8) {
                eight(token, channel, sequence);
            }
        }
        for (; token < tokens; token++) {
            for (int64_t channel = channels.first; channel < channels.end; channel++) {
                one(token, channel, sequence);
            }
        }
    }
}

// Appends the new tokens, which are transposed, to each channel's previous ones.
void concatenate(const ggml_compute_params & params, const ggml_tensor * op) {
    // Copies, so that the compiler knows that no store changes their strides.
    const ggml_tensor old = *op->src[0], added = *op->src[1], all = *op;
    const Share channels(params, all.ne[1]);
    for_squares(
        channels, old.ne[0], all.ne[2],
        [&](int64_t token, int64_t channel, int64_t sequence) {
            for (int i = 0; i < 8; i++) {
                store(at(&all, token, channel + i, sequence),
                      load(at(&old, token, channel + i, sequence)));
            }
        },
        [&](int64_t token, int64_t channel, int64_t sequence) {
            *at(&all, token, channel, sequence) = *at(&old, token, channel, sequence);
        });
    for_squares(
        channels, added.ne[0], all.ne[2],
        [&](int64_t token, int64_t channel, int64_t sequence) {
            Vec x[8];
            MESH_UNROLL
            for (int i = 0; i < 8; i++) {
                x[i] = load(at(&added, token + i, channel, sequence));
            }
            transpose(x);
            MESH_UNROLL
            for (int i = 0; i < 8; i++) {
                store(at(&all, old.ne[0] + token, channel + i, sequence), x[i]);
            }
        },
        [&](int64_t token, int64_t channel, int64_t sequence) {
            *at(&all, old.ne[0] + token, channel, sequence) = *at(&added, token, channel, sequence);
        });
}

// The window of the convolution in all published models.
constexpr int TAPS = 4;

void convolve(const ggml_compute_params & params, const ggml_tensor * op) {
    const ggml_tensor source = *op->src[0], weights = *op->src[1], result = *op;
    for_squares(
        Share(params, result.ne[0]), result.ne[1], result.ne[2],
        [&](int64_t token, int64_t channel, int64_t sequence) {
            Vec x[8];
            MESH_UNROLL
            for (int i = 0; i < 8; i++) {
                const float * from = at(&source, token, channel + i, sequence);
                x[i] = splat(0);
                MESH_UNROLL
                for (int tap = 0; tap < TAPS; tap++) {
                    x[i] = fma(load(from + tap), splat(at(&weights, 0, channel + i)[tap]), x[i]);
                }
            }
            transpose(x);
            MESH_UNROLL
            for (int i = 0; i < 8; i++) {
                store(at(&result, channel, token + i, sequence), x[i]);
            }
        },
        [&](int64_t token, int64_t channel, int64_t sequence) {
            const float * from = at(&source, token, channel, sequence);
            const float * by = at(&weights, 0, channel);
            float sum = 0;
            MESH_UNROLL
            for (int tap = 0; tap < TAPS; tap++) {
                sum = std::fma(from[tap], by[tap], sum);
            }
            *at(&result, channel, token, sequence) = sum;
        });
}

// A row of this many numbers is a state. Sharing a shorter one among threads gains nothing.
constexpr int STATE_MIN = 1 << 14;

// Gathers states, or copies them back. Each thread moves the part that it has in `delta_net`, which
// therefore stays in its core's cache.
void copy_states(const ggml_compute_params & params, const ggml_tensor * op) {
    const ggml_tensor *source = op->src[0], *ids = op->src[1];
    const int64_t size = op->ne[0];
    const Share share(params, size * op->ne[1]);
    for (int64_t snapshot = 0; snapshot < op->ne[2]; snapshot++) {
        for (int64_t next = share.first, count; next < share.end; next += count) {
            const int64_t row = next / size, column = next % size;
            const int64_t from =
                op->op == GGML_OP_GET_ROWS ? *reinterpret_cast<int32_t *>(at(ids, row)) : row;
            GGML_ASSERT(from >= 0 && from < source->ne[1]);
            count = std::min(size - column, share.end - next);
            std::copy_n(at(source, column, from, snapshot), count, at(op, column, row, snapshot));
        }
    }
}

// Saves each channel's last inputs. ggml calls memcpy for every three numbers.
void copy_windows(const ggml_compute_params & params, const ggml_tensor * op) {
    const ggml_tensor source = *op->src[0];
    const Share channels(params, source.ne[1]);
    for (int64_t sequence = 0; sequence < source.ne[2]; sequence++) {
        float * to = at(op, 0) + (sequence * source.ne[1] + channels.first) * (TAPS - 1);
        for (int64_t channel = channels.first; channel < channels.end; channel++, to += TAPS - 1) {
            std::memcpy(to, at(&source, 0, channel, sequence), (TAPS - 1) * sizeof(float));
        }
    }
}

bool is_state_copy(const ggml_tensor * op) {
    const ggml_tensor * source = op->src[0];
    const auto base = [](const ggml_tensor * it) { return it->view_src ? it->view_src : it; };
    if (source->type != GGML_TYPE_F32 || op->type != GGML_TYPE_F32 || source->ne[3] != 1 ||
        source->nb[0] != sizeof(float) || op->nb[0] != sizeof(float) || base(source) == base(op)) {
        return false;
    }
    if (source->ne[0] == TAPS - 1) {
        return op->op == GGML_OP_CPY && source->ne[1] % 8 == 0 && ggml_is_contiguous(op);
    }
    return source->ne[0] >= STATE_MIN && source->ne[0] % 8 == 0 &&
           (op->op == GGML_OP_CPY ? ggml_are_same_shape(source, op) : source->ne[2] == 1);
}

}  // namespace

int64_t recurrent_tokens(const ggml_tensor * op) {
    const ggml_tensor *first = op->src[0], *second = op->src[1];
    if (op->op == GGML_OP_GET_ROWS || op->op == GGML_OP_CPY) {
        return is_state_copy(op);
    }
    if (op->op == GGML_OP_GATED_DELTA_NET) {
        const ggml_tensor * values = op->src[2];
        // A gate for each number of a head, as in Kimi Linear, stays with ggml.
        const bool is_supported =
            values->ne[0] % 8 == 0 && values->ne[0] <= HEAD_MAX && op->src[3]->ne[0] == 1;
        return is_supported ? values->ne[2] * values->ne[3] : 0;
    }
    if (op->op == GGML_OP_SSM_CONV) {
        const bool is_supported = first->type == GGML_TYPE_F32 && second->type == GGML_TYPE_F32 &&
                                  second->ne[0] == TAPS && op->ne[0] % 8 == 0 &&
                                  first->nb[0] == sizeof(float) && ggml_is_contiguous(second);
        return is_supported ? op->ne[1] * op->ne[2] : 0;
    }
    const bool is_supported = op->op == GGML_OP_CONCAT && op->type == GGML_TYPE_F32 &&
                              ggml_get_op_params_i32(op, 0) == 0 && op->ne[1] % 8 == 0 &&
                              op->ne[3] == 1 && first->nb[0] == sizeof(float) &&
                              ggml_is_transposed(second) && second->nb[1] == sizeof(float);
    return is_supported ? second->ne[0] * op->ne[2] : 0;
}

void recurrent(const ggml_compute_params & params, ggml_tensor * op, char *) {
    if (op->op == GGML_OP_GATED_DELTA_NET) {
        delta_net(params, op);
    } else if (op->op == GGML_OP_SSM_CONV) {
        convolve(params, op);
    } else if (op->op == GGML_OP_CONCAT) {
        concatenate(params, op);
    } else if (op->src[0]->ne[0] == TAPS - 1) {
        copy_windows(params, op);
    } else {
        copy_states(params, op);
    }
}

}  // namespace mesh

#else

int64_t mesh::recurrent_tokens(const ggml_tensor *) { return 0; }

void mesh::recurrent(const ggml_compute_params &, ggml_tensor *, char *) {}

#endif
