/* Values that a pass writes in steps: huge ones, and values that have left the keyspace.
 *
 * While such a value is in the keyspace, each step locks its slot, and a command that must change
 * the value earlier writes the rest itself. Once it is an orphan, the pass owns it and needs no
 * lock. A huge string can't be encoded in steps; the pass shares it and needs no lock either.
 */
#include <string.h>

#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/keyspace/passes.h"
#include "server/snapshot/snapshot_internal.h"
#include "server/waiting/session_host.h"

enum { STEP_BYTES = 1 << 14 }; /* Encoding these many bytes takes some fifty microseconds. */

static const struct data_type *type_of(const struct snapshot_pass *pass,
                                       const struct record *record) {
    return databases_type(pass->snapshotter->options.databases, record);
}

/* -- the list; the pass's lock is held -- */

static struct pass_value *find_value(struct snapshot_pass *pass, const struct keyspace *keyspace,
                                     const struct key *key) {
    if (LIKELY(pass->values == NULL)) return NULL;
    for (struct pass_value *value = pass->values; value != NULL; value = value->next) {
        if (value->keyspace == keyspace && value->key.slot == key->slot && !value->is_done &&
            value->orphan == NULL && bytes_equal(value->key.name, key->name))
            return value;
    }
    return NULL;
}

static struct pass_value *add_value(struct snapshot_pass *pass, struct keyspace *keyspace,
                                    unsigned number, const struct key *key) {
    struct pass_value *value = ledger_alloc_zero(LEDGER_SNAPSHOT, sizeof(*value) + key->name.len);
    value->keyspace = keyspace;
    value->number = number;
    if (key->name.len > 0) memcpy(value->name, key->name.data, key->name.len);
    value->key = (struct key){bytes_of(value->name, key->name.len), key->order, key->slot};
    struct pass_value **link = &pass->values;
    while (*link != NULL)
        link = &(*link)->next;
    *link = value;
    atomic_fetch_add(&pass->value_count, 1);
    return value;
}

/* Picks the value that was begun; else one that a command waits for; else the first. */
static struct pass_value *next_value(const struct snapshot_pass *pass) {
    struct pass_value *chosen = pass->values;
    for (struct pass_value *value = pass->values; value != NULL; value = value->next) {
        if (value->is_begun && !value->is_done) return value;
        if (value->is_wanted && !chosen->is_wanted) chosen = value;
    }
    return chosen;
}

static void want(struct snapshot_pass *pass, struct pass_value *value) {
    if (value->is_wanted) return;
    value->is_wanted = true;
    pass->wanted_count++;
    pthread_cond_signal(&pass->has_room);
}

static void drop_value(struct snapshot_pass *pass, struct pass_value *value) {
    struct pass_value **link = &pass->values;
    while (*link != value)
        link = &(*link)->next;
    *link = value->next;
    pass->values_bytes -= value->held_bytes;
    if (value->is_wanted) pass->wanted_count--;
    atomic_fetch_sub(&pass->value_count, 1);
}

static void free_value(struct snapshot_pass *pass, struct pass_value *value) {
    if (value->orphan != NULL) keyspace_orphan_unref(value->orphan);
    if (value->is_wanted) session_host_retry_paused(pass->snapshotter->options.modules->host);
    ledger_free(LEDGER_SNAPSHOT, value);
}

/* -- writing -- */

/* Writes a step of a value in its keyspace. True at the end. The slot is locked. */
static bool step(struct snapshot_pass *pass, struct pass_value *value, const struct record *record,
                 size_t max_bytes) {
    const struct data_type *type = type_of(pass, record);
    DEBUG_ASSERT(pass_check_is_unchanged(pass, value->number, record));
    struct rdb_writer *writer = pass_output_main(pass, value->number);
    if (!value->is_begun) snapshot_write_key(pass->snapshotter, writer, record);
    bool is_done = true;
    if (type->save_step != NULL) {
        is_done = type->save_step(record, &value->walk, writer, max_bytes);
    } else {
        type->save(record, writer);
    }
    pthread_mutex_lock(&pass->lock); // Threads that hold other slots read these fields.
    value->is_begun = true;
    value->is_done = is_done;
    pthread_mutex_unlock(&pass->lock);
    return is_done;
}

/* The slot is locked, so the pass can't move from one side of the value's place to the other. */
static void set_mark(struct snapshot_pass *pass, const struct pass_value *value,
                     struct record *record) {
    if (!pass->base.is_behind(&pass->base, value->keyspace, value->key.slot, value->key.order))
        record_set_marks(record, record_marks(record) | pass->base.mark);
}

static struct slot_lock *lock_of(const struct snapshot_pass *pass, const struct pass_value *value) {
    return &databases_slot(pass->snapshotter->options.databases, value->key.slot)->lock;
}

