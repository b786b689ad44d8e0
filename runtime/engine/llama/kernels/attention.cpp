// Flash attention that reads each cached cell once.
//
// A row is one query head of one token. The rows of a tile share their keys and values, so each
// block of cells is converted to floats once, and then multiplied with all rows that see it. Blocks
// that no row sees are not read. Each row keeps a running softmax.
//
// A prompt has many tiles, and each thread takes whole ones. The tiles that remain, such as the
// only one of an answer's step, are shared: threads take turns with its blocks, and merge their
// results.
#include "kernels.h"

#if defined(MESH_AVX2) || defined(MESH_NEON)

#include "cells.h"

#include <algorithm>
#include <cmath>

namespace mesh {
namespace {

using namespace simd;

// The rows of a tile take no more of a thread's second-level cache than this.
constexpr int TILE_BYTES = 192 << 10;
// More rows would gain little, and a tile must have room for all heads that share a key.
constexpr int ROWS_MAX = 256;
// So few rows read the cache directly: converting it first would cost more than it saves.
constexpr int DIRECT_MAX = 5;
// DeepSeek's keys are the longest.
constexpr int HEAD_MAX = 576;
constexpr float LOG2_E = 1.44269504f;
constexpr uint16_t HIDDEN = 0xfc00;
// Finite, so that the difference of two is not NaN.
constexpr float NO_SCORE = -1e30f;

// An operation's sizes, and its division into tiles.
struct Shape {
    const ggml_tensor *q, *k, *v, *mask, *sinks;
    int tokens, kv_heads, group, key_size, value_size;
    // The value's size in whole blocks of columns.
    int width;
    int tile_tokens, tile_heads, token_tiles, head_tiles, tiles, rows;
    float scale, soft_cap;

    explicit Shape(const ggml_tensor * op) :
        q(op->src[0]), k(op->src[1]), v(op->src[2]), mask(op->src[3]), sinks(op->src[4]),
        tokens(q->ne[1]), kv_heads(k->ne[2]), group(q->ne[2] / k->ne[2]), key_size(k->ne[0]),
        value_size(v->ne[0]), width(round_up(value_size, BLOCK)),
        scale(ggml_get_op_params_f32(op, 0)), soft_cap(ggml_get_op_params_f32(op, 2)) {
        const int most = std::max(group, std::min<int>(ROWS_MAX, TILE_BYTES / 4 / row_floats()));
        token_tiles = ceil_div(tokens, most / group);
        tile_tokens = ceil_div(tokens, token_tiles);
        head_tiles = ceil_div(kv_heads, most / (tile_tokens * group));
        tile_heads = ceil_div(kv_heads, head_tiles);
        tiles = token_tiles * head_tiles * q->ne[3];
        rows = tile_tokens * tile_heads * group;
    }

    int row_floats() const { return key_size + width + BLOCK + 2 * 8; }

    size_t thread_bytes() const {
        const int floats = rows * row_floats() + BLOCK * std::max(key_size, width);
        return round_up(CACHE_LINE + floats * sizeof(float), CACHE_LINE);
    }
};

// A thread's scratch memory. All but `cells` have an entry for each row.
struct State {
    // Whether the thread has met a visible block. Until then the rest is not initialised.
    bool * is_begun;
    // The keys or the values of a block, as panels of 32 columns.
    float * cells;
    // The scores of a block, and then their weights.
    float * weights;
    // The weighted sum of the values.
    float * outputs;
    // The sum of the weights, in eight parts.
    float * totals;
    // The score whose weight is 1, eight times. All scores are logarithms to base 2.
    float * largest;
    float * queries;

    State(const Shape & shape, char * scratch, int thread) {
        char * own = scratch + thread * shape.thread_bytes();
        is_begun = reinterpret_cast<bool *>(own);
        cells = reinterpret_cast<float *>(own + CACHE_LINE);
        weights = cells + BLOCK * std::max(shape.key_size, shape.width);
        outputs = weights + shape.rows * BLOCK;
        totals = outputs + shape.rows * shape.width;
        largest = totals + shape.rows * 8;
        queries = largest + shape.rows * 8;
    }
};

// Some tokens of one stream, and some key heads. Its rows are ordered by key head, token and query
// head.
struct Tile {
    int stream, first_token, tokens, first_head, heads;

