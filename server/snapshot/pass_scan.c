/* The scan of a pass. Its scanners claim slots in ascending order, and write each in short steps. */
#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/snapshot/snapshot_internal.h"

enum {
    /* Records of one step: about a hundred, which take some ten microseconds, */
    BUCKETS_A_STEP = 16,
    BYTES_A_STEP = 1 << 14, /* but at most this many bytes. */
    SMALL_BYTES = 1 << 10,  /* A larger value is postponed, like a huge one. */
};

static const struct pass_part *part_of(const struct snapshot_pass *pass, uint64_t slot_number) {
    return &pass->parts[slot_number >> 16];
}

static struct slot_lock *lock_of(const struct snapshot_pass *pass, uint16_t slot) {
    return &databases_slot(pass->snapshotter->options.databases, slot)->lock;
}

/* -- claims -- */

/* A scanner shows its claim before `next_slot` moves on, and ends it with the slot locked. */
bool pass_scan_is_behind(const struct snapshot_pass *pass, uint64_t slot_number, uint64_t order) {
    if (slot_number >= atomic_load(&pass->next_slot)) return false;
    if (slot_number == atomic_load(&pass->main.slot_place))
        return order < atomic_load(&pass->main.order_place);
    return slot_number != atomic_load(&pass->helper.slot_place) ||
           order < atomic_load(&pass->helper.order_place);
}

/* The first slot from this number on whose group had keys when the pass began. */
static uint64_t find_slot(const struct snapshot_pass *pass, uint64_t number) {
    for (; number >> 16 < pass->part_count; number = (number | UINT16_MAX) + 1) {
        for (; (uint16_t)number < SLOT_COUNT; number = (number | (SLOT_GROUP - 1)) + 1) {
            if ((part_of(pass, number)->groups >> (uint16_t)number / SLOT_GROUP & 1) != 0)
                return number;
        }
    }
    return PASS_NO_SLOT;
}

/* Ends the claim of a slot that has no keys. False: it has some. */
static bool skip_if_empty(struct pass_scanner *scanner, const struct keyspace *keyspace,
                          uint16_t slot) {
    if (keyspace_slot_count(keyspace, slot) > 0) return false;
    struct slot_lock *lock = lock_of(scanner->pass, slot);
    turn_lock_slot(lock);
    bool is_empty = keyspace_slot_count(keyspace, slot) == 0;
    if (is_empty) atomic_store(&scanner->slot_place, PASS_NO_SLOT);
    slot_lock_release(lock);
    return is_empty;
}

bool pass_scan_claim(struct pass_scanner *scanner) {
    struct snapshot_pass *pass = scanner->pass;
    for (;;) {
        pthread_mutex_lock(&pass->lock);
        uint64_t number = find_slot(pass, atomic_load(&pass->next_slot));
        atomic_store(&scanner->slot_place, number);
        if (number != PASS_NO_SLOT) atomic_store(&pass->next_slot, number + 1);
        pthread_mutex_unlock(&pass->lock);
        if (number == PASS_NO_SLOT) return false;
        struct keyspace *keyspace = part_of(pass, number)->keyspace;
        uint16_t slot = (uint16_t)number;
        // A group's last slot always gets a step, so that a run of empty slots is short.
        if ((slot + 1u) % SLOT_GROUP == 0) return true;
        if (skip_if_empty(scanner, keyspace, slot)) continue;
        keyspace_prefetch(keyspace, &(struct key){.slot = slot + 1});
        return true;
    }
}

/* -- steps -- */

size_t pass_effort_of(const struct snapshot_pass *pass, const struct record *record) {
    return data_type_save_effort(databases_type(pass->snapshotter->options.databases, record),
                                 record);
}

static bool is_step_long(const struct pass_scanner *scanner) {
    return rdb_writer_offset(&scanner->writer) - scanner->step_begin > BYTES_A_STEP;
}

static void visit(void *arg, struct record *record) {
    struct pass_scanner *scanner = arg;
    struct snapshot_pass *pass = scanner->pass;
    unsigned marks = record_marks(record);
    // Already written before a change, or created after the pass began.
    if ((marks & pass->base.mark) != 0) {
        record_set_marks(record, marks & ~pass->base.mark);
        return;
    }
    if (atomic_load_explicit(&pass->is_aborted, memory_order_relaxed)) return;
    uint64_t number = atomic_load_explicit(&scanner->slot_place, memory_order_relaxed);
    const struct pass_part *part = part_of(pass, number);
    DEBUG_ASSERT(pass_check_is_unchanged(pass, part->number, record));
    // A value that would make the step too long is written after it, in steps of its own.
    if (pass_effort_of(pass, record) > (is_step_long(scanner) ? SMALL_BYTES : KEYSPACE_HUGE_BYTES))
        return pass_values_add(pass, part, (uint16_t)number, record);
    snapshot_write_record(pass->snapshotter, pass_output_select(scanner, part->number), record);
    scanner->keys_written++;
}

/* The slot is locked. Returns the order at which the next step begins; 0: the slot is done. */
static uint64_t write_buckets(struct pass_scanner *scanner, struct keyspace *keyspace,
                              uint16_t slot) {
    if (keyspace_slot_count(keyspace, slot) == 0 || !pass_wants_slot(scanner->pass, slot)) return 0;
    const struct table *table = keyspace_table(keyspace, slot);
    struct slot_lock *lock = lock_of(scanner->pass, slot);
    uint64_t place = atomic_load(&scanner->order_place);
    scanner->step_begin = rdb_writer_offset(&scanner->writer);
    for (int i = 0; i < BUCKETS_A_STEP; i++) {
        uint64_t to = table_place_after(table, place, 1);
        if (to != 0) table_prefetch_records(table, to);
        table_walk(table, place, to, keyspace_hasher(keyspace), visit, scanner);
        place = to;
        if (place == 0 || is_step_long(scanner) || slot_lock_has_sleeper(lock)) break;
    }
    return place;
}

bool pass_scan_step(struct pass_scanner *scanner) {
    struct snapshot_pass *pass = scanner->pass;
    uint64_t number = atomic_load(&scanner->slot_place);
    struct slot_lock *lock = lock_of(pass, (uint16_t)number);
    turn_lock_slot(lock);
    uint64_t began_us = clock_monotonic_us();
    uint64_t place = write_buckets(scanner, part_of(pass, number)->keyspace, (uint16_t)number);
    atomic_store(&scanner->order_place, place);
    if (place == 0) atomic_store(&scanner->slot_place, PASS_NO_SLOT);
    snapshot_note_longest(&pass->snapshotter->step_us_max, clock_monotonic_us() - began_us);
    pass_release_slot(lock);
    return place != 0;
}
