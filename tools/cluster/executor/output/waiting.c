#include "tools/cluster/executor/output/waiting.h"

#include <string.h>
#include <time.h>

#include "server/base/clock.h"
#include "server/base/minmax.h"
#include "tools/client/interrupt.h"
#include "tools/cluster/executor/output/event.h"

#define POLL_US 250000u
#define CHECK_FLAG_US 20000u

uint64_t waiting_limit_ms(int64_t seconds) {
    return seconds > 0 ? (uint64_t)seconds * 1000 : WAITING_UNLIMITED;
}

struct waiting waiting_begin(int64_t seconds) {
    return waiting_poll(waiting_limit_ms(seconds), POLL_US);
}

struct waiting waiting_poll(uint64_t limit_ms, uint64_t poll_us) {
    return (struct waiting){
        .began_ms = clock_monotonic_ms(), .limit_ms = limit_ms, .poll_us = poll_us};
}

void waiting_deinit(struct waiting *waiting) {
    buffer_deinit(&waiting->why);
    buffer_deinit(&waiting->told);
}

uint64_t waiting_elapsed_ms(const struct waiting *waiting) {
    return clock_monotonic_ms() - waiting->began_ms;
}

bool waiting_is_over(const struct waiting *waiting) {
    return waiting_elapsed_ms(waiting) >= waiting->limit_ms ||
           (!waiting->ignores_interrupt && interrupt_is_requested());
}

bool waiting_next(const struct waiting *waiting) {
    if (waiting_is_over(waiting)) return false;
    waiting_sleep_us(waiting->poll_us);
    return true;
}

bool waiting_pause(struct waiting *waiting, struct executor *executor) {
    executor_tell_waiting(executor, buffer_view(&waiting->why), &waiting->told);
    if (!waiting_next(waiting)) return false;
    buffer_clear(&waiting->why);
    return true;
}

void executor_tell_waiting(struct executor *executor, struct bytes why, struct buffer *told) {
    if (why.len == 0 || (told->len > 0 && memmem(told->data, told->len, why.data, why.len) != NULL))
        return;
    buffer_append_bytes(told, why);
    struct json *json = executor_event(executor, "waiting");
    if (json != NULL) {
        json_text(json, "reason", why);
        executor_event_end(executor);
    }
    report_info(&executor->report, ">>> Waiting: %.*s\n", BYTES_PRINTED(why));
    executor_flush(executor);
}

void waiting_sleep_us(uint64_t us) {
    const struct timespec pause = {.tv_sec = (time_t)(us / 1000000),
                                   .tv_nsec = (long)(us % 1000000) * 1000};
    nanosleep(&pause, NULL);
}

void waiting_sleep_unless(uint64_t us, const atomic_bool *is_ending) {
    while (us > 0 && !atomic_load(is_ending)) {
        uint64_t part_us = min_u64(us, CHECK_FLAG_US);
        waiting_sleep_us(part_us);
        us -= part_us;
    }
}
