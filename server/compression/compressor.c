/* The thread: when it begins a round, and how much of a processor it takes. */
#include "server/base/clock.h"
#include "server/base/cpus.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/base/pressure/pressure.h"
#include "server/base/thread.h"
#include "server/compression/compression_internal.h"

enum {
    WATCH_US = 100 * 1000, /* Between two looks at the options, the clients and their hints. */
    STALE_US = 100 * WATCH_US,
    SERVING_PER_S = 100, /* From so many commands on, clients are being served. */
    TRAFFIC_MAX_US = 1000 * 1000,
    QUIET_PERCENT = 80, /* Of a processor, during a round. */
    SERVING_PERCENT = 3,
    PRESSURE_PERCENT = 10,   /* Instead, near maxmemory. */
    SERVING_SHARE = 25,      /* Of the process's time, if that is more. */
    QUIET_STRETCH_US = 2000, /* Of work between two rests. */
    SERVING_STRETCH_US = 100,
    REST_PER_LOOK_US = 30, /* Between rounds, so that those in vain take 0.5 % of a processor. */
    REST_MIN_US = 1000 * 1000,
    FORCED_REST_US = 100 * 1000,
    GROWTH_SHARE = 32, /* Of the data. */
};

/* -- resting -- */

/* A leaky bucket, so that a short gap between commands is not taken for silence. */
static void note_traffic(struct compressor *compressor, uint64_t commands, uint64_t window_us) {
    // CONFIG RESETSTAT lowers the count.
    uint64_t fresh = commands >= compressor->commands ? commands - compressor->commands : commands;
    uint64_t level_us = compressor->traffic_us + fresh * (1000000 / SERVING_PER_S);
    level_us = level_us > window_us ? level_us - window_us : 0;
    compressor->traffic_us = level_us < TRAFFIC_MAX_US ? level_us : TRAFFIC_MAX_US;
    compressor->commands = commands;
    // An average over a long sleep says nothing about now, so clients are assumed.
    compressor->is_serving = level_us > 0 || window_us > STALE_US;
}

static void watch(struct compressor *compressor, uint64_t now_us) {
    struct dispatch_stats stats;
    turn_begin(&compressor->turn);
    compressor->seen = *compressor->options;
    uint64_t max_bytes = pressure_share(LEDGER_DATA);
    compressor->is_replica =
        (dispatcher_admission(compressor->modules->dispatcher) & ADMISSION_REPLICA) != 0;
    dispatcher_stats(compressor->modules->dispatcher, &stats);
    turn_end(&compressor->turn);
    uint64_t since_us = now_us - compressor->watched_us;
    uint64_t window_us = since_us > WATCH_US ? since_us : WATCH_US;
    note_traffic(compressor, stats.commands, window_us);
    uint64_t process_us = clock_process_us();
    compressor->process_percent = (process_us - compressor->process_us) * 100 / window_us;
    compressor->process_us = process_us;
    compressor->data_bytes = ledger_bytes(LEDGER_DATA);
    compressor->has_pressure = max_bytes != 0 && compressor->data_bytes > max_bytes / 4 * 3;
    compressor->is_full_replica = compressor->is_replica && compressor->has_pressure;
    compressor->watched_us = now_us;
    compressed_set_time(now_us / 1000);
    hints_follow(compressor);
}

/* Keeps watch meanwhile. False: the thread is to end, or the options have changed. */
static bool rest(struct compressor *compressor, uint64_t duration_us) {
    uint64_t now_us = clock_monotonic_us();
    uint64_t end_us = now_us + duration_us;
    bool goes_on = true;
    do {
        if (now_us - compressor->watched_us >= WATCH_US) watch(compressor, now_us);
        uint64_t watch_us = compressor->watched_us + WATCH_US;
        pthread_mutex_lock(&compressor->lock);
        if (!compressor->is_ending && !compressor->has_new_options)
            thread_wait_until(&compressor->changed, &compressor->lock,
                              end_us < watch_us ? end_us : watch_us);
        goes_on = !compressor->is_ending && !compressor->has_new_options;
        pthread_mutex_unlock(&compressor->lock);
        now_us = clock_monotonic_us();
    } while (goes_on && now_us < end_us);
    compressor->woke_us = now_us;
    compressor->woke_thread_us = clock_thread_us();
    return goes_on;
}

static uint64_t allowed_percent(const struct compressor *compressor) {
    uint64_t percent = compressor->process_percent / SERVING_SHARE;
    if (!compressor->is_serving || compressor->is_full_replica || percent > QUIET_PERCENT)
        return QUIET_PERCENT;
    uint64_t least = compressor->has_pressure ? PRESSURE_PERCENT : SERVING_PERCENT;
    return percent > least ? percent : least;
}

/* Counts processor time, so on a busy machine a round only takes longer. */
static bool pace(struct compressor *compressor) {
    bool is_serving = compressor->is_serving;
    if (clock_monotonic_us() - compressor->woke_us <
        (is_serving ? SERVING_STRETCH_US : QUIET_STRETCH_US))
        return true;
    uint64_t percent = allowed_percent(compressor);
    uint64_t rest_us = (clock_thread_us() - compressor->woke_thread_us) * (100 - percent) / percent;
    // In parts, so that a long rest after a training ends when the clients fall silent.
    while (rest_us > WATCH_US && compressor->is_serving == is_serving) {
        if (!rest(compressor, WATCH_US)) return false;
        rest_us -= WATCH_US;
    }
    return rest(compressor, compressor->is_serving == is_serving ? rest_us : 0);
}

