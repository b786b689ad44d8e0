// Unpacks ggml's quantised weights into the one form that matmul.cpp multiplies.
#pragma once

#include "lanes.h"
#include "repack.h"

namespace mesh::lanes {
namespace {

// 32 consecutive weights of `LANES` rows.
struct Run {
    // Four weights of each row in each vector, as unsigned bytes that are too large by `ZERO`.
    Ints weights[8];
    Floats scale;
    // The scale of the last 16 weights, in Q6_K.
    Floats second;
};

// What applies to all runs of a block.
struct Factors {
    // Of scales that are whole numbers, and of the minimums.
    Floats scale, minimum;
    // What is subtracted from the weights of each run, as 16-bit numbers for two runs.
    Ints minimums[4];
};

// A format's `unpack` reads one block of each row. It fills `sink[index]` for each run, and then
// calls `sink.finish(index)`. These are the defaults of a format's constants.
struct Format {
    // The weights of a block, and of a group with one scale.
    static constexpr int BLOCK = QK_K, GROUP = 32;
    static constexpr int ZERO = 0;
    static constexpr bool HAS_MINIMUMS = false;
    // Whether a run's scales are pairs of 16-bit numbers, which saves a conversion for each group.
    static constexpr bool HAS_WHOLE_SCALES = false;
};

// The bytes `low` and `high` of each lane, as two 16-bit numbers.
template <bool IS_SIGNED> MESH_INLINE Ints pair(Ints x, int low, int high) {
    // A signed byte goes to the upper half of its 16 bits, and is then shifted down.
    const uint32_t zeros = IS_SIGNED ? 0x00800080 : 0x80008000;
    const uint32_t first = (high << 16 | low) << IS_SIGNED * 8 | zeros;
    const uint32_t next = 0x40004 << IS_SIGNED * 8;
    x = MESH_OP(shuffle_epi8)(
        x, repeat(_mm_setr_epi32(first, first + next, first + 2 * next, first + 3 * next)));
    return IS_SIGNED ? MESH_OP(srai_epi16)(x, 8) : x;
}

// Byte `at` of each lane as the scale of a K-quant. The 32-bit sums of VNNI need it as a float.
template <bool IS_SIGNED> MESH_INLINE Floats scale_of(Ints x, int at, Floats factor) {
    return HAS_VNNI ? mul(factor, byte_of(x, at)) : as_floats(pair<IS_SIGNED>(x, at, at));
}

// Q4_K, and Q5_K, which has a fifth bit for each weight.
template <bool HAS_FIFTH> struct Q45K : Format {
    static constexpr int BYTES = HAS_FIFTH ? sizeof(block_q5_K) : sizeof(block_q4_K);
    // 32 products of Q5_K would overflow two 16-bit sums.
    static constexpr int GROUP = HAS_FIFTH && !HAS_VNNI ? 16 : 32;
    static constexpr bool HAS_MINIMUMS = true, HAS_WHOLE_SCALES = !HAS_VNNI;

    template <typename Sink> static MESH_INLINE void unpack(Rows rows, Sink & sink) {
        Ints head[4], fifth[8];
        rows.read(0, head);
        const Floats scale = sink.factors.scale = halves(head[0]);
        sink.factors.minimum = halves(field(head[0], 16, -1));
        // Twelve bytes hold eight scales and eight minimums of six bits.
        const Ints scales[2] = { bits(head[1], 0, 0x3f),
                                 either(bits(head[3], 0, 0x0f), bits(head[1], 2, 0x30)) };
        const Ints minimums[2] = { bits(head[2], 0, 0x3f),
                                   either(bits(head[3], 4, 0x0f), bits(head[2], 2, 0x30)) };
        if constexpr (HAS_FIFTH) {
            rows.read(offsetof(block_q5_K, qh), fifth);
        }
        MESH_UNROLL
        for (int first = 0; first < 8; first += 2) {
            rows.each(BYTES - QK_K / 2 + first * 16, [&](int i, Ints x) MESH_LAMBDA {
                MESH_UNROLL
                for (int index = first; index < first + 2; index++) {
                    const Ints low = bits(x, index % 2 * 4, 0x0f);
                    sink[index].weights[i] =
                        HAS_FIFTH ? either(low, bits(fifth[i], index - 4, 0x10)) : low;
                }
            });
            sink.factors.minimums[first / 2] =
                pair<false>(minimums[first / 4], first % 4, first % 4 + 1);
            MESH_UNROLL
            for (int index = first; index < first + 2; index++) {
                sink[index].scale = scale_of<false>(scales[index / 4], index % 4, scale);
                sink.finish(index);
            }
        }
    }
};

struct Q6K : Format {
    static constexpr int BYTES = sizeof(block_q6_K), GROUP = 16, ZERO = 32;
    static constexpr bool HAS_WHOLE_SCALES = !HAS_VNNI;