    Tile(const Shape & shape, int index) :
        stream(index / shape.token_tiles / shape.head_tiles),
        first_token(index % shape.token_tiles * shape.tile_tokens),
        tokens(std::min(shape.tile_tokens, shape.tokens - first_token)),
        first_head(index / shape.token_tiles % shape.head_tiles * shape.tile_heads),
        heads(std::min(shape.tile_heads, shape.kv_heads - first_head)) {}

    int rows(const Shape & shape) const { return heads * tokens * shape.group; }

    int token_of(const Shape & shape, int row) const {
        return first_token + row / shape.group % tokens;
    }

    int head_of(const Shape & shape, int row) const {
        return (first_head + row / shape.group / tokens) * shape.group + row % shape.group;
    }
};

// The rows of one key head that see any cell of a block.
struct Block {
    int64_t first;
    int cells, count;
    // Whether some of them have a mask.
    bool is_masked;
    int rows[ROWS_MAX];
    // Null if the row sees all cells.
    const uint16_t * masks[ROWS_MAX];
};

// Finds the visible blocks among every `parts`-th one.
class Scanner {
  public:
    Scanner(const Shape & shape, const Tile & tile, int part, int parts) :
        shape(shape), tile(tile), step(parts * BLOCK), first(part * BLOCK - step) {}

    // The block's count is 0 if there are no more.
    void next(Block & block) {
        block.count = 0;
        block.is_masked = false;
        do {
            if ((first += step) >= shape.k->ne[1]) {
                return;
            }
            if ((bit <<= 1) == 0) {
                scan();
            }
        } while ((any_visible & bit) == 0);
        block.first = first;
        block.cells = std::min<int64_t>(BLOCK, shape.k->ne[1] - first);
        for (int token = 0; token < tile.tokens; token++) {
            for (int head = 0; visible[token] & bit && head < shape.group; head++) {
                block.is_masked |= (masked[token] & bit) != 0;
                block.rows[block.count] = token * shape.group + head;
                block.masks[block.count++] = masked[token] & bit ? mask_of(token, first) : nullptr;
            }
        }
    }

  private:
    const Shape & shape;
    const Tile & tile;
    int64_t step, first;
    // The rows of a mask are far apart, so each is read for 32 blocks at once. These have a bit for
    // each of those blocks.
    uint32_t bit = 0, any_visible = 0, visible[ROWS_MAX], masked[ROWS_MAX];

    const uint16_t * mask_of(int token, int64_t cell) const {
        static const uint16_t none[BLOCK] = {};
        const ggml_tensor * mask = shape.mask;
        if (!mask) {
            return none;
        }
        const size_t row =
            (tile.first_token + token) * mask->nb[1] + tile.stream % mask->ne[3] * mask->nb[3];
        return static_cast<const uint16_t *>(mask->data) + row / sizeof(uint16_t) + cell;
    }

