// Rounds the inputs of a matrix product to eight bits, in the same blocks as ggml does.
#pragma once

#include "formats.h"
#include "simd.h"

namespace mesh::lanes {
namespace {

// One block of an input, for weights of this format.
template <typename Format> struct Input {
    static constexpr int RUNS = Format::BLOCK / 32, GROUPS = Format::BLOCK / Format::GROUP;
    // Without VNNI, products with eight-bit weights would overflow their 16-bit sums. So each
    // number is split into two signed digits of base 16.
    static constexpr int DIGITS = Format::ZERO == 128 && !HAS_VNNI ? 2 : 1;

    int8_t numbers[DIGITS][Format::BLOCK];
    // The initial value of each group's sum, which cancels the weights' `ZERO`.
    int32_t starts[DIGITS][Format::ZERO ? GROUPS : 1];
    // The sum of each run, for the weights' minimums.
    int16_t sums[Format::HAS_MINIMUMS ? RUNS : 2];
    float scale;

    void quantise(const float * from) {
        __m256 sizes = simd::splat(0);
        for (int at = 0; at < Format::BLOCK; at += 8) {
            sizes = simd::max(sizes, _mm256_andnot_ps(simd::splat(-0.0f), simd::load(from + at)));
        }
        sizes = simd::max(sizes, _mm256_permute2f128_ps(sizes, sizes, 1));
        sizes = simd::max(sizes, _mm256_permute_ps(sizes, 0x4e));
        const float largest = _mm256_cvtss_f32(simd::max(sizes, _mm256_permute_ps(sizes, 0xb1)));
        // The inverse of a smaller number could overflow.
        const __m256 factor = simd::splat(largest > 1e-30f ? 127 / largest : 0);
        scale = largest / 127;
        for (int run = 0; run < RUNS; run++, from += 32) {
            __m256i x[4];
            MESH_UNROLL
            for (int i = 0; i < 4; i++) {
                x[i] = _mm256_cvtps_epi32(simd::mul(simd::load(from + i * 8), factor));
            }
            __m256i bytes =
                _mm256_packs_epi16(_mm256_packs_epi32(x[0], x[1]), _mm256_packs_epi32(x[2], x[3]));
            bytes = _mm256_permutevar8x32_epi32(bytes, _mm256_setr_epi32(0, 4, 1, 5, 2, 6, 3, 7));
            if constexpr (DIGITS == 2) {
                // The upper digit is (x + 8) >> 4, and the lower one is the rest: both within ±8.
                const __m256i eight = _mm256_set1_epi8(8), mask = _mm256_set1_epi8(15);
                const __m256i low = _mm256_and_si256(_mm256_add_epi8(bytes, eight), mask);
                const __m256i biased = _mm256_xor_si256(bytes, _mm256_set1_epi8(-128));
                const __m256i half = _mm256_avg_epu8(biased, _mm256_set1_epi8(7));
                const __m256i high =
                    _mm256_and_si256(_mm256_srli_epi16(half, 3), _mm256_set1_epi8(31));
                store(1, run, _mm256_sub_epi8(high, eight));
                bytes = _mm256_sub_epi8(low, eight);
            }
            store(0, run, bytes);
        }
    }

  private:
    MESH_INLINE void store(int digit, int run, __m256i bytes) {
        _mm256_storeu_si256(reinterpret_cast<__m256i *>(numbers[digit] + run * 32), bytes);
        // Afterwards each half begins with the two 16-bit sums that a lane has for its 16 numbers.
        __m256i pairs = _mm256_maddubs_epi16(_mm256_set1_epi8(1), bytes);
        pairs = _mm256_add_epi16(pairs, _mm256_shuffle_epi32(pairs, 0x4e));
        pairs = _mm256_add_epi16(pairs, _mm256_shuffle_epi32(pairs, 0xb1));
        if constexpr (Format::GROUP == 32 || Format::HAS_MINIMUMS) {
            pairs = _mm256_add_epi16(pairs, _mm256_permute2x128_si256(pairs, pairs, 1));
        }
        if constexpr (Format::HAS_MINIMUMS) {
            const __m256i sum = _mm256_madd_epi16(pairs, _mm256_set1_epi16(1));
            sums[run] = int16_t(_mm256_extract_epi32(sum, 0));
        }
        if constexpr (Format::ZERO != 0) {
            const __m256i zero = _mm256_set1_epi16(-Format::ZERO);
            pairs = HAS_VNNI ? _mm256_madd_epi16(pairs, zero) : _mm256_mullo_epi16(pairs, zero);
            int32_t * to = starts[digit] + run * GROUPS / RUNS;
            to[0] = _mm256_extract_epi32(pairs, 0);
            if constexpr (Format::GROUP == 16) {
                to[1] = _mm256_extract_epi32(pairs, 4);
            }
        }
    }
};

}  // namespace
}  // namespace mesh::lanes
