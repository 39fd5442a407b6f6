#include "server/migration/stream/slot_stream.h"

#include <pthread.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/slot_set.h"
#include "server/command/command_writer.h"
#include "server/dispatch/execution/between_commands.h"
#include "server/keyspace/key.h"
#include "server/keyspace/passes.h"
#include "server/types/generic/generic.h"
#include "server/waiting/session_host.h"

enum { BUCKETS_A_STEP = 16 }; /* About a hundred keys under one lock. */

enum slot_phase { SLOT_AHEAD, SLOT_IN_WALK, SLOT_BEHIND };

/* A value of the walk's slot that is sent in steps of its own. */
struct stream_value {
    struct stream_value *next;
    unsigned db;
    struct key key; /* The name follows this struct. */
    struct save_walk walk;
    struct keyspace_orphan *orphan; /* The value has left the keyspace. */
    size_t orphan_bytes;
    bool is_wanted; /* A command waits until it is queued. */
    uint8_t name[];
};

struct slot_stream {
    struct slot_pass *pass;
    struct slot_set slots;
    bool knows_own_commands;
    bool is_aborted; /* Changes while everything is parked. */

    uint8_t phases[SLOT_COUNT]; /* enum slot_phase; each is covered by its slot's lock. */
    /* The walk's position. The lock of that slot covers it, and the values. */
    unsigned slot;
    unsigned db; /* DATABASE_MAX: only values are left. */
    uint64_t place;
    struct stream_value *values;
    _Atomic uint32_t wanted_count;
    _Atomic size_t orphan_bytes;
    _Atomic bool has_own_commands;

    pthread_mutex_t lock; /* A leaf, for all that follows. */
    struct slot_queue ready;
    struct slot_queue held;
    uint64_t writer_bytes;
};

struct slot_pass {
    struct keyspace_pass base; /* Must be first: the keyspace knows a pass by it. */
    const struct command_modules *modules;
    void (*wake)(void *arg);
    void *wake_arg;
    uint32_t stream_count;
    /* The stream whose walk is in the slot, or NULL. Covered by the slot's lock. */
    struct slot_stream *walkers[SLOT_COUNT];
};

static struct databases *databases_of(const struct slot_stream *stream) {
    return stream->pass->modules->databases;
}

static void wake(const struct slot_stream *stream) {
    stream->pass->wake(stream->pass->wake_arg);
}

/* -- requests -- */

static void writer_init(struct command_writer *writer, const struct slot_stream *stream) {
    *writer = (struct command_writer){.commands = stream->pass->modules->commands};
    ledger_charge_buffer(LEDGER_SLOT_MOVES, &writer->out);
    ledger_charge_buffer(LEDGER_SLOT_MOVES, &writer->arguments);
}

/* Queues the writer's commands and frees it. */
static void writer_finish(struct command_writer *writer, struct slot_stream *stream, unsigned db,
                          bool is_for_writer) {
    command_writer_end(writer);
    pthread_mutex_lock(&stream->lock);
    slot_queue_add(&stream->ready, db, buffer_view(&writer->out), writer->count);
    if (is_for_writer) stream->writer_bytes += writer->out.len;
    pthread_mutex_unlock(&stream->lock);
    command_writer_deinit(writer);
}

static void write_whole(const struct slot_stream *stream, const struct record *record,
                        struct command_writer *writer) {
    struct buffer payload = {0};
    enum ledger_account previous = ledger_enter(LEDGER_SLOT_MOVES);
    generic_write_payload(databases_type(databases_of(stream), record), record,
                          stream->pass->modules->settings.types, &payload);
    writer->key = record_key(record);
    command_writer_begin(writer, "RESTORE");
    command_writer_add_number(writer, record_has_deadline(record) ? record_deadline_ms(record) : 0);
    command_writer_add(writer, buffer_view(&payload));
    command_writer_add_text(writer, "REPLACE");
    command_writer_add_text(writer, "ABSTTL");
    buffer_deinit(&payload);
    ledger_leave(previous);
}

/* Writes the next piece of a huge value. True at the end. */
static bool write_piece(struct slot_stream *stream, const struct record *record,
                        struct save_walk *walk, struct command_writer *writer) {
    const struct data_type *type = databases_type(databases_of(stream), record);
    bool needs_own =
        type->has_own_rebuild || (type->rdb_features != NULL && type->rdb_features(record) != 0);
    if (needs_own && !stream->knows_own_commands) {
        write_whole(stream, record, writer);
        return true;
    }
    if (needs_own) atomic_store(&stream->has_own_commands, true);
    writer->key = record_key(record);
    if (!type->rebuild_step(record, walk, writer)) return false;
    if (record_has_deadline(record)) {
        command_writer_begin(writer, "PEXPIREAT");
        command_writer_add_number(writer, record_deadline_ms(record));
    }
    return true;
}

