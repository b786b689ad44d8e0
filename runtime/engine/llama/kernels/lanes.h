// The widest vectors of this x86 variant, with one matrix row in each 32-bit lane.
#pragma once

#include "kernels.h"

#include <cstring>

namespace mesh::lanes {
namespace {

#if defined(__AVX512BW__) && defined(__AVX512DQ__)
#define MESH_AVX512
#define MESH_OP(name) _mm512_##name
#define MESH_BITWISE(name) _mm512_##name##_si512
using Ints = __m512i;
using Floats = __m512;
#else
#define MESH_OP(name) _mm256_##name
#define MESH_BITWISE(name) _mm256_##name##_si256
using Ints = __m256i;
using Floats = __m256;
#endif

constexpr int LANES = sizeof(Ints) / 4;

MESH_INLINE Ints splat(int32_t x) { return MESH_OP(set1_epi32)(x); }
MESH_INLINE Floats splat(float x) { return MESH_OP(set1_ps)(x); }
MESH_INLINE Floats to_floats(Ints x) { return MESH_OP(cvtepi32_ps)(x); }
MESH_INLINE Floats mul(Floats a, Floats b) { return MESH_OP(mul_ps)(a, b); }
MESH_INLINE Floats fma(Floats a, Floats b, Floats c) { return MESH_OP(fmadd_ps)(a, b, c); }
MESH_INLINE Ints either(Ints a, Ints b) { return MESH_BITWISE(or)(a, b); }

MESH_INLINE Ints splat_four_bytes(const void * from) {
    int32_t four;
    std::memcpy(&four, from, sizeof four);
    return splat(four);
}

// Shifts each lane to the right, or to the left if `shift` is negative, and applies a mask.
MESH_INLINE Ints field(Ints x, int shift, int32_t mask) {
    x = shift > 0 ? MESH_OP(srli_epi32)(x, shift) : shift < 0 ? MESH_OP(slli_epi32)(x, -shift) : x;
    return MESH_BITWISE(and)(x, splat(mask));
}

// The same with one mask for each byte.
MESH_INLINE Ints bits(Ints x, int shift, int8_t mask) { return field(x, shift, mask * 0x01010101); }

// One signed byte of each lane.
MESH_INLINE Floats byte_of(Ints x, int byte) {
    return to_floats(MESH_OP(srai_epi32)(byte == 3 ? x : field(x, byte * 8 - 24, -1), 24));
}

MESH_INLINE __m128i load_16(const void * from) {
    return _mm_loadu_si128(static_cast<const __m128i *>(from));
}

#if defined(MESH_AVX512)

MESH_INLINE Ints repeat(__m128i x) { return _mm512_broadcast_i32x4(x); }
MESH_INLINE Floats as_floats(Ints x) { return _mm512_castsi512_ps(x); }
MESH_INLINE Ints as_ints(Floats x) { return _mm512_castps_si512(x); }

// The 16-bit float in the lower half of each lane.
MESH_INLINE Floats halves(Ints x) { return _mm512_cvtph_ps(_mm512_cvtepi32_epi16(x)); }

#else

MESH_INLINE Ints repeat(__m128i x) { return _mm256_broadcastsi128_si256(x); }
MESH_INLINE Floats as_floats(Ints x) { return _mm256_castsi256_ps(x); }
MESH_INLINE Ints as_ints(Floats x) { return _mm256_castps_si256(x); }

MESH_INLINE Floats halves(Ints x) {
    x = field(x, 0, 0xffff);
    return _mm256_cvtph_ps(
        _mm_packus_epi32(_mm256_castsi256_si128(x), _mm256_extracti128_si256(x, 1)));
}

#endif

// Stops GCC from loading a value again for each use, or from reordering sums until they spill.
MESH_INLINE void keep_in_register([[maybe_unused]] Ints & x) {
#if defined(__GNUC__)
    __asm__("" : "+v"(x));
#endif
}

// Adds the products of four unsigned and four signed bytes to each lane. With VNNI a lane is one
// 32-bit sum. Otherwise it is two 16-bit sums, which may wrap around on the way.
#if defined(MESH_EMULATE_VNNI)
constexpr bool HAS_VNNI = true;

// For checks on processors without the instruction.
MESH_INLINE Ints dot(Ints sum, Ints a, Ints b) {
    uint8_t left[LANES * 4];
    int8_t right[LANES * 4];
    int32_t sums[LANES];
    std::memcpy(left, &a, sizeof a), std::memcpy(right, &b, sizeof b);
    std::memcpy(sums, &sum, sizeof sum);
    for (int at = 0; at < LANES * 4; at++) {
        sums[at / 4] += left[at] * right[at];
    }
    std::memcpy(&sum, sums, sizeof sum);
    return sum;
}
#elif defined(MESH_AVX512) && defined(__AVX512VNNI__)
constexpr bool HAS_VNNI = true;
MESH_INLINE Ints dot(Ints sum, Ints a, Ints b) { return _mm512_dpbusd_epi32(sum, a, b); }
#elif !defined(MESH_AVX512) && defined(__AVXVNNI__)
constexpr bool HAS_VNNI = true;
MESH_INLINE Ints dot(Ints sum, Ints a, Ints b) { return _mm256_dpbusd_avx_epi32(sum, a, b); }
#else
constexpr bool HAS_VNNI = false;

MESH_INLINE Ints dot(Ints sum, Ints a, Ints b) {
    return MESH_OP(add_epi16)(MESH_OP(maddubs_epi16)(a, b), sum);
}
#endif

// Reads the same bytes of `LANES` rows, and transposes them so that each row has one lane.
struct Rows {
    const char * first;
    size_t stride;

