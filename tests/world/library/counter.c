#include "tests/world/library/counter.h"

#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <ucontext.h>

#include "tests/world/library/libc.h"
#include "tests/world/library/machine.h"

bool counter_is_emulated;

#if defined(__x86_64__)

#define RDTSC "\x0f\x31"
#define RDTSCP "\x0f\x01\xf9"
#define FIRST_TICKS (INT64_C(1) << 50)

static uint64_t read_ticks(void) {
    static _Atomic int64_t first_ns;
    struct timespec now;
    KERNEL(clock_gettime, CLOCK_MONOTONIC, &now);
    if (first_ns == 0) first_ns = (int64_t)ns_of(&now);
    int64_t ns = (int64_t)ns_of(&now) - first_ns;
    if (ns > machine->counter_jump_after_ns) ns += machine->counter_jump_ns;
    machine->counter_reads++;
    return (uint64_t)(FIRST_TICKS + machine->counter_ticks_per_ns * ns);
}

static size_t length_if_at(const void *code, const char *instruction) {
    return memcmp(code, instruction, strlen(instruction)) == 0 ? strlen(instruction) : 0;
}

static void emulate(int number, siginfo_t *info, void *context) {
    (void)number;
    (void)info;
    greg_t *registers = ((ucontext_t *)context)->uc_mcontext.gregs;
    const void *code = (const void *)registers[REG_RIP]; // NOLINT(performance-no-int-to-ptr)
    size_t len = length_if_at(code, RDTSC) + length_if_at(code, RDTSCP);
    REQUIRE(len > 0, "a segmentation fault that is no read of the time stamp counter");
    uint64_t ticks = read_ticks();
    registers[REG_RAX] = (greg_t)(ticks & UINT32_MAX);
    registers[REG_RDX] = (greg_t)(ticks >> 32);
    registers[REG_RIP] += (greg_t)len;
}

void counter_attach(const char *program) {
    if (machine == NULL || !machine->has_emulated_counter ||
        strstr(basename(program), "server") == NULL)
        return;
    const struct sigaction action = {.sa_sigaction = emulate, .sa_flags = SA_SIGINFO | SA_NODEFER};
    REQUIRE(REAL(sigaction)(SIGSEGV, &action, NULL) == 0 &&
                KERNEL(prctl, PR_SET_TSC, PR_TSC_SIGSEGV, 0, 0, 0) == 0,
            "the time stamp counter can't be emulated");
    counter_is_emulated = true;
}

EXPORT int pthread_sigmask(int how, const sigset_t *set, sigset_t *out_previous) {
    if (!counter_is_emulated || set == NULL) return REAL(pthread_sigmask)(how, set, out_previous);
    sigset_t others = *set;
    sigdelset(&others, SIGSEGV);
    return REAL(pthread_sigmask)(how, &others, out_previous);
}

#else

void counter_attach(const char *program) {
    (void)program;
}

#endif
