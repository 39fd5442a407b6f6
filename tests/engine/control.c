#include "tests/engine/control.h"

#include "server/base/slot_set.h"
#include "server/dispatch/execution/fence.h"
#include "server/dispatch/execution/suspension.h"
#include "server/dispatch/session/blocking.h"
#include "tests/engine/schedule.h"

static struct dispatcher *dispatcher_of(const struct trial *trial) {
    return trial->host.engine->modules.dispatcher;
}

static struct dispatch_worker *begin_turn(const struct trial *trial) {
    return engine_begin_turn(trial->host.engine, trial->host.sessions.worker_count);
}

static void end_turn(const struct trial *trial) {
    engine_end_turn(trial->host.engine, trial->host.sessions.worker_count);
}

static void check_prompt(uint64_t began_ns, bool is_timed) {
    if (is_timed && schedule_now_ns() - began_ns > PROMPT_NS)
        trial_fail(NULL, "the control thread has waited for a long command");
}

/* -- in a stop -- */

static bool check_waiter(void *arg, struct command_context *context, uint64_t flags,
                         const struct key *keys, uint32_t key_count) {
    (void)context;
    (void)flags;
    for (uint32_t i = 0; i < key_count; i++) {
        if (dispatcher_is_slot_busy(dispatcher_of(arg), keys[i].slot))
            trial_fail(NULL, "a partial stop uses a blocked client in a busy slot");
    }
    return false;
}

static void check_busy_slots(const struct trial *trial) {
    for (uint32_t key = 0; key < KEY_COUNT; key++) {
        if (trial->in_handler[key] > 0 &&
            !dispatcher_is_slot_busy(dispatcher_of(trial), trial->slots[key]))
            trial_fail(NULL, "a command runs on a slot that the stop may use");
    }
}

/* Lets time pass, during which a detached handler may end but nothing may begin or commit. */
static void check_stop(struct trial *trial, struct dispatch_worker *worker) {
    const struct journal *journal = trial->host.engine->modules.journal;
    uint64_t position = journal_log_position(journal);
    uint64_t pause_ns = schedule_random(3 * MS_NS);
    trial->is_stopped = true;
    trial->stopped_ns += pause_ns;
    trial->seen[SEEN_STOP_BESIDE_LONG] += trial_has_slow_handler(trial);
    check_busy_slots(trial);
    (void)blocking_refuse(worker, check_waiter, trial);
    schedule_sleep_ns(pause_ns);
    check_busy_slots(trial);
    if (journal_log_position(journal) != position)
        trial_fail(NULL, "a write has committed while the world was stopped");
    trial->is_stopped = false;
}

static void end_stop(struct trial *trial, struct dispatch_worker *worker) {
    dispatch_exclusive_end(worker);
    end_turn(trial);
}

/* -- beginning a stop -- */

static struct dispatch_worker *stop_beside_long(struct trial *trial, bool is_timed) {
    uint64_t began_ns = schedule_now_ns();
    struct dispatch_worker *worker = begin_turn(trial);
    dispatch_stop_beside_long(worker);
    check_prompt(began_ns, is_timed);
    check_stop(trial, worker);
    return worker;
}

static struct dispatch_worker *stop_world(struct trial *trial, bool is_timed) {
    for (;;) { // The schedule's time limit ends this loop and the next.
        uint64_t began_ns = schedule_now_ns();
        struct dispatch_worker *worker = begin_turn(trial);
        bool is_stopped = dispatch_try_stop_world(worker);
        check_prompt(began_ns, is_timed);
        if (is_stopped) {
            if (trial_has_slow_handler(trial))
                trial_fail(NULL, "the world was stopped beside a long command");
            check_stop(trial, worker);
            return worker;
        }
        end_turn(trial);
        schedule_sleep_ns(SUSPENSION_POLL_MS * MS_NS);
    }
}

/* Stops as much as is needed to change these slots. */
static struct dispatch_worker *stop_slots(struct trial *trial, const struct slot_set *slots,
                                          bool is_timed) {
    for (;;) {
        if (!suspension_delays_slots(dispatcher_of(trial), slots)) {
            struct dispatch_worker *worker = stop_beside_long(trial, is_timed);
            if (!dispatcher_has_busy_slot(dispatcher_of(trial), slots)) return worker;
            end_stop(trial, worker);
        }
        schedule_sleep_ns(SUSPENSION_POLL_MS * MS_NS);
    }
}

void control_stop_beside_long(struct trial *trial, bool is_timed) {
    end_stop(trial, stop_beside_long(trial, is_timed));
}

uint64_t control_stop_world(struct trial *trial, bool is_timed) {
    uint64_t began_ns = schedule_now_ns();
    end_stop(trial, stop_world(trial, is_timed));
    return schedule_now_ns() - began_ns;
}

/* -- losses -- */

void control_lose(struct trial *trial, bool is_timed) {
    bool is_of_role = schedule_random(3) == 0;
    uint32_t keys = 0;
    struct slot_set lost = {0};
    for (int i = 0; i < 2 && !is_of_role; i++) {
        uint64_t key = schedule_random(BYSTANDER_KEY);
        keys |= 1U << key;
        slot_set_add(&lost, trial->slots[key]);
    }
    struct loss *loss = trial_add_loss(trial, keys, schedule_random(2) == 0);
    struct slot_set taken = loss->is_taken ? lost : (struct slot_set){0};
    if (is_of_role && loss->is_taken) memset(&taken, 0xff, sizeof(taken));
    fence_raise(
        dispatcher_of(trial),
        &(struct fence_loss){.slots = &lost, .is_of_role = is_of_role, .taken_slots = &taken});
    loss->raised_ns = schedule_now_ns();
    check_prompt(loss->raising_ns, is_timed);
    schedule_sleep_ns(schedule_random(15 * MS_NS)); // The change waits for the disk.

    struct dispatch_worker *worker =
        is_of_role ? stop_world(trial, is_timed) : stop_slots(trial, &lost, is_timed);
    trial->seen[SEEN_LOSS_IN_PARTIAL_STOP] += trial_has_slow_handler(trial);
    loss->applying_ns = schedule_now_ns();
    fence_lower(dispatcher_of(trial));
    loss->applied_ns = schedule_now_ns();
    end_stop(trial, worker);
}