static bool queue_piece(struct slot_stream *stream, unsigned db, const struct record *record,
                        struct save_walk *walk) {
    struct command_writer writer;
    writer_init(&writer, stream);
    bool is_done = write_piece(stream, record, walk, &writer);
    writer_finish(&writer, stream, db, false);
    return is_done;
}

void slot_stream_add_effect(struct slot_stream *stream, uint16_t slot, unsigned db,
                            struct bytes effect) {
    if (stream->phases[slot] == SLOT_AHEAD) return;
    pthread_mutex_lock(&stream->lock);
    slot_queue_add(stream->phases[slot] == SLOT_IN_WALK ? &stream->held : &stream->ready, db,
                   effect, 1);
    stream->writer_bytes += effect.len;
    pthread_mutex_unlock(&stream->lock);
    wake(stream);
}

struct slot_chunk *slot_stream_take(struct slot_stream *stream) {
    pthread_mutex_lock(&stream->lock);
    struct slot_chunk *chunk = slot_queue_take(&stream->ready);
    pthread_mutex_unlock(&stream->lock);
    return chunk;
}

struct slot_stream_state slot_stream_state(struct slot_stream *stream) {
    pthread_mutex_lock(&stream->lock);
    struct slot_stream_state state = {
        .ready_bytes = stream->ready.bytes,
        .held_bytes = stream->held.bytes + atomic_load(&stream->orphan_bytes),
        .writer_bytes = stream->writer_bytes,
        .is_wanted = atomic_load(&stream->wanted_count) > 0,
        .is_aborted = stream->is_aborted,
        .has_own_commands = atomic_load(&stream->has_own_commands),
    };
    pthread_mutex_unlock(&stream->lock);
    return state;
}

/* -- huge values; the walk's slot is locked -- */

/* Finds a value that is still in the keyspace. */
static struct stream_value *find_value(const struct slot_stream *stream, unsigned db,
                                       const struct key *key) {
    for (struct stream_value *value = stream->values; value != NULL; value = value->next) {
        if (value->db == db && value->orphan == NULL && bytes_equal(value->key.name, key->name))
            return value;
    }
    return NULL;
}

static struct stream_value *find_or_add_value(struct slot_stream *stream, unsigned db,
                                              const struct key *key) {
    struct stream_value *value = find_value(stream, db, key);
    if (value != NULL) return value;
    value = ledger_alloc_zero(LEDGER_SLOT_MOVES, sizeof(*value) + key->name.len);
    if (key->name.len > 0) memcpy(value->name, key->name.data, key->name.len);
    value->key = (struct key){bytes_of(value->name, key->name.len), key->order, key->slot};
    value->db = db;
    value->next = stream->values;
    stream->values = value;
    return value;
}

static void release_waiters(struct slot_stream *stream, struct stream_value *value) {
    if (!value->is_wanted) return;
    value->is_wanted = false;
    atomic_fetch_sub(&stream->wanted_count, 1);
    session_host_retry_paused(stream->pass->modules->host);
}

static void drop_value(struct slot_stream *stream, struct stream_value *value) {
    struct stream_value **link = &stream->values;
    while (*link != value)
        link = &(*link)->next;
    *link = value->next;
    release_waiters(stream, value);
    atomic_fetch_sub(&stream->orphan_bytes, value->orphan_bytes);
    if (value->orphan != NULL) keyspace_orphan_unref(value->orphan);
    ledger_free(LEDGER_SLOT_MOVES, value);
}

/* The oldest value for which a command waits, or else the oldest. */
static struct stream_value *next_value(const struct slot_stream *stream) {
    struct stream_value *chosen = stream->values;
    for (struct stream_value *value = chosen; value != NULL; value = value->next) {
        if (value->is_wanted || !chosen->is_wanted) chosen = value;
    }
    return chosen;
}

static bool is_passed(const struct slot_stream *stream, unsigned db, uint64_t order) {
    return db != stream->db ? db < stream->db : order < stream->place;
}

static void step_value(struct slot_stream *stream, struct stream_value *value) {
    struct record *record =
        value->orphan != NULL
            ? value->orphan->record
            : keyspace_find(databases_keyspace(databases_of(stream), value->db, value->key.slot),
                            &value->key);
    ASSERT(record != NULL);
    if (!queue_piece(stream, value->db, record, &value->walk)) return;
    if (value->orphan == NULL && !is_passed(stream, value->db, value->key.order))
        record_set_marks(record, record_marks(record) | stream->pass->base.mark);
    drop_value(stream, value);
}

/* -- what the keyspace calls; the slot is locked -- */