    void scan() {
        const int64_t end = shape.k->ne[1];
        bit = 1;
        any_visible = 0;
        for (int token = 0; token < tile.tokens; token++) {
            const uint16_t * row = mask_of(token, first);
            uint32_t own_visible = 0, own_masked = 0;
            for (int64_t index = 0, at = first; index < 32 && at < end; index++, at += step) {
                const uint16_t * cells = shape.mask ? row + (at - first) : row;
                uint64_t shown = 0, nonzero = end - at < BLOCK;
                if (nonzero) {
                    shown = std::count(cells, cells + (end - at), HIDDEN) < end - at;
                } else {
                    MESH_UNROLL
                    for (int i = 0; i < BLOCK; i += 4) {
                        uint64_t four;
                        std::memcpy(&four, cells + i, sizeof four);
                        shown |= four ^ (HIDDEN * 0x0001000100010001u);
                        nonzero |= four;
                    }
                }
                own_visible |= uint32_t(shown != 0) << index;
                own_masked |= uint32_t(nonzero != 0) << index;
            }
            any_visible |= visible[token] = own_visible;
            masked[token] = own_masked;
        }
    }
};

void scale(float * numbers, int count, float factor) {
    for (int at = 0; at < count; at += 8) {
        store(numbers + at, mul(load(numbers + at), splat(factor)));
    }
}

// Applies the soft cap and the mask. With a cap, the scores are 2 x log2(e) for tanh(x).
void adjust(float soft_cap, const uint16_t * mask, int cells, float * scores) {
    for (int at = 0; soft_cap != 0 && at < BLOCK; at += 8) {
        const Vec score = load(scores + at);
        const Vec power = simd::exp2(if_less(splat(60), score, splat(60), score));
        const Vec tanh = div(sub(power, splat(1)), add(power, splat(1)));
        store(scores + at, mul(tanh, splat(soft_cap * LOG2_E)));
    }
    uint16_t padded[BLOCK];
    if (cells < BLOCK) {
        std::fill(padded, padded + BLOCK, HIDDEN);
        std::memcpy(padded, mask, cells * sizeof(uint16_t));
        mask = padded;
    }
    for (int at = 0; mask && at < BLOCK; at += 8) {
        const Vec bias = load_halves(reinterpret_cast<const char *>(mask + at));
        const Vec sum = fma(bias, splat(LOG2_E), load(scores + at));
        store(scores + at, if_less(bias, splat(NO_SCORE), bias, sum));
    }
}

// Turns scores into weights. `first` is the first row of the key head.
MESH_NO_INLINE void weigh(const Shape & shape, const State & state, const Block & block,
                          int first) {
    for (int index = 0; index < block.count; index++) {
        const int row = first + block.rows[index];
        float * weights = state.weights + row * BLOCK;
        float * total = state.totals + row * 8;
        if (block.masks[index] || shape.soft_cap != 0) {
            adjust(shape.soft_cap, block.masks[index], block.cells, weights);
        }
        Vec x[4], largest = load(state.largest + row * 8);
        MESH_UNROLL
        for (int i = 0; i < 4; i++) x[i] = load(weights + 8 * i);
        // Weights up to 2^8 are as precise, and the sums then rarely need another scale.
        if (any_less(add(largest, splat(8)), max(max(x[0], x[1]), max(x[2], x[3])))) {
            const float now = *std::max_element(weights, weights + BLOCK);
            const float factor = std::exp2(state.largest[row * 8] - now);
            scale(state.outputs + row * shape.width, shape.width, factor);
            scale(total, 8, factor);
            store(state.largest + row * 8, largest = splat(now));
        }
        MESH_UNROLL
        for (int i = 0; i < 4; i++) {
            store(weights + 8 * i, x[i] = simd::exp2(sub(x[i], largest)));
        }
        store(total, add(load(total), add(add(x[0], x[1]), add(x[2], x[3]))));
    }
}

void begin(const Shape & shape, const Tile & tile, const State & state) {
    const int rows = tile.rows(shape);
    const float factor = shape.scale * LOG2_E * (shape.soft_cap != 0 ? 2 / shape.soft_cap : 1);
    for (int row = 0; row < rows; row++) {
        const char * query =
            static_cast<const char *>(shape.q->data) + tile.token_of(shape, row) * shape.q->nb[1] +
            tile.head_of(shape, row) * shape.q->nb[2] + tile.stream * shape.q->nb[3];
        std::memcpy(state.queries + row * shape.key_size, query, shape.key_size * sizeof(float));
    }
    scale(state.queries, rows * shape.key_size, factor);
    std::fill_n(state.outputs, rows * shape.width, 0.0f);
    std::fill_n(state.totals, rows * 8, 0.0f);
    std::fill_n(state.largest, rows * 8, NO_SCORE);
}

// One key head of a block. If a tile has all heads, they fetch equal shares of the next block, in
// the order of memory.
MESH_INLINE Cells cells_of(const ggml_tensor * cache, const Tile & tile, int64_t stream, int head,
                           const Block & block, const Block & next) {
    const size_t bytes = cache->nb[2], stride = cache->nb[1];
    const char * first = static_cast<const char *>(cache->data) + stream * cache->nb[3];
    const char * own = first + (tile.first_head + head) * bytes;
    const size_t ahead = (next.count ? next.first : block.first) * stride;
    const bool is_dense = tile.heads * bytes == stride;
    return { own + block.first * stride,
             stride,
             int(cache->ne[0]),
             block.cells - 1,
             is_dense ? first + ahead + head * BLOCK * bytes : own + ahead,
             is_dense ? bytes : stride };
}

Visible visible_cells(const uint16_t * mask, int cells) {
    Visible visible = {};
    for (int cell = 0; cell < cells; cell++) {
        visible.cells[visible.count] = cell;
        visible.count += !mask || mask[cell] != HIDDEN;
    }
    return visible;
}

// Attends to every `parts`-th block of a tile.
void attend(const Shape & shape, const Tile & tile, const State & state, int part, int parts) {
    const Format key_format = format_of(shape.k->type), value_format = format_of(shape.v->type);
    const int size = shape.key_size, width = shape.width;
    const int stream = tile.stream / (shape.q->ne[3] / shape.k->ne[3]);
    Block blocks[2], *block = blocks, *next = blocks + 1;
    Scanner scanner(shape, tile, part, parts);
    scanner.next(*block);
    if ((*state.is_begun = block->count > 0)) {
        begin(shape, tile, state);
    }
    for (; block->count > 0; std::swap(block, next)) {
        scanner.next(*next);
        const Rows rows = { block->rows, block->count };
        // A batch of a prompt may end just inside a block. Its few rows there must round as they
        // would in a longer batch, so a masked block follows the size of the whole tile.
        const int count = block->is_masked ? tile.tokens * shape.group : rows.count;
        const bool is_direct = count <= DIRECT_MAX && (size | shape.value_size) % BLOCK == 0;
        Visible visible[DIRECT_MAX];
        for (int i = 0; is_direct && block->is_masked && i < rows.count; i++) {
            visible[i] = visible_cells(block->masks[i], block->cells);
        }
        for (int head = 0; head < tile.heads; head++) {
            const int first = head * tile.tokens * shape.group;
            float *queries = state.queries + first * size, *weights = state.weights + first * BLOCK;
            float * outputs = state.outputs + first * width;
            const Cells keys = cells_of(shape.k, tile, stream, head, *block, *next);
            const Cells values = cells_of(shape.v, tile, stream, head, *block, *next);
            if (is_direct && block->is_masked) {
                for (int i = 0; i < rows.count; i++) {
                    const int row = block->rows[i];
                    key_format.score_visible(keys, visible[i], queries + row * size,
                                             weights + row * BLOCK);
                }
                weigh(shape, state, *block, first);
                for (int i = 0; i < rows.count; i++) {
                    const int row = block->rows[i];
                    value_format.mix_visible(values, visible[i], weights + row * BLOCK,
                                             outputs + row * width);
                }
                continue;
            }
            if (is_direct) {
                key_format.score(keys, rows, queries, weights);
                weigh(shape, state, *block, first);
                value_format.mix(values, rows, weights, outputs);
                continue;
            }
            key_format.widen_keys(keys, state.cells);
            multiply<false>({ queries, size, state.cells, weights, BLOCK }, rows);
            weigh(shape, state, *block, first);
            value_format.widen_values(values, state.cells);
            const bool is_safe = !block->is_masked || are_finite(state.cells, BLOCK * width);
            for (int at = 0; at < width; at += BLOCK) {
                const Product product = { weights, BLOCK, state.cells + at * BLOCK, outputs + at,
                                          width };
                is_safe ? multiply<true>(product, rows) : multiply_visible(product, rows);
            }
        }
    }
}

// Merges the states of `parts` threads from `first` on, and writes this part's share of the rows.
void finish(const Shape & shape, const Tile & tile, char * scratch, int first, int part, int parts,
            ggml_tensor * op) {
    const int rows = tile.rows(shape);
    for (int row = rows * part / parts; row < rows * (part + 1) / parts; row++) {
        const int head = tile.head_of(shape, row);
        // A sink is a cell without a value.
        const float * sinks = shape.sinks ? static_cast<const float *>(shape.sinks->data) : nullptr;
        const float sink = sinks ? sinks[head] * LOG2_E : -INFINITY;
        float largest = std::max(sink, NO_SCORE);
        for (int thread = first; thread < first + parts; thread++) {
            const State state(shape, scratch, thread);
            largest = *state.is_begun ? std::max(largest, state.largest[row * 8]) : largest;
        }
        float total = sinks ? std::exp2(sink - largest) : 0;
        float * to = reinterpret_cast<float *>(static_cast<char *>(op->data) + head * op->nb[1] +
                                               tile.token_of(shape, row) * op->nb[2] +
                                               tile.stream * op->nb[3]);
        std::fill_n(to, shape.value_size, 0.0f);
        for (int thread = first; thread < first + parts; thread++) {
            const State state(shape, scratch, thread);
            if (!*state.is_begun) {
                continue;
            }
            const float factor = std::exp2(state.largest[row * 8] - largest);
            for (int lane = 0; lane < 8; lane++) {
                total += factor * state.totals[row * 8 + lane];
            }
            for (int at = 0; at < shape.value_size; at += 8) {
                const Vec output = load(state.outputs + row * shape.width + at);
                store(to + at, fma(output, splat(factor), load(to + at)));
            }
        }
        scale(to, shape.value_size, total == 0 ? 0 : 1 / total);
    }
}

bool is_supported(const ggml_tensor * op) {
    const ggml_tensor *q = op->src[0], *k = op->src[1], *v = op->src[2], *mask = op->src[3];
    const auto is_cache = [&](const ggml_tensor * cache) {
        return format_of(cache->type).score && !ggml_is_empty(cache) && cache->ne[0] % 8 == 0 &&
               cache->ne[0] <= HEAD_MAX && cache->nb[0] == ggml_type_size(cache->type) &&
               q->ne[2] % cache->ne[2] == 0 && q->ne[3] % cache->ne[3] == 0;
    };
    const bool has_alibi = ggml_get_op_params_f32(op, 1) != 0;
    return q->type == GGML_TYPE_F32 && q->nb[0] == sizeof(float) && is_cache(k) && is_cache(v) &&
           k->ne[2] == v->ne[2] && k->ne[3] == v->ne[3] && q->ne[2] / k->ne[2] <= ROWS_MAX &&
           !has_alibi && (!mask || (mask->type == GGML_TYPE_F16 && mask->ne[2] == 1));
}

}  // namespace

size_t attention_scratch(const ggml_tensor * op, int threads) {
    return is_supported(op) ? threads * Shape(op).thread_bytes() : 0;
}

void attention(const ggml_compute_params & params, ggml_tensor * op, char * scratch) {
    const Shape shape(op);
    const State state(shape, scratch, params.ith);
    const int shared = shape.tiles % params.nth, whole = shape.tiles - shared;
    if (whole > 0) {
        if (params.ith == 0) {
            ggml_threadpool_chunk_set(params.threadpool, params.nth);
        }
        ggml_barrier(params.threadpool);
        for (int at = params.ith; at < whole;
             at = ggml_threadpool_chunk_add(params.threadpool, 1)) {
            const Tile tile(shape, at);
            attend(shape, tile, state, 0, 1);
            finish(shape, tile, scratch, params.ith, 0, 1, op);
        }
    }
    if (shared > 0) {
        // The division is fixed, so that the same input always gives the same bits.
        const int index = ((params.ith + 1) * shared - 1) / params.nth;
        const int first = index * params.nth / shared;
        const int parts = (index + 1) * params.nth / shared - first;
        const Tile tile(shape, whole + index);
        attend(shape, tile, state, params.ith - first, parts);
        ggml_barrier(params.threadpool);
        finish(shape, tile, scratch, first, params.ith - first, parts, op);
    }
}

}  // namespace mesh

#else

size_t mesh::attention_scratch(const ggml_tensor *, int) { return 0; }

void mesh::attention(const ggml_compute_params &, ggml_tensor *, char *) {}

#endif