    MESH_INLINE const char * at(int row, size_t offset) const {
        return first + row * stride + offset;
    }

    MESH_INLINE void read(size_t offset, Ints (&to)[4]) const {
        Ints x[4];
        MESH_UNROLL
        for (int i = 0; i < 4; i++) {
            const __m128i low = load_16(at(i, offset)), high = load_16(at(i + 4, offset));
#if defined(MESH_AVX512)
            x[i] = _mm512_inserti32x4(_mm512_castsi128_si512(low), high, 1);
            x[i] = _mm512_inserti32x4(x[i], load_16(at(i + 8, offset)), 2);
            x[i] = _mm512_inserti32x4(x[i], load_16(at(i + 12, offset)), 3);
#else
            x[i] = _mm256_inserti128_si256(_mm256_castsi128_si256(low), high, 1);
#endif
        }
        transpose(x, to);
    }

    // Calls `take(i, vector)` for the eight vectors of 32 bytes, as soon as each is ready.
    template <typename Take> MESH_INLINE void each(size_t offset, Take && take) const {
#if defined(MESH_AVX512)
        Ints sides[2][4];
        MESH_UNROLL
        for (int i = 0; i < 4; i++) {
            const auto load = [&](int row) {
                return _mm256_loadu_si256(reinterpret_cast<const __m256i *>(at(i + row, offset)));
            };
            const Ints a = _mm512_inserti64x4(_mm512_castsi256_si512(load(0)), load(4), 1);
            const Ints b = _mm512_inserti64x4(_mm512_castsi256_si512(load(8)), load(12), 1);
            sides[0][i] = _mm512_shuffle_i32x4(a, b, 0x88);
            sides[1][i] = _mm512_shuffle_i32x4(a, b, 0xdd);
        }
#endif
        MESH_UNROLL
        for (int side = 0; side < 2; side++) {
            Ints x[4];
#if defined(MESH_AVX512)
            transpose(sides[side], x);
#else
            read(offset + side * 16, x);
#endif
            MESH_UNROLL
            for (int i = 0; i < 4; i++) {
                take(side * 4 + i, x[i]);
            }
        }
    }

    MESH_INLINE void read(size_t offset, Ints (&to)[8]) const {
        each(offset, [&](int i, Ints x) MESH_LAMBDA { to[i] = x; });
    }

    static MESH_INLINE void transpose(const Ints (&x)[4], Ints * to) {
        const Ints a = MESH_OP(unpacklo_epi32)(x[0], x[1]), b = MESH_OP(unpacklo_epi32)(x[2], x[3]);
        const Ints c = MESH_OP(unpackhi_epi32)(x[0], x[1]), d = MESH_OP(unpackhi_epi32)(x[2], x[3]);
        to[0] = MESH_OP(unpacklo_epi64)(a, b);
        to[1] = MESH_OP(unpackhi_epi64)(a, b);
        to[2] = MESH_OP(unpacklo_epi64)(c, d);
        to[3] = MESH_OP(unpackhi_epi64)(c, d);
    }
};

}  // namespace
}  // namespace mesh::lanes
