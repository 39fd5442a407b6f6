#include "server/dispatch/execution/command_room.h"

#include <time.h>

#include "server/base/clock.h"
#include "server/base/fault_stack.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/thread.h"
#include "server/dispatch/execution/clock_internal.h"
#include "server/dispatch/execution/running.h"
#include "server/keyspace/candidates.h"

enum {
    QUEUE_MAX_MS = 500, /* The command ahead may be a script that waits for a slot of this one. */
    QUEUE_POLL_NS = 100 * 1000,
};

/* -- the evicting thread -- */

void command_room_set_evictor(struct dispatcher *dispatcher,
                              void (*evict)(void *state, struct dispatch_worker *worker,
                                            const struct command_need *need),
                              void *state) {
    dispatcher->room.evict = evict;
    dispatcher->room.evict_state = state;
}

struct job {
    struct dispatcher *dispatcher;
    struct command_need need;
};

/* The command's thread holds its turn meanwhile, so the world is not stopped. */
static void *run_job(void *arg) {
    const struct job *job = arg;
    mem_count_thread();
    fault_stack_use();
    struct dispatch_worker *worker = mem_alloc_aligned_zero(sizeof(*worker), CACHE_LINE);
    worker->dispatcher = job->dispatcher;
    rng_seed_from_os(&worker->rng);
    worker->clock.ticks = clock_ticks();
    worker_read_system_clocks(&worker->clock);
    job->dispatcher->room.evict(job->dispatcher->room.evict_state, worker, &job->need);
    journal_unit_deinit(&worker->unit);
    buffer_deinit(&worker->invalidations);
    if (worker->candidates != NULL) candidates_deinit(worker->candidates);
    mem_free(worker->candidates);
    mem_free(worker);
    return NULL;
}

static void pause_briefly(void) {
    nanosleep(&(struct timespec){.tv_nsec = QUEUE_POLL_NS}, NULL);
}

/* On the command's own thread, an eviction would take the command's slots for its own, and overwrite
 * the decompressed values that it reads. */
static void evict_for(struct dispatcher *dispatcher, struct command_need need) {
    struct job job = {dispatcher, need};
    pthread_t thread;
    while (atomic_exchange(&dispatcher->room.is_evicting, true))
        pause_briefly(); // That thread waits for no slot.
    if (thread_start(&thread, "evict", run_job, &job)) pthread_join(thread, NULL);
    atomic_store(&dispatcher->room.is_evicting, false);
}

/* -- one command at a time -- */

/* Otherwise several would count on the same headroom. */
static void queue_up(struct dispatch_worker *worker) {
    uint64_t end_ms = clock_monotonic_ms() + (worker->room.has_asked ? 0 : QUEUE_MAX_MS);
    worker->room.has_asked = true;
    while (!worker->room.is_first) {
        worker->room.is_first = !atomic_exchange(&worker->dispatcher->room.is_taken, true);
        if (worker->room.is_first || clock_monotonic_ms() >= end_ms) return;
        pause_briefly();
    }
}

NOINLINE void command_room_end(struct dispatch_worker *worker) {
    if (worker->room.is_first) atomic_store(&worker->dispatcher->room.is_taken, false);
    worker->room.has_asked = worker->room.is_first = false;
}

/* -- asking -- */

/* A stopped world has no locks that would protect the command's keys. Pub/sub and commands of other
 * classes may hold a leaf lock. */
static bool may_evict_beside(const struct command_context *context) {
    const struct dispatch_worker *worker = context->worker;
    enum command_class class = context->command->class;
    if ((context->command->flags & COMMAND_PUBSUB) != 0) return false;
    return worker->room.is_metered && worker->dispatcher->room.evict != NULL &&
           !context->is_from_primary && worker->guard.kind != GUARD_SHARED &&
           !exclusive_is_mine() && (class == COMMAND_CLASS_KEYS || class == COMMAND_CLASS_SCRIPT);
}

static bool make_room(const struct command_context *context, size_t bytes) {
    if (context == NULL || !may_evict_beside(context)) return ledger_headroom(bytes) >= bytes;
    struct dispatch_worker *worker = context->worker;
    if (ledger_headroom(bytes) / worker->dispatcher->worker_count >= bytes) return true;
    queue_up(worker);
    if (ledger_headroom(bytes) >= bytes) return true;
    int64_t taken = mem_thread_bytes() - worker->room.began_at;
    evict_for(worker->dispatcher,
              (struct command_need){
                  .taken_bytes = taken > 0 ? (uint64_t)taken : 0,
                  .extra_bytes = bytes,
                  .may_be_endless = worker->guard.runs_script && !context->session->has_written,
              });
    return ledger_headroom(bytes) >= bytes;
}

bool command_room_make(size_t bytes) {
    return make_room(running_command(), bytes);
}

bool command_room_require(const struct command_context *context, size_t bytes) {
    if (LIKELY(bytes < COMMAND_ROOM_STEP) || context->is_from_primary ||
        make_room(context, bytes) || context->session->has_written)
        return true;
    reply_error(context->reply, NO_ROOM_ERROR);
    return false;
}

void command_room_keep_ahead(void) {
    const struct command_context *context = running_command();
    if (context == NULL || !context->worker->room.is_metered) return;
    struct dispatch_worker *worker = context->worker;
    int64_t now = mem_thread_bytes();
    if (LIKELY(now < worker->room.checked_at + COMMAND_ROOM_STEP)) return;
    worker->room.checked_at = now;
    // The commit copies the effects.
    (void)make_room(context, COMMAND_ROOM_STEP + worker->unit.bytes.len);
}

void command_room_set_repeating(struct dispatch_worker *worker, const struct session *session) {
    worker->room.repeating = session;
}
