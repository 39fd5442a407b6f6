#include "server/search/indexing/scan.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/keyspace/key.h"

enum { STEP_BUCKETS = 2 }; /* About ten keys, whose analysis holds up the commands of their slot. */

/* A step that is under way. Its thread has the slot, and does not park before the step's end. */
struct step {
    struct step *next;
    const struct key_scan *scan;
    const struct scan_visitor *visitor;
    uint64_t position;
    const struct keyspace *keyspace;
    uint64_t from; /* Places in the slot's table. */
    uint64_t to;
};

struct key_scan {
    struct databases *databases;
    uint32_t db;
    _Atomic uint64_t finished;

    pthread_mutex_t mutex; /* A leaf lock for the rest. */
    uint64_t position;     /* Where the next step begins, */
    uint64_t place;        /* and where in that slot. */
    uint64_t end;
    struct step *steps;
};

struct key_scan *key_scan_create(struct databases *databases, uint32_t db) {
    struct key_scan *scan = mem_alloc_zero(sizeof(*scan));
    scan->databases = databases;
    scan->db = db;
    pthread_mutex_init(&scan->mutex, NULL);
    return scan;
}

void key_scan_destroy(struct key_scan *scan) {
    pthread_mutex_destroy(&scan->mutex);
    mem_free(scan);
}

uint64_t key_scan_extend(struct key_scan *scan) {
    ASSERT_PARKED();
    scan->end = scan->position + SLOT_COUNT + (scan->place != 0);
    return scan->end;
}

uint64_t key_scan_position(const struct key_scan *scan) {
    return atomic_load(&scan->finished);
}

static uint16_t slot_at(uint64_t position) {
    return (uint16_t)(position % SLOT_COUNT);
}

static bool has_step(struct key_scan *scan, uint64_t *out_position) {
    pthread_mutex_lock(&scan->mutex);
    *out_position = scan->position;
    bool is_under_way = scan->position < scan->end;
    pthread_mutex_unlock(&scan->mutex);
    return is_under_way;
}

/* Skips empty slots without locking them: the observer sees every key that is added meanwhile. */
static void leave_slot(struct key_scan *scan, const struct keyspace *keyspace) {
    unsigned slot = slot_at(scan->position);
    unsigned next = slot + 1 < SLOT_COUNT ? keyspace_next_slot(keyspace, slot + 1) : SLOT_COUNT;
    scan->position = min_u64(scan->position + next - slot, scan->end);
}

/* False: another thread has finished the slot while this one waited for its lock. */
static bool begin_step(struct key_scan *scan, struct step *step, const struct table *table) {
    pthread_mutex_lock(&scan->mutex);
    bool is_current = scan->position == step->position;
    if (is_current) {
        step->from = scan->place;
        step->to = scan->place = table_place_after(table, step->from, STEP_BUCKETS);
        step->next = scan->steps;
        scan->steps = step;
        if (scan->place == 0) leave_slot(scan, step->keyspace);
    }
    pthread_mutex_unlock(&scan->mutex);
    return is_current;
}

static void end_step(struct key_scan *scan, const struct step *ended) {
    pthread_mutex_lock(&scan->mutex);
    struct step **link = &scan->steps;
    while (*link != ended)
        link = &(*link)->next;
    *link = ended->next;
    uint64_t finished = scan->position;
    for (const struct step *step = scan->steps; step != NULL; step = step->next)
        finished = min_u64(finished, step->position);
    atomic_store(&scan->finished, finished);
    pthread_mutex_unlock(&scan->mutex);
}

static void visit_record(void *arg, struct record *record) {
    const struct step *step = arg;
    struct key key;
    key_init(&key, step->scan->databases, step->scan->db, record_key(record));
    step->visitor->visit(step->visitor->arg, step->position, &key, record);
}

bool key_scan_step(struct key_scan *scan, const struct scan_visitor *visitor) {
    struct step step = {.scan = scan, .visitor = visitor};
    if (!has_step(scan, &step.position)) return false;
    uint16_t slot = slot_at(step.position);
    struct slot_lock *lock = &databases_slot(scan->databases, slot)->lock;
    bool needs_lock = !exclusive_is_mine();
    if (needs_lock) turn_lock_slot(lock);
    step.keyspace = databases_keyspace(scan->databases, scan->db, slot);
    const struct table *table = keyspace_table(step.keyspace, slot);
    if (begin_step(scan, &step, table)) {
        table_walk(table, step.from, step.to, keyspace_hasher(step.keyspace), visit_record, &step);
        visitor->finish(visitor->arg);
        end_step(scan, &step);
    }
    if (needs_lock) slot_lock_release(lock);
    return true;
}
