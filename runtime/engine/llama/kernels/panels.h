// Unpacks the K-quants of ggml into the one layout that matmul.cpp multiplies.
#pragma once

#include "repack.h"
#include "simd.h"

namespace mesh {
namespace {

using Ints = __m256i;

// 256 weights of 16 rows. The last index is the half, whose eight rows each have one lane.
struct Panel {
    // Four neighbouring weights, as unsigned bytes.
    Ints weights[QK_K / 4][2];
    // The scale of each group of weights, in both halves of the lane.
    Ints scales[16][2];
    // The minimums of two groups of 32.
    Ints minimums[4][2];
    // The factors of the scales and of the minimums.
    __m256 scale[2], minimum[2];
};

// The row of each lane. It is the order in which ggml's interleaved rows are cheapest to unpack.
constexpr int LANES[8] = { 0, 1, 4, 5, 2, 3, 6, 7 };

// Converts between the order of rows and that of lanes, in both directions.
MESH_INLINE __m256 swap_lanes(__m256 x) {
    return _mm256_castpd_ps(_mm256_permute4x64_pd(_mm256_castps_pd(x), 0xd8));
}

// One block of each of eight rows.
struct Rows {
    const char * first;
    size_t stride;

    MESH_INLINE __m128i load(int lane, size_t offset) const {
        return _mm_loadu_si128(
            reinterpret_cast<const __m128i *>(first + LANES[lane] * stride + offset));
    }

    // Sixteen bytes of each row, as four vectors.
    MESH_INLINE void transpose(size_t offset, Ints (&to)[4]) const {
        Ints x[4];
        MESH_UNROLL
        for (int i = 0; i < 4; i++) {
            x[i] = _mm256_inserti128_si256(_mm256_castsi128_si256(load(i, offset)),
                                           load(i + 4, offset), 1);
        }
        const Ints a = _mm256_unpacklo_epi32(x[0], x[1]), b = _mm256_unpacklo_epi32(x[2], x[3]);
        const Ints c = _mm256_unpackhi_epi32(x[0], x[1]), d = _mm256_unpackhi_epi32(x[2], x[3]);
        to[0] = _mm256_unpacklo_epi64(a, b);
        to[1] = _mm256_unpackhi_epi64(a, b);
        to[2] = _mm256_unpacklo_epi64(c, d);
        to[3] = _mm256_unpackhi_epi64(c, d);
    }
};

// Shifts each byte to the right, or to the left if `shift` is negative, and keeps the bits of
// `mask`.
MESH_INLINE Ints bits(Ints x, int shift, char mask) {
    x = shift > 0 ? _mm256_srli_epi32(x, shift) : shift < 0 ? _mm256_slli_epi32(x, -shift) : x;
    return _mm256_and_si256(x, _mm256_set1_epi8(mask));
}

// The bytes `low` and `high` of each lane, as two 16-bit numbers.
MESH_INLINE Ints pair(Ints x, int low, int high) {
    const Ints lanes =
        _mm256_setr_epi32(0, 0x40004, 0x80008, 0xc000c, 0, 0x40004, 0x80008, 0xc000c);
    const Ints bytes = _mm256_set1_epi32(static_cast<int>(0x80008000u | high << 16 | low));
    return _mm256_shuffle_epi8(x, _mm256_add_epi32(lanes, bytes));
}

// The 16-bit float in the upper half of each lane.
MESH_INLINE __m256 upper_floats(Ints x) {
    x = _mm256_srli_epi32(x, 16);
    return _mm256_cvtph_ps(
        _mm_packus_epi32(_mm256_castsi256_si128(x), _mm256_extracti128_si256(x, 1)));
}

// Eight scales and eight minimums of six bits, from twelve bytes.
struct SixBits {
    Ints scales[2], minimums[2];

    MESH_INLINE SixBits(Ints a, Ints b, Ints c) :
        scales{ bits(a, 0, 0x3f), _mm256_or_si256(bits(c, 0, 0x0f), bits(a, 2, 0x30)) },
        minimums{ bits(b, 0, 0x3f), _mm256_or_si256(bits(c, 4, 0x0f), bits(b, 2, 0x30)) } {}
};

// Fetches one of `parts` shares of some memory. The next weights are fetched a little at a time:
// in bursts, the processor would wait for them.
MESH_INLINE void fetch(const char * memory, int bytes, int64_t part, int parts) {
    const int share = bytes / parts;
    MESH_UNROLL
    for (int at = 0; at < share; at += CACHE_LINE) {
        simd::prefetch(memory + part * share + at);
    }
}

// Each format has the bytes of a row's block, the distance to its next block, and the size of a
// group of weights with one scale. The products of a group are summed in 16 bits, so a group is
// shorter if its weights are larger. `unpack` fetches half as many bytes as it reads.

// Q4_K, and Q5_K, which has a fifth bit for each weight.
template <bool HAS_FIFTH> struct Plain {
    static constexpr int BYTES = HAS_FIFTH ? sizeof(block_q5_K) : sizeof(block_q4_K);
    static constexpr int STEP = BYTES, GROUP = HAS_FIFTH ? 16 : 32;
    static constexpr bool HAS_MINIMUMS = true;

    static MESH_INLINE void unpack(Rows rows, Panel & panel, int half, const char * ahead) {
        Ints x[4], fifth[4];
        rows.transpose(0, x);
        panel.scale[half] = upper_floats(_mm256_slli_epi32(x[0], 16));
        panel.minimum[half] = upper_floats(x[0]);
        const SixBits six(x[1], x[2], x[3]);
        MESH_UNROLL
        for (int group = 0; group < QK_K / GROUP; group++) {
            const int at = group * GROUP / 32;
            panel.scales[group][half] = pair(six.scales[at / 4], at % 4, at % 4);
        }
        MESH_UNROLL
        for (int at = 0; at < 8; at += 2) {
            panel.minimums[at / 2][half] = pair(six.minimums[at / 4], at % 4, at % 4 + 1);
        }
        for (int side = 0; side < 2; side++) {
            if constexpr (HAS_FIFTH) {
                rows.transpose(offsetof(block_q5_K, qh) + side * 16, fifth);
            }
            MESH_UNROLL
            for (int part = 0; part < 4; part++) {
                fetch(ahead, 4 * BYTES, side * 4 + part, 8);
                rows.transpose(BYTES - QK_K / 2 + part * 32 + side * 16, x);
                MESH_UNROLL
                for (int i = 0; i < 8; i++) {
                    const int run = part * 2 + i % 2;
                    Ints weights = bits(x[i / 2], i % 2 * 4, 0x0f);
                    if constexpr (HAS_FIFTH) {
                        weights = _mm256_or_si256(weights, bits(fifth[i / 2], run - 4, 0x10));
                    }
                    panel.weights[run * 8 + side * 4 + i / 2][half] = weights;
                }
            }
        }
    }
};

// Q4_K as ggml repacks it for AVX2: eight rows take turns with eight bytes each.
struct Interleaved {
    static constexpr int BYTES = sizeof(block_q4_K), STEP = sizeof(block_q4_Kx8), GROUP = 32;
    static constexpr bool HAS_MINIMUMS = true;

