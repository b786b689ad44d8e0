// The arithmetic of attention: some rows times a block of cached cells.
#pragma once

#include "simd.h"

#include <algorithm>

namespace mesh {
namespace {

using namespace simd;

// The cells of a block, and the columns of a panel: four vectors.
constexpr int BLOCK = 32;

// The indexes of the rows that see a block.
struct Rows {
    const int * first;
    int count;
};

// The keys or the values of one head in a block.
struct Cells {
    const char * first;
    size_t stride;
    // The numbers of each cell, and the index of the last cell. A short block repeats that one.
    int size, last;
    // As much memory is fetched from here as is read, a little with each read. In bursts, the
    // processor would wait for it.
    const char * ahead;
    size_t ahead_stride;
};

// The bytes of 32 numbers. In a quantised cache they begin with a scale.
template <ggml_type TYPE>
constexpr size_t RUN_BYTES = TYPE == GGML_TYPE_F16    ? 64
                             : TYPE == GGML_TYPE_Q8_0 ? 34
                                                      : 18;

// A quarter of such a run.
template <ggml_type TYPE> MESH_INLINE Vec widen(const char * run, int part) {
    if constexpr (TYPE == GGML_TYPE_F16) {
        return load_halves(run + part * 16);
    } else if constexpr (TYPE == GGML_TYPE_Q8_0) {
        return mul(splat_half(run), load_bytes(run + 2 + part * 8));
    } else {
        return mul(splat_half(run), sub(load_nibbles(run + 2 + part % 2 * 8, part >= 2), splat(8)));
    }
}

// Few rows: they multiply the cells straight from the cache, two rows at a time.

template <ggml_type TYPE, int ROWS>
MESH_INLINE void score_rows(const Cells & keys, const int * rows, const float * queries,
                            float * scores) {
    constexpr int CELLS = 8 / ROWS;
    const float * query[ROWS];
    MESH_UNROLL
    for (int r = 0; r < ROWS; r++) query[r] = queries + rows[r] * keys.size;
    MESH_NO_UNROLL
    for (size_t cell = 0; cell < BLOCK; cell += CELLS) {
        const char *run = keys.first + cell * keys.stride,
                   *ahead = keys.ahead + cell * keys.ahead_stride;
        Vec sums[8];
        MESH_UNROLL
        for (int i = 0; i < 8; i++) sums[i] = splat(0);
        for (int64_t at = 0; at < keys.size;
             at += 32, run += RUN_BYTES<TYPE>, ahead += RUN_BYTES<TYPE>) {
            MESH_UNROLL
            for (int c = 0; c < CELLS; c++) {
                prefetch(ahead + c * keys.ahead_stride);
                MESH_UNROLL
                for (int part = 0; part < 4; part++) {
                    const Vec key = widen<TYPE>(run + c * keys.stride, part);
                    MESH_UNROLL
                    for (int r = 0; r < ROWS; r++) {
                        sums[r * CELLS + c] =
                            fma(key, load(query[r] + at + part * 8), sums[r * CELLS + c]);
                    }
                }
            }
        }
        float eight[8];
        store(eight, sum_each(sums));
        MESH_UNROLL
        for (int r = 0; r < ROWS; r++) {
            std::memcpy(scores + rows[r] * BLOCK + cell, eight + r * CELLS, CELLS * sizeof(float));
        }
    }
}

template <ggml_type TYPE, int ROWS>
MESH_INLINE void mix_rows(const Cells & values, const int * rows, const float * weights,
                          float * outputs) {
    const float * weight[ROWS];
    MESH_UNROLL
    for (int r = 0; r < ROWS; r++) weight[r] = weights + rows[r] * BLOCK;
    for (int panel = 0; panel < values.size / 32; panel++) {
        const char *run = values.first + panel * RUN_BYTES<TYPE>,
                   *ahead = values.ahead + panel * RUN_BYTES<TYPE>;
        Vec sums[ROWS][4];
        MESH_UNROLL
        for (int i = 0; i < ROWS * 4; i++) sums[i / 4][i % 4] = splat(0);
        MESH_NO_UNROLL
        for (size_t cell = 0; cell < BLOCK;
             cell++, run += values.stride, ahead += values.ahead_stride) {
            prefetch(ahead);
            MESH_UNROLL
            for (int part = 0; part < 4; part++) {
                const Vec value = widen<TYPE>(run, part);
                MESH_UNROLL
                for (int r = 0; r < ROWS; r++) {
                    sums[r][part] = fma(splat(weight[r][cell]), value, sums[r][part]);
                }
            }
        }
        MESH_UNROLL
        for (int i = 0; i < ROWS * 4; i++) {
            float * to = outputs + rows[i / 4] * values.size + panel * 32 + i % 4 * 8;
            store(to, add(sums[i / 4][i % 4], load(to)));
        }
    }
}

// Writes the rows' products with the keys.
template <ggml_type TYPE>
void score(const Cells keys, Rows rows, const float * queries, float * scores) {
    for (; rows.count >= 2; rows.count -= 2, rows.first += 2) {
        score_rows<TYPE, 2>(keys, rows.first, queries, scores);
    }
    if (rows.count) {
        score_rows<TYPE, 1>(keys, rows.first, queries, scores);
    }
}

// Adds the weighted values to the rows' outputs.
template <ggml_type TYPE>
void mix(const Cells values, Rows rows, const float * weights, float * outputs) {
    for (; rows.count >= 2; rows.count -= 2, rows.first += 2) {
        mix_rows<TYPE, 2>(values, rows.first, weights, outputs);
    }
    if (rows.count) {
        mix_rows<TYPE, 1>(values, rows.first, weights, outputs);
    }
}

// Few rows with a mask: each row reads only the cells that it sees. A short answer fills the gaps
// between other conversations, so it may own just one or two cells of a block.

// The indexes of the cells that one row sees.
struct Visible {
    int count;
    uint8_t cells[BLOCK];
};

// Leaves the scores of the hidden cells as they are.
template <ggml_type TYPE>
void score_visible(const Cells keys, const Visible & visible, const float * query, float * scores) {
    for (int first = 0; first < visible.count; first += 8) {
        const int count = std::min(8, visible.count - first);
        Vec sums[8] = {};
        for (int i = 0; i < count; i++) {
            const char * run = keys.first + visible.cells[first + i] * keys.stride;
            Vec parts[4] = {};
            for (int64_t at = 0; at < keys.size; at += 32, run += RUN_BYTES<TYPE>) {
                MESH_UNROLL
                for (int part = 0; part < 4; part++) {
                    parts[part] =
                        fma(widen<TYPE>(run, part), load(query + at + part * 8), parts[part]);
                }
            }
            sums[i] = add(add(parts[0], parts[1]), add(parts[2], parts[3]));
        }
        float eight[8];
        store(eight, sum_each(sums));
        for (int i = 0; i < count; i++) scores[visible.cells[first + i]] = eight[i];
    }
}

template <ggml_type TYPE>
void mix_visible(const Cells values, const Visible & visible, const float * weights,
                 float * output) {
    for (int panel = 0; panel < values.size / 32; panel++, output += 32) {
        Vec sums[4] = {};
        for (int i = 0; i < visible.count; i++) {
            const int cell = visible.cells[i];
            const char * run = values.first + cell * values.stride + panel * RUN_BYTES<TYPE>;
            MESH_UNROLL
            for (int part = 0; part < 4; part++) {
                sums[part] = fma(splat(weights[cell]), widen<TYPE>(run, part), sums[part]);
            }
        }
        MESH_UNROLL
        for (int part = 0; part < 4; part++) {
            store(output + part * 8, add(sums[part], load(output + part * 8)));
        }
    }
}

// Many rows: the cells are converted to panels of floats first.

// Writes one panel, with a column for each cell.
template <ggml_type TYPE> void widen_keys(const Cells keys, float * to) {
    for (int first = 0; first < BLOCK; first += 8) {
        const char * cells[8];
        MESH_UNROLL
        for (int i = 0; i < 8; i++)
            cells[i] = keys.first + std::min(first + i, keys.last) * keys.stride;
        for (size_t at = 0; at < size_t(keys.size) / 8; at++) {
            const size_t run = at / 4 * RUN_BYTES<TYPE>;
            MESH_UNROLL
            for (int i = 0; i < 2; i++)
                prefetch(keys.ahead + (first + at % 4 * 2 + i) * keys.ahead_stride + run);
            Vec x[8];
            MESH_UNROLL
            for (int i = 0; i < 8; i++) x[i] = widen<TYPE>(cells[i] + run, at % 4);
            transpose(x);
            MESH_UNROLL
            for (int i = 0; i < 8; i++) store(to + (at * 8 + i) * BLOCK + first, x[i]);
        }
    }
}

// Writes a panel for each 32 numbers of a value, with a line for each cell.
template <ggml_type TYPE> void widen_values(const Cells values, float * to) {
    for (int at = 0; at < values.size; at += 32) {
        const size_t run = at / 32 * RUN_BYTES<TYPE>;
        const int parts = (values.size - at) / 8;
        for (int cell = 0; cell < BLOCK; cell++, to += BLOCK) {
            prefetch(values.ahead + cell * values.ahead_stride + run);
            const char * from = values.first + std::min(cell, values.last) * values.stride + run;
            Vec x[4];
            MESH_UNROLL
            for (int i = 0; i < 4; i++) {
                x[i] = TYPE != GGML_TYPE_F16 || i < parts ? widen<TYPE>(from, i) : splat(0);
            }
            MESH_UNROLL
            for (int i = 0; i < 4; i++) store(to + 8 * i, x[i]);
        }
    }
}

// The rows of `left`, each of `depth` numbers, times a panel. The result goes to 32 columns of
// `to`.
struct Product {
    const float * left;
    int depth;
    const float * panel;
    float * to;
    int to_stride;
};

template <int ROWS, int VECTORS, bool ADDS>
MESH_INLINE void multiply_rows(const Product & p, const int * rows, int column) {
    const float *left[ROWS], *panel = p.panel + column;
    Vec sums[ROWS][VECTORS];
    MESH_UNROLL
    for (int r = 0; r < ROWS; r++) {
        left[r] = p.left + rows[r] * p.depth;
        MESH_UNROLL
        for (int i = 0; i < VECTORS; i++) sums[r][i] = splat(0);
    }
    for (int64_t first = 0; first < p.depth; first += 4) {
        MESH_UNROLL
        for (int step = 0; step < 4; step++, panel += BLOCK) {
            Vec line[VECTORS];
            MESH_UNROLL
            for (int i = 0; i < VECTORS; i++) line[i] = load(panel + 8 * i);
            MESH_UNROLL
            for (int r = 0; r < ROWS; r++) {
                const Vec factor = splat(left[r][first + step]);
                MESH_UNROLL
                for (int i = 0; i < VECTORS; i++) {
                    Vec sum = fma(factor, line[i], sums[r][i]);
                    keep_in_register(sum);
                    sums[r][i] = sum;
                }
            }
        }
    }
    MESH_UNROLL
    for (int r = 0; r < ROWS; r++) {
        float * to = p.to + rows[r] * p.to_stride + column;
        MESH_UNROLL
        for (int i = 0; i < VECTORS; i++) {
            store(to + 8 * i, ADDS ? add(sums[r][i], load(to + 8 * i)) : sums[r][i]);
        }
    }
}

// Twelve sums fill the registers, and fewer than eight wait for each other.
template <bool ADDS> MESH_NO_INLINE void multiply(const Product p, Rows all) {
    const int *rows = all.first, *end = rows + all.count;
    for (; end - rows >= 6; rows += 6) {
        MESH_NO_UNROLL
        for (int column = 0; column < BLOCK; column += 16) {
            multiply_rows<6, 2, ADDS>(p, rows, column);
        }
    }
    for (; end - rows >= 2; rows += 2) {
        multiply_rows<2, 4, ADDS>(p, rows, 0);
    }
    if (rows < end) {
        multiply_rows<1, 4, ADDS>(p, rows, 0);
    }
}

// Hidden cells have the weight 0, and 0 times infinity is NaN. One conversation whose numbers have
// overflowed must not spoil the others in its blocks.
bool are_finite(const float * numbers, int count) {
    Vec zeros[4] = { splat(0), splat(0), splat(0), splat(0) };
    for (int at = 0; at < count; at += BLOCK) {
        MESH_UNROLL
        for (int i = 0; i < 4; i++) {
            zeros[i] = fma(load(numbers + at + 8 * i), splat(0), zeros[i]);
        }
    }
    float lanes[8];
    store(lanes, add(add(zeros[0], zeros[1]), add(zeros[2], zeros[3])));
    return std::count(lanes, lanes + 8, 0.0f) == 8;
}

void multiply_visible(const Product & p, Rows all) {
    for (int index = 0; index < all.count; index++) {
        const float * weights = p.left + all.first[index] * BLOCK;
        float * to = p.to + all.first[index] * p.to_stride;
        for (int at = 0; at < BLOCK; at += 8) {
            Vec sum = splat(0);
            for (int cell = 0; cell < BLOCK; cell++) {
                if (weights[cell] != 0) {
                    sum = fma(splat(weights[cell]), load(p.panel + cell * BLOCK + at), sum);
                }
            }
            store(to + at, add(sum, load(to + at)));
        }
    }
}

// The functions for one type of cache.
struct Format {
    void (*score)(Cells, Rows, const float *, float *);
    void (*mix)(Cells, Rows, const float *, float *);
    void (*score_visible)(Cells, const Visible &, const float *, float *);
    void (*mix_visible)(Cells, const Visible &, const float *, float *);
    void (*widen_keys)(Cells, float *);
    void (*widen_values)(Cells, float *);
};

template <ggml_type TYPE>
constexpr Format FORMAT = { score<TYPE>,       mix<TYPE>,        score_visible<TYPE>,
                            mix_visible<TYPE>, widen_keys<TYPE>, widen_values<TYPE> };

// All null for any other type.
Format format_of(ggml_type type) {
    switch (type) {
    case GGML_TYPE_F16: return FORMAT<GGML_TYPE_F16>;
    case GGML_TYPE_Q8_0: return FORMAT<GGML_TYPE_Q8_0>;
    case GGML_TYPE_Q4_0: return FORMAT<GGML_TYPE_Q4_0>;
    default: return {};
    }
}

}  // namespace
}  // namespace mesh
