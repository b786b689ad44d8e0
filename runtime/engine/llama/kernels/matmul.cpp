// Matrix products with Q4_K, Q5_K and Q6_K weights, which make up the files that we recommend.
//
// ggml unpacks the weights again for each token, or for each four, so that eight tokens cost almost
// eight times as much as one. Here a panel of weights is unpacked once, into the first-level cache,
// and all tokens are multiplied with it. The inputs are rounded to eight bits, as ggml's are. The
// result does not depend on the number of threads.
//
// It needs AVX2. On ARM, ggml has kernels for the processors' own matrix instructions.
#include "kernels.h"

#if defined(MESH_AVX2)

#include "panels.h"

#include <algorithm>

namespace mesh {
namespace {

// The rows of a panel.
constexpr int STRIP = 16;
// The tokens that share an unpacked panel. Their inputs should stay in the second-level cache.
constexpr int TILE = 64;
// Each thread takes about so many parts of the work, so that a slower core takes fewer.
constexpr int CHUNKS = 6;

// 256 numbers of an input.
struct Input {
    int8_t numbers[QK_K];
    // For weights with minimums, the sum of each 32 numbers. For Q6_K, where the two 16-bit sums of
    // each group begin.
    int16_t sums[32];
    float scale;
};

// One input, and where its result goes.
struct Token {
    int64_t input;
    float * result;
};

// The tokens that one matrix multiplies. A mixture has one for each expert in use.
struct Matrix {
    const char * weights;
    const Token * tokens;
    int64_t count;
};

// An operation's sizes, and the layout of its scratch memory.
struct Shape {
    const ggml_tensor *weights, *source, *experts;
    int64_t rows, blocks, inputs, tokens;

    explicit Shape(const ggml_tensor * op) :
        weights(op->src[0]), source(op->src[1]),
        experts(op->op == GGML_OP_MUL_MAT_ID ? op->src[2] : nullptr), rows(weights->ne[1]),
        blocks(weights->ne[0] / QK_K), inputs(ggml_nrows(source)), tokens(ggml_nrows(op)) {}

