/* What Debian 12's mingw-w64 lacks or gets wrong, and llama.cpp uses. */
#include <immintrin.h>
#include <windows.h>

#ifndef THREAD_POWER_THROTTLING_CURRENT_VERSION
#define THREAD_POWER_THROTTLING_CURRENT_VERSION 1
#define THREAD_POWER_THROTTLING_EXECUTION_SPEED 1
typedef struct {
  ULONG Version, ControlMask, StateMask;
} THREAD_POWER_THROTTLING_STATE;
#endif

/* GCC 12 gives these instructions a number of 32 bits there, which they do not take. */
#undef _tile_loadd_internal
#undef _tile_stream_loadd_internal
#undef _tile_stored_internal
#define _tile_loadd_internal(to, base, stride)                   \
  __asm__ volatile("tileloadd\t(%0,%1,1), %%tmm" #to ::"r"(base), \
                   "r"((long long)(stride)))
#define _tile_stream_loadd_internal(to, base, stride)              \
  __asm__ volatile("tileloaddt1\t(%0,%1,1), %%tmm" #to ::"r"(base), \
                   "r"((long long)(stride)))
#define _tile_stored_internal(from, base, stride)                    \
  __asm__ volatile("tilestored\t%%tmm" #from ", (%0,%1,1)" ::"r"(base), \
                   "r"((long long)(stride))                          \
                   : "memory")

/* ggml's threads wait for each other in a loop. On a busy computer the thread that they wait for
 * may have no core, so they offer theirs about every 65,000 cycles. */
#undef _mm_pause
#define _mm_pause() (__rdtsc() & 0xfc00 ? __builtin_ia32_pause() : (void)SwitchToThread())
