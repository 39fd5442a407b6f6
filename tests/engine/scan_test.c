/* What SCAN, HSCAN, SSCAN and ZSCAN promise: an element that is there from the beginning of the
 * iteration to its end is returned at least once.
 *
 * On each worker one client scans, while others add and delete so many elements that tables grow and
 * shrink, and a thread moves values in memory. Some elements stay. A seed decides who runs when
 * (schedule.h). DUNLIN_ENGINE_FIRST=<seed> DUNLIN_ENGINE_COUNT=1 runs one again.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/keyspace/key.h"
#include "tests/engine/host.h"
#include "tests/engine/schedule.h"

enum {
    SEED_FIRST = 1,
    SEED_COUNT = 25,
    STAYING = 90,  /* Elements of each collection that stay, */
    PASSING = 600, /* and those that come and go. */
    SLOTS = 8,     /* All keys are in so many slots: their tables become large enough. */
    NAME_CAP = 32,
    PASSES = 4,
    CALLS_MAX = 50000,
    ADDED_AT_ONCE = 8,
};

/* A collection, and how to fill and scan it. The keyspace is one, too. */
static const struct kind {
    const char *scan;
    const char *add; /* Before each element, and behind it. */
    const char *key;
    const char *before;
    const char *behind;
    const char *delete;
} kinds[] = {
    {"SCAN", "MSET", NULL, NULL, "x", "DEL"},
    {"HSCAN", "HSET", "a-hash", NULL, "x", "HDEL"},
    {"SSCAN", "SADD", "a-set", NULL, NULL, "SREM"},
    {"ZSCAN", "ZADD", "a-zset", "1", NULL, "ZREM"},
};

/* What a client does: it scans, or it changes one collection. */
struct task {
    const struct kind *kind;
    bool is_scanning;
    bool is_growing;
    uint32_t passes_left;
    uint32_t calls; /* In this pass. */
    char cursor[24];
    bool seen[STAYING];
};

struct run {
    uint64_t seed;
    struct host host;
    struct task *tasks; /* By client. */
    uint32_t scans_left;
    char names[STAYING + PASSING][NAME_CAP]; /* Keys; members have the same. */
};

static uint64_t current_seed;
static uint64_t pass_count;

/* -- names -- */

static void name_elements(struct run *run) {
    struct databases *databases = run->host.engine->databases;
    for (uint32_t i = 0; i < STAYING + PASSING; i++) {
        struct key key;
        uint32_t salt = 0;
        do {
            const char *what = i < STAYING ? "stays" : "passes";
            if (databases_is_cluster(databases))
                snprintf(run->names[i], NAME_CAP, "{%u}:%s:%u", i % SLOTS, what, i);
            else
                snprintf(run->names[i], NAME_CAP, "%u:%s:%u", salt++, what, i);
            key_init(&key, databases, 0, bytes_of_text(run->names[i]));
        } while (!databases_is_cluster(databases) && key.slot >= SLOTS);
    }
}

/* -- commands -- */

static void say(const struct buffer *text, struct words *out) {
    ASSERT(words_split(out, buffer_view(text), 4 * ADDED_AT_ONCE + 8) == STATUS_OK);
}

static void append_element(struct buffer *text, const struct kind *kind, const char *name,
                           bool is_added) {
    if (is_added && kind->before != NULL) buffer_append_format(text, " %s", kind->before);
    buffer_append_format(text, " %s", name);
    if (is_added && kind->behind != NULL) buffer_append_format(text, " %s", kind->behind);
}

static void begin_command(struct buffer *text, const char *name, const struct kind *kind) {
    buffer_append_text(text, name);
    if (kind->key != NULL) buffer_append_format(text, " %s", kind->key);
}