    // The list of matrices comes first, and ends with one that has no tokens.
    size_t tokens_offset() const { return (weights->ne[2] + 1) * sizeof(Matrix); }
    size_t inputs_offset() const {
        return round_up(tokens_offset() + tokens * sizeof(Token), CACHE_LINE);
    }
    size_t bytes() const { return inputs_offset() + inputs * blocks * sizeof(Input); }
};

const char * row_of(const ggml_tensor * tensor, int64_t row) {
    const int64_t plane = row / tensor->ne[1];
    return static_cast<const char *>(tensor->data) + row % tensor->ne[1] * tensor->nb[1] +
           plane % tensor->ne[2] * tensor->nb[2] + plane / tensor->ne[2] * tensor->nb[3];
}

void quantise(const float * from, Input & to, bool has_minimums) {
    __m256 sizes = simd::splat(0);
    for (int at = 0; at < QK_K; at += 8) {
        sizes = simd::max(sizes, _mm256_andnot_ps(simd::splat(-0.0f), simd::load(from + at)));
    }
    float lanes[8];
    simd::store(lanes, sizes);
    const float largest = *std::max_element(lanes, lanes + 8);
    // The inverse of a smaller number could overflow.
    const __m256 factor = simd::splat(largest > 1e-30f ? 127 / largest : 0);
    to.scale = largest / 127;
    for (int run = 0; run < 8; run++) {
        Ints x[4];
        MESH_UNROLL
        for (int i = 0; i < 4; i++) {
            x[i] = _mm256_cvtps_epi32(simd::mul(simd::load(from + run * 32 + i * 8), factor));
        }
        Ints bytes =
            _mm256_packs_epi16(_mm256_packs_epi32(x[0], x[1]), _mm256_packs_epi32(x[2], x[3]));
        bytes = _mm256_permutevar8x32_epi32(bytes, _mm256_setr_epi32(0, 4, 1, 5, 2, 6, 3, 7));
        _mm256_storeu_si256(reinterpret_cast<Ints *>(to.numbers + run * 32), bytes);
        Ints sums = _mm256_maddubs_epi16(_mm256_set1_epi8(1), bytes);
        sums = _mm256_add_epi16(sums, _mm256_shuffle_epi32(sums, 0x4e));
        sums = _mm256_add_epi16(sums, _mm256_shuffle_epi32(sums, 0xb1));
        int16_t parts[16];
        _mm256_storeu_si256(reinterpret_cast<Ints *>(parts), sums);
        if (has_minimums) {
            to.sums[run] = parts[0] + parts[1] + parts[8] + parts[9];
        } else {
            for (int i = 0; i < 4; i++) {
                to.sums[run * 4 + i] = -32 * parts[i / 2 * 8 + i % 2];
            }
        }
    }
}

// Sorts the tokens by their experts.
void route(const Shape & shape, ggml_tensor * op, Matrix * matrices, Token * tokens) {
    const ggml_tensor * experts = shape.experts;
    const int64_t count = shape.weights->ne[2];
    const auto expert_of = [&](int64_t token) -> int32_t {
        if (!experts) {
            return 0;
        }
        const char * row = row_of(experts, token / experts->ne[0]);
        return *reinterpret_cast<const int32_t *>(row + token % experts->ne[0] * experts->nb[0]);
    };
    std::fill_n(matrices, count + 1, Matrix{});
    for (int64_t token = 0; token < shape.tokens; token++) {
        const int32_t expert = expert_of(token);
        GGML_ASSERT(expert >= 0 && expert < count);
        matrices[expert].count++;
    }
    for (int64_t expert = 0, first = 0; expert < count; expert++) {
        const char * weights =
            static_cast<const char *>(shape.weights->data) + expert * shape.weights->nb[2];
        const int64_t own = matrices[expert].count;
        matrices[expert] = { weights, tokens + first, 0 };
        first += own;
    }
    // The experts of a token have one input each, or share one.
    const int64_t used = op->ne[1], own = shape.source->ne[1];
    for (int64_t token = 0; token < shape.tokens; token++) {
        Matrix & matrix = matrices[expert_of(token)];
        tokens[matrix.tokens - tokens + matrix.count++] = { token / used * own + token % used % own,
                                                            static_cast<float *>(op->data) +
                                                                token * shape.rows };
    }
    *std::remove_if(matrices, matrices + count,
                    [](const Matrix & it) { return it.count == 0; }) = {};
}

MESH_INLINE Ints splat_four_bytes(const void * from) {
    int32_t four;
    std::memcpy(&four, from, sizeof four);
    return _mm256_set1_epi32(four);
}

// Adds a panel's products with some tokens to their results, and fetches the memory at `ahead`.
template <typename Format, int TOKENS>
void multiply_panel(const Panel & panel, const Input * inputs, const Token * tokens,
                    __m256 (*results)[2], const char * ahead) {
    constexpr int GROUPS = QK_K / Format::GROUP, STEPS = Format::GROUP / 4;
    const Input * input[TOKENS];
    Ints totals[TOKENS][2];
    MESH_UNROLL
    for (int t = 0; t < TOKENS; t++) {
        input[t] = inputs + tokens[t].input;
        totals[t][0] = totals[t][1] = _mm256_setzero_si256();
    }
    MESH_NO_UNROLL
    for (int64_t group = 0; group < GROUPS; group++) {
        if (ahead) {
            fetch(ahead, 8 * Format::BYTES, group, GROUPS);
        }
        // With Q6_K these may wrap around on the way. The final sums fit.
        Ints sums[TOKENS][2];
        MESH_UNROLL
        for (int step = 0; step < STEPS; step++) {
            Ints weights[2] = { panel.weights[group * STEPS + step][0],
                                panel.weights[group * STEPS + step][1] };
            MESH_UNROLL
            for (int t = 0; t < TOKENS; t++) {
                const Ints four = splat_four_bytes(input[t]->numbers + (group * STEPS + step) * 4);
                MESH_UNROLL
                for (int h = 0; h < 2; h++) {
                    Ints sum = _mm256_maddubs_epi16(weights[h], four);
                    if (step > 0) {
                        sum = _mm256_add_epi16(sum, sums[t][h]);
                    } else if (!Format::HAS_MINIMUMS) {
                        sum = _mm256_add_epi16(sum, splat_four_bytes(input[t]->sums + group * 2));
                    }
                    simd::keep_in_register(sum);
                    sums[t][h] = sum;
                }
            }
        }
        MESH_UNROLL
        for (int t = 0; t < TOKENS; t++) {
            MESH_UNROLL
            for (int h = 0; h < 2; h++) {
                totals[t][h] = _mm256_add_epi32(
                    totals[t][h], _mm256_madd_epi16(sums[t][h], panel.scales[group][h]));
            }
        }
    }
    MESH_UNROLL
    for (int t = 0; t < TOKENS; t++) {
        MESH_UNROLL
        for (int h = 0; h < 2; h++) {
            __m256 product = simd::mul(_mm256_cvtepi32_ps(totals[t][h]), panel.scale[h]);
            if constexpr (Format::HAS_MINIMUMS) {
                Ints offset = _mm256_setzero_si256();
                MESH_UNROLL
                for (int i = 0; i < 4; i++) {
                    const Ints sums = splat_four_bytes(input[t]->sums + i * 2);
                    offset =
                        _mm256_add_epi32(offset, _mm256_madd_epi16(panel.minimums[i][h], sums));
                }
                product = _mm256_fnmadd_ps(_mm256_cvtepi32_ps(offset), panel.minimum[h], product);
            }
            results[t][h] = simd::fma(product, simd::splat(input[t]->scale), results[t][h]);
        }
    }
}

// Multiplies up to 16 rows, from `first` on, with a tile of tokens, and fetches the strip at
// `ahead`.
template <typename Format>
void multiply_strip(const Shape & shape, const Matrix & tile, const Input * inputs, int64_t first,
                    const char * ahead) {
    const size_t stride = shape.weights->nb[1];
    const int rows = std::min<int64_t>(STRIP, shape.rows - first);
    // The halves of a short strip overlap.
    const int64_t starts[2] = { std::min(first, shape.rows - 8), first + rows - 8 };
    Panel panel;
    __m256 results[TILE][2];
    for (int64_t at = 0; at < tile.count; at++) {
        results[at][0] = results[at][1] = simd::splat(0);
    }
    for (int64_t block = 0; block < shape.blocks;
         block++, inputs += shape.inputs, ahead += STRIP * Format::BYTES) {
        MESH_NO_UNROLL
        for (int half = 0; half < 2; half++) {
            Format::unpack({ tile.weights + starts[half] * stride + block * Format::STEP, stride },
                           panel, half, ahead + half * 4 * Format::BYTES);
        }
        for (int64_t at = 0; at < tile.count; at += 4) {
            static constexpr decltype(&multiply_panel<Format, 1>) KERNELS[] = {
                multiply_panel<Format, 1>, multiply_panel<Format, 2>, multiply_panel<Format, 3>,
                multiply_panel<Format, 4>
            };
            const char * part = at == 0 ? ahead + 8 * Format::BYTES : nullptr;
            KERNELS[std::min<int64_t>(tile.count - at, 4) - 1](panel, inputs, tile.tokens + at,
                                                               results + at, part);
        }
    }
    for (int64_t at = 0; at < tile.count; at++) {
        float strip[8 + STRIP];
        for (int half = 0; half < 2; half++) {
            simd::store(strip + 8 + starts[half] - first, swap_lanes(results[at][half]));
        }
        float * to = tile.tokens[at].result + first;
        rows == STRIP ? std::copy_n(strip + 8, STRIP, to) : std::copy_n(strip + 8, rows, to);
    }
}

using Strip = decltype(&multiply_strip<Q6K>);

// Null for weights in another format, such as that of Intel's AMX.
Strip strip_of(const ggml_tensor * weights) {
    if (weights->extra) {
        const bool is_repacked =
            weights->buffer && weights->buffer->buft == ggml_backend_cpu_repack_buffer_type();
        return is_repacked && weights->type == GGML_TYPE_Q4_K ? multiply_strip<Interleaved>
                                                              : nullptr;
    }
    switch (weights->type) {
    case GGML_TYPE_Q4_K: return multiply_strip<Plain<false>>;
    case GGML_TYPE_Q5_K: return multiply_strip<Plain<true>>;
    case GGML_TYPE_Q6_K: return multiply_strip<Q6K>;
    default: return nullptr;
    }
}

}  // namespace

size_t matmul_scratch(const ggml_tensor * op) {
    const ggml_tensor *weights = op->src[0], *source = op->src[1];
    const bool is_plain = op->op == GGML_OP_MUL_MAT_ID ||
                          (weights->ne[2] == 1 && ggml_get_op_params_i32(op, 1) == GGML_HINT_NONE);
    const bool is_supported = strip_of(weights) && is_plain && weights->ne[3] == 1 &&
                              weights->ne[1] >= 8 && ggml_is_contiguous(weights) &&
                              source->type == GGML_TYPE_F32 && source->nb[0] == sizeof(float) &&
                              ggml_is_contiguous(op);
    return is_supported ? Shape(op).bytes() : 0;
}

void matmul(const ggml_compute_params & params, ggml_tensor * op, char * scratch) {
    const Shape shape(op);
    Matrix * matrices = reinterpret_cast<Matrix *>(scratch);
    // By block, and then by input, as a panel reads them.
    Input * inputs = reinterpret_cast<Input *>(scratch + shape.inputs_offset());
    if (params.ith == 0) {
        route(shape, op, matrices, reinterpret_cast<Token *>(scratch + shape.tokens_offset()));
        ggml_threadpool_chunk_set(params.threadpool, params.nth);
    }
    const int64_t all = shape.inputs * shape.blocks;
    for (int64_t at = all * params.ith / params.nth; at < all * (params.ith + 1) / params.nth;
         at++) {
        const int64_t input = at / shape.blocks, block = at % shape.blocks;
        quantise(reinterpret_cast<const float *>(row_of(shape.source, input)) + block * QK_K,
                 inputs[block * shape.inputs + input], shape.weights->type != GGML_TYPE_Q6_K);
    }
    ggml_barrier(params.threadpool);

    const Strip multiply = strip_of(shape.weights);
    const int64_t strips = ceil_div(shape.rows, STRIP);
    int64_t units = 0;
    for (const Matrix * matrix = matrices; matrix->count > 0; matrix++) {
        units += strips;
    }
    const auto weights_of = [&](int64_t unit) {
        return matrices[unit / strips].weights + unit % strips * STRIP * shape.weights->nb[1];
    };
    const int64_t chunk = ceil_div(units, params.nth * CHUNKS);
    // Each pass takes the strips that the chunk has of one matrix.
    for (int64_t first = params.ith * chunk, next = 0; first < units; first = next) {
        const Matrix & matrix = matrices[first / strips];
        const int64_t end = std::min(round_up(first + 1, chunk), round_up(first + 1, strips));
        for (int64_t done = 0; done < matrix.count; done += TILE) {
            const Matrix tile = { matrix.weights, matrix.tokens + done,
                                  std::min<int64_t>(TILE, matrix.count - done) };
            for (int64_t unit = first; unit < end; unit++) {
                next = unit + 1;
                if (next == end && done + TILE < matrix.count) {
                    next = first;
                } else if (next == end && end % chunk == 0) {
                    next = ggml_threadpool_chunk_add(params.threadpool, 1) * chunk;
                }
                multiply(shape, tile, inputs, unit % strips * STRIP,
                         weights_of(next < units ? next : unit));
            }
        }
    }
}

}  // namespace mesh

#else

size_t mesh::matmul_scratch(const ggml_tensor *) { return 0; }

void mesh::matmul(const ggml_compute_params &, ggml_tensor *, char *) {}

#endif
