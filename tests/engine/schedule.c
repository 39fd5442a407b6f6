#include "tests/engine/schedule.h"

#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/base/check.h"
#include "server/base/rng.h"

enum {
    TASK_MAX = 64,
    POINT_NS = 100,        /* Virtual time that passes at a point, */
    CLOCK_READING_NS = 50, /* and at each reading of a clock. */
};
#define WALL_BEGAN_NS 1700000000000000000u

struct schedule_task {
    sem_t go;
    const void *waits_for; /* NULL: it may run. */
    uint64_t deadline_ns;
    bool is_there;
};

static struct {
    bool is_on;
    bool is_frozen;
    int64_t frozen_wall_ms;
    struct rng rng;
    struct schedule_task tasks[TASK_MAX];
    struct schedule_task *running;
    uint64_t now_ns;
    uint64_t mean_stretch; /* Points between two decisions, on average. */
    uint64_t left;         /* Until the next one. */
    struct schedule_counts counts;
} schedule;

static _Thread_local struct schedule_task *self;
static _Thread_local bool has_left;

/* -- who runs -- */

static bool may_run(const struct schedule_task *task) {
    return task->is_there && (task->waits_for == NULL || task->deadline_ns <= schedule.now_ns);
}

static void report_deadlock(void) {
    fprintf(stderr, "deadlock: all threads wait, and none of them for a time\n");
    abort();
}

/* All threads wait: moves the time to the first deadline. */
static void jump_to_deadline(void) {
    uint64_t first_ns = UINT64_MAX;
    for (int i = 0; i < TASK_MAX; i++) {
        const struct schedule_task *task = &schedule.tasks[i];
        if (task->is_there && task->deadline_ns < first_ns) first_ns = task->deadline_ns;
    }
    if (first_ns == UINT64_MAX) report_deadlock();
    schedule.now_ns = first_ns;
}

static struct schedule_task *choose(void) {
    struct schedule_task *ready[TASK_MAX];
    uint64_t count = 0;
    while (count == 0) {
        for (int i = 0; i < TASK_MAX; i++) {
            if (may_run(&schedule.tasks[i])) ready[count++] = &schedule.tasks[i];
        }
        if (count == 0) jump_to_deadline();
    }
    uint64_t choice = count == 1 ? 0 : rng_below(&schedule.rng, count);
    schedule.counts.decisions =
        (schedule.counts.decisions ^ (uint64_t)(ready[choice] - schedule.tasks)) * 0x100000001b3u;
    return ready[choice];
}

static void hand_over(struct schedule_task *next) {
    schedule.left = 1 + rng_below(&schedule.rng, 2 * schedule.mean_stretch);
    if (next == self) return;
    schedule.counts.switches++;
    schedule.running = next;
    sem_post(&next->go);
}

static void wait_for_turn(struct schedule_task *task) {
    while (sem_wait(&task->go) != 0) {
    }
}

static void let_others_run(void) {
    struct schedule_task *next = choose();
    hand_over(next);
    if (next != self) wait_for_turn(self);
}

void schedule_point(void) {
    if (!schedule_is_on()) return;
    schedule.now_ns += POINT_NS;
    schedule.counts.points++;
    if (--schedule.left == 0) let_others_run();
}

bool schedule_wait(const void *address, uint64_t deadline_ns) {
    self->waits_for = address;
    self->deadline_ns = deadline_ns;
    let_others_run();
    bool is_woken = self->waits_for == NULL;
    self->waits_for = NULL;
    self->deadline_ns = UINT64_MAX;
    return is_woken;
}

void schedule_wake(const void *address, bool is_all) {
    struct schedule_task *waiting[TASK_MAX];
    uint64_t count = 0;
    for (int i = 0; i < TASK_MAX; i++) {
        struct schedule_task *task = &schedule.tasks[i];
        if (task->is_there && task->waits_for == address) waiting[count++] = task;
    }
    if (count == 0) return;
    if (!is_all) {
        waiting[0] = waiting[rng_below(&schedule.rng, count)];
        count = 1;
    }
    for (uint64_t i = 0; i < count; i++)
        waiting[i]->waits_for = NULL;
}

/* -- threads -- */

struct schedule_task *schedule_add(void) {
    for (int i = 0; i < TASK_MAX; i++) {
        struct schedule_task *task = &schedule.tasks[i];
        if (task->is_there) continue;
        task->is_there = true;
        task->waits_for = NULL;
        task->deadline_ns = UINT64_MAX;
        sem_init(&task->go, 0, 0);
        return task;
    }
    fprintf(stderr, "a schedule has at most %d threads\n", TASK_MAX);
    abort();
}

void schedule_enter(struct schedule_task *task) {
    wait_for_turn(task);
    self = task;
}

void schedule_leave(void) {
    struct schedule_task *task = self;
    schedule_wake(task, true);
    task->is_there = false;
    struct schedule_task *next = choose();
    self = NULL;
    has_left = true;
    hand_over(next);
}

void schedule_begin(uint64_t seed) {
    static const uint64_t stretches[] = {2, 5, 20, 100, 1000};
    rng_seed(&schedule.rng, seed);
    schedule.now_ns = 1000000000;
    schedule.mean_stretch = stretches[rng_below(&schedule.rng, sizeof(stretches) / 8)];
    schedule.left = schedule.mean_stretch;
    schedule.counts = (struct schedule_counts){.decisions = seed};
    self = schedule.running = schedule_add();
    schedule.is_on = true;
}

void schedule_end(void) {
    schedule.is_on = false;
    self->is_there = false;
    self = NULL;
}

bool schedule_is_there(void) {
    return self != NULL;
}

bool schedule_is_on(void) {
    // The thread would run beside the scheduled one, and its unlocks would wake nobody.
    ASSERT(!has_left);
    return self != NULL && !schedule.is_frozen;
}

struct schedule_counts schedule_counts_view(void) {
    return schedule.counts;
}

uint64_t schedule_random(uint64_t bound) {
    return rng_below(&schedule.rng, bound);
}

/* -- time -- */

uint64_t schedule_now_ns(void) {
    return schedule.now_ns;
}

void schedule_sleep_ns(uint64_t ns) {
    schedule_wait(self, schedule.now_ns + ns);
}

void schedule_freeze(int64_t wall_ms) {
    schedule.is_frozen = true;
    schedule.frozen_wall_ms = wall_ms;
}

void schedule_thaw(void) {
    schedule.is_frozen = false;
}

static uint64_t clock_offset_ns(clockid_t clock) {
    return clock == CLOCK_REALTIME ? WALL_BEGAN_NS : 0;
}

static struct timespec timespec_of(uint64_t ns) {
    return (struct timespec){(time_t)(ns / 1000000000), (long)(ns % 1000000000)};
}

void schedule_read_clock(clockid_t clock, struct timespec *out) {
    if (schedule.is_frozen && clock == CLOCK_REALTIME) {
        *out = timespec_of((uint64_t)schedule.frozen_wall_ms * 1000000);
        return;
    }
    schedule.now_ns += CLOCK_READING_NS;
    *out = timespec_of(schedule.now_ns + clock_offset_ns(clock));
}

uint64_t schedule_deadline_ns(clockid_t clock, const struct timespec *moment) {
    uint64_t ns = (uint64_t)moment->tv_sec * 1000000000 + (uint64_t)moment->tv_nsec;
    uint64_t offset_ns = clock_offset_ns(clock);
    return ns < offset_ns ? 0 : ns - offset_ns;
}