static struct slot_stream *walker_of(struct keyspace_pass *base, uint16_t slot) {
    return ((struct slot_pass *)base)->walkers[slot];
}

static bool is_behind(struct keyspace_pass *base, const struct keyspace *keyspace, uint16_t slot,
                      uint64_t order) {
    const struct slot_stream *stream = walker_of(base, slot);
    if (stream == NULL || stream->is_aborted) return true;
    unsigned db = keyspace_database(keyspace);
    for (const struct stream_value *value = stream->values; value != NULL; value = value->next) {
        if (value->db == db && value->key.order == order && value->orphan == NULL) return false;
    }
    return is_passed(stream, db, order);
}

/* A huge value gets here only with a command that can't wait, which then pays for the rest. */
static void save_preimage(struct keyspace_pass *base, struct keyspace *keyspace,
                          const struct key *key, struct record *record) {
    struct slot_stream *stream = walker_of(base, key->slot);
    unsigned db = keyspace_database(keyspace);
    if (find_value(stream, db, key) != NULL || keyspace_is_huge(databases_of(stream), record)) {
        struct stream_value *value = find_or_add_value(stream, db, key);
        while (!queue_piece(stream, db, record, &value->walk)) {
        }
        drop_value(stream, value);
    } else {
        struct command_writer writer;
        writer_init(&writer, stream);
        write_whole(stream, record, &writer);
        writer_finish(&writer, stream, db, true);
    }
    wake(stream);
}

static void take_orphan(struct keyspace_pass *base, struct keyspace *keyspace,
                        const struct key *key, struct keyspace_orphan *orphan) {
    struct slot_stream *stream = walker_of(base, key->slot);
    struct stream_value *value = find_or_add_value(stream, keyspace_database(keyspace), key);
    value->orphan = orphan;
    value->orphan_bytes = keyspace_orphan_charge(orphan, LEDGER_SLOT_MOVES);
    atomic_fetch_add(&stream->orphan_bytes, value->orphan_bytes);
    release_waiters(stream, value);
}

static bool must_wait(struct keyspace_pass *base, struct keyspace *keyspace, const struct key *key,
                      const struct record *record, enum keyspace_change change) {
    if (change != KEYSPACE_CHANGE_INSIDE || (record_marks(record) & base->mark) != 0 ||
        is_behind(base, keyspace, key->slot, key->order))
        return false;
    struct slot_stream *stream = walker_of(base, key->slot);
    struct stream_value *value = find_or_add_value(stream, keyspace_database(keyspace), key);
    if (!value->is_wanted) atomic_fetch_add(&stream->wanted_count, 1);
    value->is_wanted = true;
    wake(stream);
    return true;
}

/* The keys that were sent and the marks on the others are gone with the keyspace. */
static void put_aside(struct keyspace_pass *base, struct keyspace *keyspace) {
    (void)keyspace;
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        struct slot_stream *stream = walker_of(base, (uint16_t)slot);
        if (stream != NULL) slot_stream_abort(stream);
    }
}

/* -- the walk -- */

struct step {
    struct slot_stream *stream;
    struct command_writer writer;
};

static void visit(void *arg, struct record *record) {
    struct step *step = arg;
    struct slot_stream *stream = step->stream;
    unsigned marks = record_marks(record);
    unsigned mark = stream->pass->base.mark;
    if ((marks & mark) != 0) { // Sent before a change, or created after the walk entered the slot.
        record_set_marks(record, marks & ~mark);
    } else if (stream->is_aborted) {
        return;
    } else if (keyspace_is_huge(databases_of(stream), record)) {
        struct key key;
        key_init(&key, databases_of(stream), record_key(record));
        find_or_add_value(stream, stream->db, &key);
    } else {
        write_whole(stream, record, &step->writer);
    }
}

static void step_table(struct slot_stream *stream) {
    struct databases *databases = databases_of(stream);
    uint16_t slot = (uint16_t)stream->slot;
    const struct keyspace *keyspace = databases_keyspace_if_any(databases, stream->db, slot);
    const struct table *table = keyspace == NULL ? NULL : keyspace_table(keyspace, slot);
    if (table != NULL && table->count > 0) {
        struct step step = {.stream = stream};
        writer_init(&step.writer, stream);
        for (int i = 0; i < BUCKETS_A_STEP; i++) {
            uint64_t to = table_place_after(table, stream->place, 1);
            table_walk(table, stream->place, to, databases_hasher(databases), visit, &step);
            stream->place = to;
            if (to == 0 || command_writer_is_full(&step.writer)) break;
        }
        writer_finish(&step.writer, stream, stream->db, false);
        if (stream->place != 0) return;
    }
    stream->place = 0;
    stream->db = databases_next(databases, stream->db + 1);
}