/* Waves: a table grows for a while, then it shrinks. */
static void change(const struct run *run, struct task *task, struct words *out) {
    struct buffer text = {0};
    if (schedule_random(60) == 0) task->is_growing = !task->is_growing;
    begin_command(&text, task->is_growing ? task->kind->add : task->kind->delete, task->kind);
    for (uint32_t i = 0; i < ADDED_AT_ONCE; i++)
        append_element(&text, task->kind, run->names[STAYING + schedule_random(PASSING)],
                       task->is_growing);
    say(&text, out);
    buffer_deinit(&text);
}

static void scan(const struct task *task, struct words *out) {
    struct buffer text = {0};
    begin_command(&text, task->kind->scan, task->kind);
    buffer_append_format(&text, " %s COUNT %u", task->cursor, 1 + (unsigned)schedule_random(40));
    if (schedule_random(3) == 0) buffer_append_text(&text, " MATCH *stays*");
    say(&text, out);
    buffer_deinit(&text);
}

static bool next(void *state, struct client *client) {
    struct run *run = state;
    struct task *task = &run->tasks[host_client_number(&run->host, client->session.id)];
    if (task->is_scanning ? task->passes_left == 0 : run->scans_left == 0) return false;
    if (task->is_scanning)
        scan(task, &client->command);
    else
        change(run, task, &client->command);
    return true;
}

/* -- what comes back -- */

static void fail(const struct task *task, const char *what) {
    fprintf(stderr, "seed %" PRIu64 ": %s %s\n", current_seed, task->kind->scan, what);
    abort();
}

/* "*2\r\n$<length>\r\n<cursor>\r\n*<count>\r\n..." */
static void read_cursor(struct task *task, const char *reply) {
    if (strncmp(reply, "*2\r\n$", 5) != 0) fail(task, reply);
    const char *cursor = strchr(reply + 5, '\n') + 1;
    size_t len = strcspn(cursor, "\r");
    ASSERT(len < sizeof(task->cursor));
    memcpy(task->cursor, cursor, len);
    task->cursor[len] = '\0';
}

static void end_pass(struct run *run, struct task *task) {
    for (uint32_t i = 0; i < STAYING; i++) {
        if (task->seen[i]) continue;
        fprintf(stderr, "%s was there all the time\n", run->names[i]);
        fail(task, "has left out an element");
    }
    memset(task->seen, 0, sizeof(task->seen));
    task->calls = 0;
    pass_count++;
    if (--task->passes_left == 0) run->scans_left--;
}

static void answered(void *state, struct client *client) {
    struct run *run = state;
    struct task *task = &run->tasks[host_client_number(&run->host, client->session.id)];
    buffer_append_u8(&client->out, '\0');
    const char *reply = (const char *)client->out.data;
    if (!task->is_scanning) {
        if (reply[0] == '-') fail(task, reply);
        return;
    }
    read_cursor(task, reply);
    for (const char *at = reply; (at = strstr(at, "stays:")) != NULL; at++)
        task->seen[strtoul(at + strlen("stays:"), NULL, 10)] = true;
    if (strcmp(task->cursor, "0") == 0)
        end_pass(run, task);
    else if (++task->calls > CALLS_MAX)
        fail(task, "does not end");
}

static bool hangs_up(void *state, struct client *client) {
    (void)state;
    (void)client;
    return false;
}

/* -- threads -- */

struct start {
    struct run *run;
    uint32_t worker;
    pthread_t thread;
};

static void *serve(void *arg) {
    const struct start *start = arg;
    mem_count_thread();
    host_serve(&start->run->host, start->worker);
    return NULL;
}

/* Moves values, and finishes what tables have begun. */
static void *keep_up(void *arg) {
    const struct start *start = arg;
    struct engine *engine = start->run->host.engine;
    mem_count_thread();
    while (atomic_load(&start->run->host.clients_left) > 0) {
        struct dispatch_worker *worker = engine_begin_turn(engine, start->worker);
        expiry_continue(engine->modules.expiry, worker, 20);
        defrag_continue(engine->modules.defrag, worker);
        engine_end_turn(engine, start->worker);
        schedule_sleep_ns(schedule_random(300000));
    }
    return NULL;
}