/* The value's record, if it is in the keyspace and not written yet. The slot is locked. */
static struct record *record_for_step(const struct pass_value *value) {
    if (value->is_done || value->orphan != NULL) return NULL;
    struct record *record = keyspace_find(value->keyspace, &value->key);
    ASSERT(record != NULL);
    return record;
}

/* The slot is locked. `record` is that of record_for_step. */
static void finish(struct snapshot_pass *pass, struct pass_value *value, struct record *record) {
    pthread_mutex_lock(&pass->lock);
    value->is_done = true;
    pthread_mutex_unlock(&pass->lock);
    if (record != NULL) set_mark(pass, value, record);
}

/* What is left of a value after step_in_keyspace. */
struct rest {
    const struct record *record; /* To be written without the slot's lock; NULL: nothing. */
    struct record *shared;       /* The same record, if the pass has to destroy it. */
};

/* True while more steps in the keyspace follow. */
static bool step_in_keyspace(struct snapshot_pass *pass, struct pass_value *value,
                             struct rest *out_rest) {
    struct slot_lock *lock = lock_of(pass, value);
    bool has_more = false;
    turn_lock_slot(lock);
    uint64_t began_us = clock_monotonic_us();
    struct record *record = record_for_step(value);
    if (atomic_load(&pass->is_aborted)) {
        finish(pass, value, record);
    } else if (record == NULL) {
        if (!value->is_done) out_rest->record = value->orphan->record;
    } else {
        out_rest->record = out_rest->shared =
            keyspace_share_huge(pass->snapshotter->options.databases, record);
        has_more = out_rest->shared == NULL && !step(pass, value, record, STEP_BYTES);
        if (value->is_done) set_mark(pass, value, record);
    }
    snapshot_note_longest(&pass->snapshotter->step_us_max, clock_monotonic_us() - began_us);
    pass_release_slot(lock);
    return has_more;
}

/* The sink of a value that is encoded without the turn: passes it on at the pace of the pass. */
static enum status append_pieces(void *context, struct bytes bytes) {
    struct snapshot_pass *pass = context;
    turn_begin(pass->turn);
    while (bytes.len > 0 && !atomic_load(&pass->is_aborted)) {
        struct bytes piece = bytes_of(bytes.data, bytes.len < STEP_BYTES ? bytes.len : STEP_BYTES);
        rdb_write_raw(&pass->main.writer, piece);
        pass_output_wait(pass);
        bytes = bytes_from(bytes, piece.len);
    }
    turn_end(pass->turn);
    return STATUS_OK;
}

/* Nobody else changes this record, so it is encoded without a lock. */
static void write_rest(struct snapshot_pass *pass, struct pass_value *value,
                       const struct record *record) {
    const struct data_type *type = type_of(pass, record);
    DEBUG_ASSERT(pass_check_is_unchanged(pass, value->number, record));
    struct rdb_writer_options options = pass->side.writer.options;
    struct rdb_writer body;
    options.sink = (struct rdb_sink){append_pieces, pass};
    pass_output_init_writer(&body, &options);
    if (!value->is_begun)
        snapshot_write_key(pass->snapshotter, pass_output_main(pass, value->number), record);
    pthread_mutex_lock(&pass->lock);
    value->is_begun = true;
    pthread_mutex_unlock(&pass->lock);
    turn_end(pass->turn);
    if (type->save_step == NULL) type->save(record, &body);
    while (type->save_step != NULL && !atomic_load(&pass->is_aborted) &&
           !type->save_step(record, &value->walk, &body, STEP_BYTES)) {
    }
    rdb_writer_flush(&body);
    rdb_writer_deinit(&body);
    turn_begin(pass->turn);
    turn_lock_slot(lock_of(pass, value));
    finish(pass, value, record_for_step(value));
    slot_lock_release(lock_of(pass, value));
}

static void write_value(struct snapshot_pass *pass, struct pass_value *value) {
    struct rest rest = {0};
    while (step_in_keyspace(pass, value, &rest))
        pass_output_wait(pass);
    if (rest.record != NULL) write_rest(pass, value, rest.record);
    if (rest.shared != NULL)
        keyspace_destroy_record(pass->snapshotter->options.databases, rest.shared, true);
    pthread_mutex_lock(&pass->lock);
    pass->keys_written++;
    drop_value(pass, value);
    pass_output_measure(pass);
    pthread_mutex_unlock(&pass->lock);
    free_value(pass, value);
    pass_output_merge(pass);
}

void pass_values_write(struct snapshot_pass *pass) {
    while (atomic_load(&pass->value_count) > 0) {
        pthread_mutex_lock(&pass->lock);
        struct pass_value *value = next_value(pass);
        pthread_mutex_unlock(&pass->lock);
        write_value(pass, value);
        pass_output_wait(pass);
    }
}

/* -- called by the walk and the keyspace; the slot is locked -- */

void pass_values_put_off(struct snapshot_pass *pass, struct keyspace *keyspace, unsigned number,
                         const struct key *key) {
    pthread_mutex_lock(&pass->lock);
    if (find_value(pass, keyspace, key) == NULL) add_value(pass, keyspace, number, key);
    pthread_mutex_unlock(&pass->lock);
}

