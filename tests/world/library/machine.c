#include "tests/world/library/machine.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "tests/world/library/clock.h"
#include "tests/world/library/system_files.h"
#include "tests/world/library/world.h"

#define MEMORY_CHECK_NS (200 * MICROSECOND)
#define HANG_POLL_NS (2 * MILLISECOND)
#define HANG_MAX_NS (300 * SECOND)

enum { DEFAULT_CPU_COUNT = 2, BLOCK_NS = 2, INSTRUCTION_NS = 10, BLOCKS_MAX = 4000 };
/* A thread that runs so many basic blocks for each read of the clock is working, not spinning. */
enum { BLOCKS_PER_WORKING_READ = 32 };

struct machine *machine;

void machine_attach(const char *path) {
    long fd = KERNEL(openat, AT_FDCWD, path, O_RDWR | O_CLOEXEC);
    void *mapped = mmap(NULL, sizeof(*machine), PROT_READ | PROT_WRITE, MAP_SHARED, (int)fd, 0);
    REQUIRE(mapped != MAP_FAILED, "the file that DUNLIN_WORLD_MACHINE names can't be mapped");
    KERNEL(close, fd);
    machine = mapped;
}

void machine_await_permission(int64_t ticket, const _Atomic int64_t *allowed) {
    for (uint64_t ns = 0; ticket > *allowed && ns < HANG_MAX_NS; ns += HANG_POLL_NS)
        clock_pause(HANG_POLL_NS);
}

/* -- computation -- */

static void enforce_quota(uint64_t cpu_ns) {
    const uint64_t period_ns = CPU_PERIOD_US * MICROSECOND;
    int64_t period = (int64_t)(world->now_ns / period_ns);
    if (machine->cpu_period != period) machine->cpu_period_used_ns = 0;
    machine->cpu_period = period;
    machine->cpu_period_used_ns += (int64_t)cpu_ns;
    if (machine->cpu_period_used_ns < machine->cpu_quota_us * (int64_t)MICROSECOND) return;
    current_task->process->throttled_until_ns = (uint64_t)(period + 1) * period_ns;
    world->scheduler.points_left = 0;
}

static void enforce_memory_limit(uint64_t cost_ns) {
    static uint64_t unchecked_ns;
    unchecked_ns += cost_ns;
    if (unchecked_ns < MEMORY_CHECK_NS) return;
    unchecked_ns = 0;
    if (system_files_anonymous_bytes() <= (uint64_t)machine->memory_limit_bytes) return;
    machine->oom_kills++;
    KERNEL(kill, getpid(), SIGKILL);
}

uint64_t machine_charge(uint64_t cost_ns) {
    uint64_t cpu_ns = cost_ns * larger(1, (uint64_t)machine->cpu_slowdown);
    current_task->owed_ns += cpu_ns - cost_ns;
    if (machine->stall_interval_ns > 0 &&
        world_draw((uint64_t)machine->stall_interval_ns) < cost_ns)
        current_task->owed_ns += world_draw((uint64_t)machine->longest_stall_ns);
    if (machine->cpu_quota_us > 0) enforce_quota(cpu_ns);
    if (machine->memory_limit_bytes > 0) enforce_memory_limit(cost_ns);
    return cpu_ns;
}

/* See meter.c. */
EXPORT int32_t world_compute(void);
EXPORT int32_t world_compute(void) {
    static int32_t granted;
    if (!is_simulated()) return BLOCKS_MAX;
    int32_t used = granted;
    granted = 1 + (int32_t)world_draw(BLOCKS_MAX);
    current_task->clock_reads -=
        (uint32_t)smaller(current_task->clock_reads, (uint64_t)used / BLOCKS_PER_WORKING_READ);
    scheduler_point((uint64_t)used * BLOCK_NS);
    return granted;
}

EXPORT void world_interpret(int instructions);
EXPORT void world_interpret(int instructions) {
    if (!is_simulated()) return;
    current_task->clock_reads = 0;
    scheduler_point((uint64_t)instructions * INSTRUCTION_NS);
}

/* -- processors and priorities. The real ones belong to the simulation as a whole. -- */

static int cpu_count(void) {
    return machine != NULL && machine->cpu_count > 0 ? (int)machine->cpu_count : DEFAULT_CPU_COUNT;
}

EXPORT int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *out) {
    if (!is_simulated()) return REAL(sched_getaffinity)(pid, size, out);
    CPU_ZERO_S(size, out);
    for (int cpu = 0; cpu < cpu_count(); cpu++)
        CPU_SET_S(cpu, size, out);
    return 0;
}

EXPORT int sched_setaffinity(pid_t pid, size_t size, const cpu_set_t *cpus) {
    return is_simulated() ? 0 : REAL(sched_setaffinity)(pid, size, cpus);
}

EXPORT int sched_getcpu(void) {
    if (!is_simulated()) return REAL(sched_getcpu)();
    return (int)(current_task - world->scheduler.tasks) % cpu_count();
}

EXPORT int setpriority(__priority_which_t which, id_t who, int nice) {
    if (!is_simulated()) return REAL(setpriority)(which, who, nice);
    current_task->nice = nice;
    return 0;
}

EXPORT int getpriority(__priority_which_t which, id_t who) {
    return is_simulated() ? current_task->nice : REAL(getpriority)(which, who);
}
