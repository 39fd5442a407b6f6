/* Ends a program with a message, before main, if it was built for a newer x86-64 processor. */
#include <unistd.h>

#if defined(__x86_64__) && defined(__SSSE3__)

/* The macros tell what the rest of the program may use. This function uses none of it. */
__attribute__((constructor(101), target("arch=x86-64"))) static void check_processor(void) {
    static const char message[] =
        "This processor lacks instructions that this build of Dunlin needs (by default those of "
        "x86-64-v2). In a virtual machine, choose the processor type 'host'. Otherwise build with "
        "'meson setup -Dmarch=x86-64'.\n";
    __builtin_cpu_init();
    int is_too_old = !__builtin_cpu_supports("ssse3");
#ifdef __SSE4_2__
    is_too_old |= !__builtin_cpu_supports("sse4.2");
#endif
#ifdef __POPCNT__
    is_too_old |= !__builtin_cpu_supports("popcnt");
#endif
#ifdef __AVX__
    is_too_old |= !__builtin_cpu_supports("avx");
#endif
#ifdef __AVX2__
    is_too_old |= !__builtin_cpu_supports("avx2");
#endif
#ifdef __BMI2__
    is_too_old |= !__builtin_cpu_supports("bmi2");
#endif
#ifdef __AVX512F__
    is_too_old |= !__builtin_cpu_supports("avx512f");
#endif
    if (!is_too_old) return;
    (void)!write(STDERR_FILENO, message,
                 sizeof(message) - 1); // There is no other place to report to.
    _exit(1);
}

#endif