    template <typename Sink> static MESH_INLINE void unpack(Rows rows, Sink & sink) {
        // The last 32 bytes hold the 16 scales from byte 14 on, and then their factor.
        Ints tail[8], upper[8];
        rows.read(BYTES - 32, tail);
        const Floats scale = sink.factors.scale = halves(field(tail[7], 16, -1));
        MESH_UNROLL
        for (int step = 0; step < 4; step++) {
            // The two nibbles of a byte are two runs apart.
            const int first = step / 2 * 4 + step % 2;
            if (step % 2 == 0) {
                rows.read(offsetof(block_q6_K, qh) + step * 16, upper);
            }
            rows.each(step * 32, [&](int i, Ints x) MESH_LAMBDA {
                MESH_UNROLL
                for (int index = first; index < first + 4; index += 2) {
                    sink[index].weights[i] = either(bits(x, (index - first) * 2, 0x0f),
                                                    bits(upper[i], index % 4 * 2 - 4, 0x30));
                }
            });
            MESH_UNROLL
            for (int index = first; index < first + 4; index += 2) {
                const int at = 14 + index * 2;
                const Ints four = tail[at / 4];
                sink[index].scale = scale_of<true>(four, at % 4, scale);
                sink[index].second = scale_of<true>(four, at % 4 + 1, scale);
                sink.finish(index);
            }
        }
    }
};

// The scale at the start of a short block.
MESH_INLINE Ints head_of(Rows rows) {
    Ints head[4];
    rows.read(0, head);
    return head[0];
}

struct Q8 : Format {
    static constexpr int BYTES = sizeof(block_q8_0), BLOCK = 32, ZERO = 128;

    template <typename Sink> static MESH_INLINE void unpack(Rows rows, Sink & sink) {
        sink[0].scale = halves(head_of(rows));
        rows.each(offsetof(block_q8_0, qs), [&](int i, Ints x) MESH_LAMBDA {
            sink[0].weights[i] = MESH_BITWISE(xor)(x, MESH_OP(set1_epi8)(-128));
        });
        sink.finish(0);
    }
};

// Sixteen bytes whose nibbles are 32 weights, or their indices in a table.
template <int ZERO, typename Sink>
MESH_INLINE void nibbles(Rows rows, size_t offset, const int8_t * table, Sink & sink, int index) {
    Ints x[4];
    rows.read(offset, x);
    MESH_UNROLL
    for (int i = 0; i < 8; i++) {
        Ints weights = bits(x[i % 4], i / 4 * 4, 0x0f);
        if (table) {
            const __m128i values = _mm_add_epi8(load_16(table), _mm_set1_epi8(int8_t(ZERO)));
            weights = MESH_OP(shuffle_epi8)(repeat(values), weights);
        }
        sink[index].weights[i] = weights;
    }
    sink.finish(index);
}

struct Q4 : Format {
    static constexpr int BYTES = sizeof(block_q4_0), BLOCK = 32, ZERO = 8;

    template <typename Sink> static MESH_INLINE void unpack(Rows rows, Sink & sink) {
        sink[0].scale = halves(head_of(rows));
        nibbles<ZERO>(rows, offsetof(block_q4_0, qs), nullptr, sink, 0);
    }
};

struct MXFP4 : Format {
    static constexpr int BYTES = sizeof(block_mxfp4), BLOCK = 32, ZERO = 12;
    // Twice the values of E2M1.
    static constexpr int8_t TABLE[16] = { 0, 1, 2, 3, 4, 6, 8, 12, 0, -1, -2, -3, -4, -6, -8, -12 };

    template <typename Sink> static MESH_INLINE void unpack(Rows rows, Sink & sink) {
        // The scale is a bare exponent. The smallest one, 2^-127, becomes zero.
        sink[0].scale = mul(as_floats(field(head_of(rows), -23, 0xff << 23)), splat(0.5f));
        nibbles<ZERO>(rows, offsetof(block_mxfp4, qs), TABLE, sink, 0);
    }
};

struct IQ4XS : Format {
    static constexpr int BYTES = sizeof(block_iq4_xs), ZERO = 128;
    static constexpr int8_t TABLE[16] = { -127, -104, -83, -65, -49, -35, -22, -10,
                                          1,    13,   25,  38,  53,  69,  89,  113 };

    template <typename Sink> static MESH_INLINE void unpack(Rows rows, Sink & sink) {
        Ints head[4];
        rows.read(0, head);
        const Floats factor = halves(head[0]), lowest = mul(factor, splat(-32.0f));
        MESH_UNROLL
        for (int index = 0; index < 8; index++) {
            const Ints six =
                either(field(head[1], index * 4, 0x0f), field(head[0], 12 + index * 2, 0x30));
            sink[index].scale = fma(to_floats(six), factor, lowest);
            nibbles<ZERO>(rows, offsetof(block_iq4_xs, qs) + index * 16, TABLE, sink, index);
        }
    }
};

}  // namespace
}  // namespace mesh::lanes
