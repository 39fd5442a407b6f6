#include "server/dispatch/execution/running.h"

#include "server/base/clock.h"

static _Thread_local const struct command_context *running;

const struct command_context *running_command(void) {
    return running;
}

uint64_t running_time_us(void) {
    bool is_in_unit = running != NULL && running->in_transaction;
    return is_in_unit ? (uint64_t)context_time_us(running) : clock_wall_us();
}

const struct command_context *running_exchange(const struct command_context *context) {
    const struct command_context *before = running;
    running = context;
    return before;
}