static void leave_slot(struct slot_stream *stream) {
    pthread_mutex_lock(&stream->lock);
    slot_queue_splice(&stream->ready, &stream->held);
    pthread_mutex_unlock(&stream->lock);
    stream->pass->walkers[stream->slot] = NULL;
    stream->phases[stream->slot] = SLOT_BEHIND;
    stream->db = 0;
    stream->slot++;
}

/* The slot is locked. False: there is nothing to do at the moment. */
static bool step(struct slot_stream *stream) {
    struct slot_stream **walker = &stream->pass->walkers[stream->slot];
    if (*walker != stream) {
        // Another walker is that of an aborted move, which still clears its marks.
        if (*walker != NULL || stream->is_aborted) return false;
        *walker = stream;
        stream->phases[stream->slot] = SLOT_IN_WALK;
    }
    if (stream->values != NULL) {
        step_value(stream, next_value(stream));
    } else if (stream->db < DATABASE_MAX) {
        step_table(stream);
    }
    if (stream->values == NULL && stream->db == DATABASE_MAX) leave_slot(stream);
    return true;
}

bool slot_stream_walk(struct slot_stream *stream, struct dispatch_worker *worker,
                      uint64_t budget_us, bool is_urgent_only) {
    uint64_t began_us = clock_monotonic_us();
    bool goes_on = true;
    while (goes_on && clock_monotonic_us() - began_us < budget_us) {
        struct slot_range run;
        if (!slot_set_next_range(&stream->slots, stream->slot, &run)) return false;
        if (stream->is_aborted && stream->phases[run.first] != SLOT_IN_WALK) return false;
        if (is_urgent_only && atomic_load(&stream->wanted_count) == 0) break;
        if (stream->phases[run.first] != SLOT_IN_WALK) stream->slot = run.first;
        dispatch_lock_slots(worker, &run.first, 1);
        goes_on = step(stream);
        dispatch_unlock_slots(worker);
    }
    return true;
}

/* -- life -- */

struct slot_pass *slot_pass_create(const struct command_modules *modules,
                                   void (*wake_fn)(void *arg), void *arg) {
    ASSERT_PARKED();
    if (databases_pass_count(modules->databases) == PASS_MAX) return NULL;
    struct slot_pass *pass = ledger_alloc_zero(LEDGER_SLOT_MOVES, sizeof(*pass));
    pass->base = (struct keyspace_pass){
        .is_behind = is_behind,
        .save = save_preimage,
        .take = take_orphan,
        .must_wait = must_wait,
        .put_aside = put_aside,
    };
    pass->modules = modules;
    pass->wake = wake_fn;
    pass->wake_arg = arg;
    ASSERT(databases_attach_pass(modules->databases, &pass->base));
    dispatcher_set_admission(modules->dispatcher, ADMISSION_PASS, true);
    return pass;
}

void slot_pass_destroy(struct slot_pass *pass) {
    ledger_free(LEDGER_SLOT_MOVES, pass);
}

bool slot_pass_release(struct slot_pass *pass) {
    ASSERT_PARKED();
    if (pass->stream_count > 0) return false;
    databases_detach_pass(pass->modules->databases, &pass->base);
    if (databases_pass_count(pass->modules->databases) == 0)
        dispatcher_set_admission(pass->modules->dispatcher, ADMISSION_PASS, false);
    slot_pass_destroy(pass);
    return true;
}

struct slot_stream *slot_stream_create(struct slot_pass *pass, const struct slot_set *slots,
                                       bool knows_own_commands) {
    ASSERT_PARKED();
    pass->stream_count++;
    struct slot_stream *stream = ledger_alloc_zero(LEDGER_SLOT_MOVES, sizeof(*stream));
    stream->pass = pass;
    stream->knows_own_commands = knows_own_commands;
    stream->slots = *slots;
    pthread_mutex_init(&stream->lock, NULL);
    return stream;
}

void slot_stream_abort(struct slot_stream *stream) {
    ASSERT_PARKED();
    stream->is_aborted = true;
    while (stream->values != NULL)
        drop_value(stream, stream->values);
    wake(stream);
}

static void free_job(void *arg) {
    struct slot_stream *stream = arg;
    slot_queue_deinit(&stream->ready);
    slot_queue_deinit(&stream->held);
    pthread_mutex_destroy(&stream->lock);
    ledger_free(LEDGER_SLOT_MOVES, stream);
}

void slot_stream_destroy(struct slot_stream *stream) {
    if (stream == NULL) return;
    while (stream->values != NULL)
        drop_value(stream, stream->values);
    stream->pass->stream_count--;
    databases_defer(databases_of(stream), free_job, stream);
}