    static MESH_INLINE void unpack(Rows rows, Panel & panel, int half, const char * ahead) {
        const char * block = rows.first;
        panel.scale[half] = swap_lanes(simd::load_halves(block + offsetof(block_q4_Kx8, d)));
        panel.minimum[half] = swap_lanes(simd::load_halves(block + offsetof(block_q4_Kx8, dmin)));
        // Here twelve bytes hold one group of all rows.
        Ints x[4];
        Rows{ block + offsetof(block_q4_Kx8, scales), 12 }.transpose(0, x);
        const SixBits six(x[0], x[1], x[2]);
        const Ints lanes =
            _mm256_setr_epi32(0, 0x10001, 0x40004, 0x50005, 0x20002, 0x30003, 0x60006, 0x70007);
        const auto pick = [&](const Ints(&of)[2], int two, int low, int high) {
            const Ints four =
                two < 2 ? _mm256_unpacklo_epi32(of[0], of[1]) : _mm256_unpackhi_epi32(of[0], of[1]);
            const Ints both = two % 2 ? _mm256_permute4x64_epi64(four, 0xee)
                                      : _mm256_permute4x64_epi64(four, 0x44);
            const Ints bytes =
                _mm256_set1_epi32(static_cast<int>(0x80008000u | high << 19 | low << 3));
            return _mm256_shuffle_epi8(both, _mm256_add_epi32(lanes, bytes));
        };
        MESH_UNROLL
        for (int two = 0; two < 4; two++) {
            panel.scales[two * 2][half] = pick(six.scales, two, 0, 0);
            panel.scales[two * 2 + 1][half] = pick(six.scales, two, 1, 1);
            panel.minimums[two][half] = pick(six.minimums, two, 0, 1);
        }
        MESH_UNROLL
        for (int at = 0; at < 16; at++) {
            const float * from =
                reinterpret_cast<const float *>(block + offsetof(block_q4_Kx8, qs)) + at * 16;
            if (at % 2 == 0 || at == 15) {
                fetch(ahead, 4 * BYTES, (at + 1) / 2, 9);
            }
            const __m256 a = simd::load(from), b = simd::load(from + 8);
            x[0] = _mm256_castps_si256(_mm256_shuffle_ps(a, b, 0x88));
            x[1] = _mm256_castps_si256(_mm256_shuffle_ps(a, b, 0xdd));
            MESH_UNROLL
            for (int i = 0; i < 4; i++) {
                panel.weights[at / 4 * 16 + i % 2 * 8 + at % 4 * 2 + i / 2][half] =
                    bits(x[i / 2], i % 2 * 4, 0x0f);
            }
        }
    }
};

// Q6_K, whose weights are 32 too large. That is taken off each group's sum before it is scaled.
struct Q6K {
    static constexpr int BYTES = sizeof(block_q6_K), STEP = BYTES, GROUP = 16;
    static constexpr bool HAS_MINIMUMS = false;

    static MESH_INLINE void unpack(Rows rows, Panel & panel, int half, const char * ahead) {
        Ints x[4], upper[4];
        rows.transpose(BYTES - 16, x);
        panel.scale[half] = upper_floats(x[3]);
        rows.transpose(offsetof(block_q6_K, scales), x);
        MESH_UNROLL
        for (int group = 0; group < 16; group++) {
            const Ints scale = pair(x[group / 4], group % 4, group % 4);
            panel.scales[group][half] = _mm256_srai_epi16(_mm256_slli_epi16(scale, 8), 8);
        }
        for (int at = 0; at < 4; at++) {
            const int part = at / 2, side = at % 2;
            rows.transpose(offsetof(block_q6_K, qh) + at * 16, upper);
            MESH_UNROLL
            for (int second = 0; second < 2; second++) {
                fetch(ahead, 4 * BYTES, at * 2 + second, 8);
                rows.transpose(part * 64 + second * 32 + side * 16, x);
                MESH_UNROLL
                for (int i = 0; i < 8; i++) {
                    const int run = i % 2 * 2 + second;
                    panel.weights[part * 32 + run * 8 + side * 4 + i / 2][half] = _mm256_or_si256(
                        bits(x[i / 2], i % 2 * 4, 0x0f), bits(upper[i / 2], run * 2 - 4, 0x30));
                }
            }
        }
    }
};

}  // namespace
}  // namespace mesh
