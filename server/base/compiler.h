/* Attributes and small macros that every module spells the same way. */
#pragma once

#define MUST_USE __attribute__((warn_unused_result))
#define PRINTF_LIKE(format_index, first_arg)                                                       \
    __attribute__((format(printf, format_index, first_arg)))
#define LIKELY(x) __builtin_expect(!!(x), 1)
#define UNLIKELY(x) __builtin_expect(!!(x), 0)
#define CACHE_LINE 64
#define CACHE_ALIGNED __attribute__((aligned(CACHE_LINE)))
#define ARRAY_COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define NORETURN __attribute__((noreturn))
#define UNUSED __attribute__((unused))
#define COLD __attribute__((cold, noinline)) /* Keeps rare work out of its caller's hot path. */
#define NOINLINE __attribute__((noinline))
/* Inlines all calls in the function that are not COLD or NOINLINE; in a release also across modules. */
#define FLATTEN __attribute__((flatten))
#define ALWAYS_INLINE inline __attribute__((always_inline))

/* Starts to load a cache line. GCC drops the calls of a function that only prefetches, since it sees no
 * effect. The empty assembly counts as one. */
#define PREFETCH(address)                                                                          \
    do {                                                                                           \
        __builtin_prefetch(address);                                                               \
        __asm__ volatile("");                                                                      \
    } while (0)

/* Prefetches a cache line and takes it away from other cores. For x86-64 the compiler's built-in
 * only reads the line, unless the build names a particular processor. */
#ifdef __x86_64__
#define PREFETCH_FOR_WRITE(address) __asm__ volatile("prefetchw (%0)" : : "r"(address))
#else
#define PREFETCH_FOR_WRITE(address)                                                                \
    do {                                                                                           \
        __builtin_prefetch(address, 1);                                                            \
        __asm__ volatile("");                                                                      \
    } while (0)
#endif
