/* How fast a recorded stream is applied: without batches, in batches on one thread, and on several.
 *
 *   replay_bench [threads] [keys]   default: 2 threads, 1000000 keys
 *
 * The three take turns. Each figure is the median of its rounds, in nanoseconds of the clock for a
 * command. The machine must be idle.
 */
#include <stdio.h>
#include <stdlib.h>

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "tests/engine/follower.h"

enum { COMMANDS = 40000, ROUNDS = 15, WAYS = 3, WORDS_MAX = 4, READ_BYTES = 16 << 10 };

#define VALUE "a value of sixty-four bytes, as an application might store one.."

/* "#" is the key, "?" a digit. */
static const char *const kinds[][WORDS_MAX] = {
    {"SET", "#", VALUE}, {"HSET", "#", "?", VALUE}, {"ZADD", "#", "?", "?"}};

static void record(struct buffer *out, const char *const *kind, struct rng *rng, uint64_t keys) {
    buffer_clear(out);
    for (uint32_t i = 0; i < COMMANDS; i++) {
        char key[32];
        struct bytes argv[WORDS_MAX];
        uint32_t argc = 0;
        snprintf(key, sizeof(key), "key:%012llu", (unsigned long long)rng_below(rng, keys));
        for (; argc < WORDS_MAX && kind[argc] != NULL; argc++) {
            argv[argc] = kind[argc][0] == '?'
                             ? bytes_of(&"0123"[rng_below(rng, 4)], 1)
                             : bytes_of_text(kind[argc][0] == '#' ? key : kind[argc]);
        }
        request_append(out, argv, argc);
    }
}

static uint64_t measure(struct follower *follower, struct bytes stream) {
    struct buffer log = {0};
    uint64_t began_ns = clock_monotonic_ns();
    engine_begin_turn(follower->engine, 0);
    while (stream.len > 0) {
        size_t wanted = follower->replay == NULL ? 0 : replay_wanted_bytes(follower->replay);
        stream = follower_step(follower, stream, wanted > READ_BYTES ? wanted : READ_BYTES);
        if (follower->replay == NULL && follower->session.commands_run % 1024 != 0) continue;
        buffer_clear(&log);
        journal_take_log(follower->engine->modules.journal, &log);
    }
    engine_end_turn(follower->engine, 0);
    buffer_deinit(&log);
    return (clock_monotonic_ns() - began_ns) / COMMANDS;
}

static int compare_times(const void *a, const void *b) {
    return (*(const uint64_t *)a > *(const uint64_t *)b) -
           (*(const uint64_t *)a < *(const uint64_t *)b);
}

static const struct role {
    const char *title;
    enum session_kind kind;
    bool has_log;
} roles[] = {{"load of a file", SESSION_LOADER, false},
             {"replica", SESSION_PRIMARY, false},
             {"replica with a file", SESSION_PRIMARY, true}};

static void print_row(struct engine *engine, const struct role *role, const char *const *kind,
                      uint32_t threads, uint64_t keys) {
    struct follower followers[WAYS];
    uint64_t times[WAYS][ROUNDS];
    struct buffer stream = {0};
    struct rng rng;
    rng_seed(&rng, (uint64_t)(role - roles));
    if (role->kind == SESSION_PRIMARY) journal_open_backlog(engine->modules.journal);
    if (role->has_log) journal_open_log(engine->modules.journal);
    for (uint32_t way = 0; way < WAYS; way++)
        follower_init(&followers[way], engine, role->kind, way < 2 ? way : threads);
    for (uint32_t i = 0; i < ROUNDS * WAYS; i++) {
        record(&stream, kind, &rng, keys);
        times[i % WAYS][i / WAYS] = measure(&followers[i % WAYS], buffer_view(&stream));
    }
    printf("%-5s %-20s", kind[0], role->title);
    for (uint32_t way = 0; way < WAYS; way++) {
        qsort(times[way], ROUNDS, sizeof(uint64_t), compare_times);
        printf(" %10llu", (unsigned long long)times[way][ROUNDS / 2]);
        follower_deinit(&followers[way]);
    }
    const size_t middle = ROUNDS / 2;
    printf("   %.2f times the work\n", (double)times[1][middle] / (double)times[2][middle]);
    fflush(stdout);
    buffer_deinit(&stream);
}

int main(int argc, char **argv) {
    clock_choose_ticks();
    uint32_t threads = argc > 1 ? (uint32_t)strtoul(argv[1], NULL, 10) : 2;
    uint64_t keys = argc > 2 ? strtoull(argv[2], NULL, 10) : 1000000;
    if (threads < 1 || threads > 64 || keys == 0) {
        fprintf(stderr, "usage: replay_bench [threads: 1 to 64] [keys]\n");
        return 2;
    }
    log_set_level(LOG_LEVEL_WARNING);
    mem_count_thread();
    printf("%-26s %10s %10s %10s\n", "ns", "no batches", "1 thread", "several");
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        struct engine *engine =
            engine_create(&(struct engine_options){.hash_seed = 1, .worker_count = 1});
        engine->types.hash_max_listpack_value = sizeof(VALUE);
        for (size_t k = 0; k < ARRAY_COUNT(roles); k++)
            print_row(engine, &roles[k], kinds[i], threads, keys);
        engine_destroy(engine);
    }
    return 0;
}