bool pass_values_has(struct snapshot_pass *pass, const struct keyspace *keyspace, uint16_t slot,
                     uint64_t order) {
    if (LIKELY(atomic_load(&pass->value_count) == 0)) return false;
    bool has = false;
    pthread_mutex_lock(&pass->lock);
    for (const struct pass_value *value = pass->values; value != NULL && !has;
         value = value->next) {
        has = value->keyspace == keyspace && value->key.slot == slot && value->key.order == order &&
              !value->is_done && value->orphan == NULL;
    }
    pthread_mutex_unlock(&pass->lock);
    return has;
}

void pass_values_save(struct snapshot_pass *pass, struct keyspace *keyspace, unsigned number,
                      const struct key *key, const struct record *record) {
    DEBUG_ASSERT(pass_check_is_unchanged(pass, number, record));
    pthread_mutex_lock(&pass->lock);
    struct pass_value *value = find_value(pass, keyspace, key);
    bool is_aborted = atomic_load(&pass->is_aborted);
    bool is_begun = value != NULL && value->is_begun;
    if (value != NULL && (is_aborted || !is_begun)) value->is_done = true;
    if (!is_aborted && !is_begun) {
        snapshot_write_record(pass->snapshotter, pass_output_side(pass, number), record);
        pass->preimages_written++;
        pass_output_measure(pass);
    }
    pthread_mutex_unlock(&pass->lock);
    if (is_aborted || !is_begun) return;
    while (!step(pass, value, record, SIZE_MAX)) { // We hold its slot, so it can't go away.
    }
}

void pass_values_take(struct keyspace_pass *base, struct keyspace *keyspace, const struct key *key,
                      struct keyspace_orphan *orphan) {
    struct snapshot_pass *pass = (struct snapshot_pass *)base;
    unsigned number = pass_part_of(pass, keyspace)->number;
    size_t bytes = keyspace_orphan_charge(orphan, LEDGER_SNAPSHOT);
    pthread_mutex_lock(&pass->lock);
    struct pass_value *value = find_value(pass, keyspace, key);
    if (value == NULL) value = add_value(pass, keyspace, number, key);
    value->orphan = orphan;
    value->held_bytes = bytes;
    pass->values_bytes += bytes;
    pass_output_measure(pass);
    pthread_mutex_unlock(&pass->lock);
    atomic_fetch_add_explicit(&pass->snapshotter->preimages, 1, memory_order_relaxed);
}

/* The pass's lock is held. */
static void note_refusal(struct snapshot_pass *pass) {
    if (!pass->has_refused) atomic_store(&pass->refused_ms, clock_monotonic_ms());
    pass->has_refused = true;
}

bool pass_values_await_room(struct keyspace_pass *base) {
    struct snapshot_pass *pass = (struct snapshot_pass *)base;
    pthread_mutex_lock(&pass->lock);
    bool must_wait = base->is_full && !atomic_load(&pass->is_aborted);
    if (must_wait) note_refusal(pass);
    pthread_mutex_unlock(&pass->lock);
    if (must_wait)
        atomic_fetch_add_explicit(&pass->snapshotter->paused_writes, 1, memory_order_relaxed);
    return must_wait;
}

bool pass_values_must_wait(struct keyspace_pass *base, struct keyspace *keyspace,
                           const struct key *key, const struct record *record,
                           enum keyspace_change change) {
    struct snapshot_pass *pass = (struct snapshot_pass *)base;
    if (atomic_load_explicit(&pass->is_aborted, memory_order_relaxed)) return false;
    bool is_seen = (record_marks(record) & base->mark) != 0 ||
                   base->is_behind(base, keyspace, key->slot, key->order);
    // While no value is postponed, only huge ones that the pass has not seen make a command wait.
    if (atomic_load(&pass->value_count) == 0 &&
        (is_seen || (change != KEYSPACE_CHANGE_INSIDE && !atomic_load(&base->is_full))))
        return false;
    bool must_wait = false;
    pthread_mutex_lock(&pass->lock);
    struct pass_value *value = find_value(pass, keyspace, key);
    if (value != NULL && value->is_begun) {
        must_wait = change != KEYSPACE_CHANGE_WHOLE;
    } else if (!is_seen && base->is_full) {
        note_refusal(pass);
        must_wait = true;
    } else if (!is_seen && change == KEYSPACE_CHANGE_INSIDE) {
        if (value == NULL)
            value = add_value(pass, keyspace, pass_part_of(pass, keyspace)->number, key);
        must_wait = true;
    }
    if (must_wait && value != NULL) want(pass, value);
    pthread_mutex_unlock(&pass->lock);
    if (must_wait)
        atomic_fetch_add_explicit(&pass->snapshotter->paused_writes, 1, memory_order_relaxed);
    return must_wait;
}