/* The next round comes early when clients are silent, and keys that are new or were in use have had
 * the time to become idle; or when much was deleted, which may free dictionaries. */
static void rest_between_rounds(struct compressor *compressor, struct round_result last,
                                size_t data_bytes) {
    const struct compression_options *options = &compressor->seen;
    uint64_t now_us = clock_monotonic_us();
    uint64_t idle_us = (options->idle_s + 1) * 1000000;
    uint64_t due_us = now_us + (options->is_forced ? FORCED_REST_US : REST_MIN_US) +
                      last.looks * REST_PER_LOOK_US;
    uint64_t early_us = last.has_warm_keys ? now_us + idle_us : UINT64_MAX;
    if (compressor->next_reviewed != 0) early_us = now_us;
    while (rest(compressor, WATCH_US)) {
        if (dispatcher_is_loading(compressor->modules->dispatcher)) continue;
        now_us = clock_monotonic_us();
        if (now_us >= due_us) return;
        if (now_us >= early_us && !compressor->is_serving) return;
        size_t bytes = compressor->data_bytes;
        if (bytes < data_bytes / 2) return;
        if (bytes <= data_bytes + data_bytes / GROWTH_SHARE) continue;
        if (compressor->is_full_replica) return;
        data_bytes = bytes;
        early_us = now_us + idle_us;
    }
}

/* False: the thread is to end. Without work it waits for a change of the options. */
static bool begin_round(struct compressor *compressor, bool has_work) {
    pthread_mutex_lock(&compressor->lock);
    while (!has_work && !compressor->is_ending && !compressor->has_new_options)
        pthread_cond_wait(&compressor->changed, &compressor->lock);
    compressor->has_new_options = false;
    bool is_ending = compressor->is_ending;
    pthread_mutex_unlock(&compressor->lock);
    if (is_ending) return false;
    watch(compressor, clock_monotonic_us());
    (void)rest(compressor, 0);
    return true;
}

static void *run(void *arg) {
    struct compressor *compressor = arg;
    cpu_list_apply(compressor->modules->background_cpus);
    (void)ledger_enter(LEDGER_COMPRESSION);
    for (bool has_work = true; begin_round(compressor, has_work);) {
        size_t data_bytes = compressor->data_bytes;
        struct round_result result = round_run(compressor, pace);
        size_t left_bytes = ledger_bytes(LEDGER_DATA);
        has_work = compressor->seen.is_on || compressor->had_values;
        if (has_work)
            rest_between_rounds(compressor, result,
                                left_bytes < data_bytes ? left_bytes : data_bytes);
    }
    return NULL;
}

/* -- life -- */

struct compressor *compressor_create(struct command_modules *modules) {
    struct compressor *compressor = mem_alloc_zero(sizeof(*compressor));
    compressor->modules = modules;
    compressor->options = modules->settings.compression;
    exclusive_add_turn(modules->exclusive, &compressor->turn);
    mutex_init(&compressor->lock, LOCK_LEAF);
    rwlock_init(&compressor->encoder_lock, LOCK_ENCODER);
    mutex_init(&compressor->encoder_turnstile, LOCK_ENCODER_TURNSTILE);
    mutex_init(&compressor->loaders_lock, LOCK_LEAF);
    atomic_store(&compressor->is_on, compressor->options->is_on);
    pthread_cond_init(&compressor->changed, NULL);
    return compressor;
}

bool compressor_wake(struct compressor *compressor) {
    pthread_mutex_lock(&compressor->lock);
    atomic_store(&compressor->is_on, compressor->options->is_on);
    compressor->has_new_options = true;
    pthread_cond_signal(&compressor->changed);
    // A load may have compressed values before the option was turned off.
    if (!compressor->has_thread && (compressor->options->is_on || round_has_stored_values()))
        compressor->has_thread = thread_start(&compressor->thread, "compressor", run, compressor);
    bool is_fine = compressor->has_thread || !compressor->options->is_on;
    pthread_mutex_unlock(&compressor->lock);
    return is_fine;
}

void compressor_stop(struct compressor *compressor) {
    pthread_mutex_lock(&compressor->lock);
    compressor->is_ending = true;
    pthread_cond_signal(&compressor->changed);
    pthread_mutex_unlock(&compressor->lock);
    if (compressor->has_thread) pthread_join(compressor->thread, NULL);
}

void compressor_destroy(struct compressor *compressor) {
    if (compressor == NULL) return;
    ledger_free(LEDGER_COMPRESSION, compressor->hints);
    enum ledger_account previous = ledger_enter(LEDGER_COMPRESSION);
    if (compressor->encoder != NULL) encoder_destroy(compressor->encoder);
    ledger_leave(previous);
    pthread_rwlock_destroy(&compressor->encoder_lock);
    pthread_mutex_destroy(&compressor->encoder_turnstile);
    pthread_mutex_destroy(&compressor->loaders_lock);
    pthread_cond_destroy(&compressor->changed);
    pthread_mutex_destroy(&compressor->lock);
    mem_free(compressor);
}