static void serve_all(struct run *run, uint32_t workers) {
    struct start starts[ENGINE_WORKERS_MAX];
    for (uint32_t i = 0; i <= workers; i++) {
        starts[i] = (struct start){.run = run, .worker = i};
        if (pthread_create(&starts[i].thread, NULL, i < workers ? serve : keep_up, &starts[i]) != 0)
            abort();
    }
    for (uint32_t i = 0; i <= workers; i++)
        pthread_join(starts[i].thread, NULL);
}

/* -- a seed -- */

static void add_staying(struct run *run, const struct kind *kind) {
    struct dispatch_worker *worker = engine_begin_turn(run->host.engine, 0);
    struct buffer out = {0};
    struct session session;
    session_init(&session, 0, &out);
    session_trust(&session);
    for (uint32_t i = 0; i < STAYING; i++) {
        struct buffer text = {0};
        struct words command = {0};
        begin_command(&text, kind->add, kind);
        append_element(&text, kind, run->names[i], true);
        say(&text, &command);
        dispatch_run(worker, &session, command.items, (uint32_t)command.count);
        words_deinit(&command);
        buffer_deinit(&text);
    }
    session_deinit(&session);
    buffer_deinit(&out);
    engine_end_turn(run->host.engine, 0);
}

/* Every third client scans; all of a worker deal with one collection, or with several. */
static void assign(struct run *run) {
    uint32_t count = host_client_count(&run->host);
    run->tasks = mem_alloc_zero(count * sizeof(*run->tasks));
    const struct kind *common = &kinds[schedule_random(ARRAY_COUNT(kinds))];
    for (uint32_t i = 0; i < count; i++) {
        struct task *task = &run->tasks[i];
        task->is_scanning = i / run->host.sessions.worker_count == 0;
        task->kind = schedule_random(4) == 0 ? &kinds[schedule_random(ARRAY_COUNT(kinds))] : common;
        task->is_growing = true;
        task->passes_left = PASSES;
        strcpy(task->cursor, "0");
        run->scans_left += task->is_scanning;
    }
}

static void run_seed(uint64_t seed) {
    struct run *run = calloc(1, sizeof(*run));
    run->seed = current_seed = seed;
    schedule_begin(seed);
    uint32_t workers = 1 + (uint32_t)schedule_random(4);
    host_init(&run->host, workers, 3,
              &(struct host_owner){
                  .next = next, .answered = answered, .hangs_up = hangs_up, .state = run});
    run->host.engine = engine_create(&(struct engine_options){
        .hash_seed = seed,
        .is_cluster = seed % 2 == 0,
        .worker_count = workers + 1, // The last one moves values.
        .has_reclaimer = true,
        .host = &run->host.sessions,
    });
    defrag_move_values(run->host.engine->modules.defrag, schedule_random(2) == 0);
    name_elements(run);
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++)
        add_staying(run, &kinds[i]);
    assign(run);
    serve_all(run, workers);
    host_deinit(&run->host);
    engine_destroy(run->host.engine);
    mem_free(run->tasks);
    schedule_end();
    free(run);
}

static uint64_t number_from_environment(const char *name, uint64_t otherwise) {
    const char *text = getenv(name);
    return text != NULL && text[0] != '\0' ? strtoull(text, NULL, 10) : otherwise;
}

int main(void) {
    uint64_t first = number_from_environment("DUNLIN_ENGINE_FIRST", SEED_FIRST);
    uint64_t count = number_from_environment("DUNLIN_ENGINE_COUNT", SEED_COUNT);
    log_set_level(LOG_LEVEL_WARNING);
    for (uint64_t seed = first; seed < first + count; seed++)
        run_seed(seed);
    printf("%" PRIu64 " iterations left out nothing\n", pass_count);
    return 0;
}
