/* Publishes the changes of a live index: applies them, or queues them behind its readers. */
#include <sched.h>

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/thread.h"
#include "server/index/vector/vector_index.h"
#include "server/search/indexing/live_index_internal.h"
#include "server/search/room.h"

enum {
    QUEUE_BYTES_MAX = 64 << 20,
    LONG_QUEUE_CHANGES = 64,
    SMALL_DOCUMENT_BYTES = 320,
    WRITER_PATIENCE_US =
        100000, /* The age of a full queue at which writers interrupt the readers. */
};

/* -- the queue; the mutex is held -- */

size_t change_bytes(const struct change *change) {
    if (change->kind == CHANGE_PUT || change->kind == CHANGE_COUNT)
        return sizeof(*change) + index_document_bytes(change->document);
    return sizeof(*change) + (change->kind == CHANGE_REMOVE ? change->key.len : 0);
}

static void add_pending(struct live_index *index, const struct index_document *document) {
    struct index_entry entry;
    if (index_find(index->contents, index_document_key(document), &entry)) return;
    if (index->pending == NULL)
        index->pending = index_create(index->schema, databases_seed(index->databases));
    index_put(index->pending, document);
}

static void remove_pending(struct live_index *index, struct bytes key) {
    if (!index_remove(index->pending, key) ||
        index_count(index->pending, &(struct index_scope){0}) > 0)
        return;
    index_destroy(index->pending);
    index->pending = NULL;
}

static void sweep(struct live_index *index) {
    if (!atomic_load(&index->may_have_expired)) return;
    int64_t now_ms =
        atomic_load(&index->sweeps_expired_keys) ? (int64_t)clock_wall_ms() : BEFORE_ALL_EXPIRY;
    if (index_remove_expired(index->contents, now_ms, &index->lapsed)) return;
    atomic_store(&index->sweeps_expired_keys, false);
    atomic_store(&index->may_have_expired, false);
}

static void update_lapsed(struct live_index *index, const struct change *change, struct bytes key) {
    if (change->read_as_of_ms > 0)
        lapsed_keys_add(&index->lapsed, key, change->read_as_of_ms,
                        databases_seed(index->databases));
    else if (index->lapsed != NULL)
        lapsed_keys_remove(&index->lapsed, key);
}

/* Queries wait for the queue, and expiry or a slot move can add thousands of removals in a moment. Marked
 * documents are also cheaper to remove, if they are many. */
static void remove_document(struct live_index *index, const struct change *change) {
    if (change->is_write &&
        (change->is_hidden || index->queue.changes.len > LONG_QUEUE_CHANGES * sizeof(*change))) {
        index_mark_expired(index->contents, change->key);
        if (change->is_hidden) atomic_store(&index->is_losing_slots, true);
        atomic_store(&index->may_have_expired, true);
    } else {
        index_remove(index->contents, change->key);
    }
}

static bool admit_scanned(void *arg, struct bytes key) {
    struct live_index *index = arg;
    const struct live_segment *segment = index->queue.segment;
    if (name_set_has(&segment->changed_keys, key)) return false;
    if (index->pending != NULL) remove_pending(index, key);
    return true;
}

static bool merge_step(struct live_index *index) {
    const struct live_segment *segment = index->queue.segment;
    return segment_merge_step(segment->contents, index->contents, admit_scanned, index);
}

/* Takes the change. */
static void apply(struct live_index *index, const struct change *change) {
    switch (change->kind) {
    case CHANGE_PUT:
        if (index->pending != NULL) remove_pending(index, index_document_key(change->document));
        update_lapsed(index, change, index_document_key(change->document));
        index_put(index->contents, change->document);
        index_document_destroy(change->document);
        // New documents could otherwise arrive faster than expired ones go.
        if (change->alters_digests) sweep(index);
        break;
    case CHANGE_REMOVE:
        if (index->pending != NULL) remove_pending(index, change->key);
        update_lapsed(index, change, change->key);
        remove_document(index, change);
        mem_free((void *)change->key.data);
        break;
    case CHANGE_COUNT:
        // A scan that only counts does not complete a document of the contents.
        if (change->read_as_of_ms != 0)
            update_lapsed(index, change, index_document_key(change->document));
        add_pending(index, change->document);
        index_document_destroy(change->document);
        return;
    case CHANGE_OLD_VALUE:
        kept_value_unref(change->old_value);
        mem_free((void *)change->key.data);
        return;
    case CHANGE_EDIT:
        change->edit->run(change->edit->arg, index->contents);
        change->edit->is_done = true;
        break;
    case CHANGE_SWEEP:
        index->queue.sweep_count--;
        return sweep(index);
    case CHANGE_MERGE: // changes_drain has done its steps.
        break;
    case CHANGE_LINK:
        vector_index_link(change->vectors, change->plan);
        break;
    }
    if (index->has_graphs) atomic_store(&index->may_have_unlinked, true);
}

void changes_apply_batch(struct live_index *index) {
    if (index->batch_count == 0) return;
    enum ledger_account account = ledger_enter(LEDGER_DATA);
    index_prefetch(index->contents, index->batch, index->batch_count);
    for (size_t i = 0; i < index->batch_count; i++)
        apply(index, &(struct change){.kind = CHANGE_PUT, .document = index->batch[i]});
    index->batch_count = 0;
    ledger_leave(account);
}

/* Eviction must see the memory of a removal, and linkers must see a vector, so these are not delayed. */
static void apply_soon(struct live_index *index, const struct change *change) {
    if (change->kind == CHANGE_PUT && !index->has_graphs && change->read_as_of_ms <= 0 &&
        index_document_bytes(change->document) <= SMALL_DOCUMENT_BYTES) {
        index->batch[index->batch_count++] = change->document;
        if (index->batch_count == INDEX_PREFETCH_MAX) changes_apply_batch(index);
    } else {
        changes_apply_batch(index);
        apply(index, change);
    }
}

size_t changes_queued_count(const struct live_index *index) {
    return index->queue.changes.len / sizeof(struct change) - index->queue.applied_count;
}

void changes_enqueue(struct live_index *index, const struct change *change) {
    if (index->queue.changes.len == 0) {
        index->queue.since_us = clock_monotonic_us();
        index->queue.is_closed = false;
        memset(index->queue.altered_keys, 0, sizeof(index->queue.altered_keys));
    }
    index->queue.altered_keys[change->key_hash / 64] |= (uint64_t)change->alters_digests
                                                        << change->key_hash % 64;
    buffer_append(&index->queue.changes, change, sizeof(*change));
    index->queue.bytes += change_bytes(change);
}

bool changes_can_drain(const struct live_index *index) {
    return index->reader_count == 0 && index->queue.changes.len > 0;
}

void changes_drain(struct live_index *index, size_t most) {
    const struct change *changes = (const struct change *)index->queue.changes.data;
    for (size_t left = min_u64(most, changes_queued_count(index)); left > 0; left--) {
        const struct change *change = &changes[index->queue.applied_count];
        if (change->kind == CHANGE_MERGE && !merge_step(index)) return;
        index->queue.applied_count++;
        index->queue.bytes -= change_bytes(change);
        apply(index, change);
    }
    if (changes_queued_count(index) > 0) return;
    buffer_deinit(&index->queue.changes);
    index->queue.applied_count = 0;
    index->queue.segment = NULL;
    readers_admit_waiting(index);
    pthread_cond_broadcast(&index->changed);
}

void changes_drain_until(struct live_index *index, uint64_t until_us) {
    while (changes_can_drain(index)) {
        enum ledger_account account = ledger_enter(LEDGER_DATA);
        changes_drain(index, DRAIN_BATCH);
        ledger_leave(account);
        if (!changes_can_drain(index) || clock_monotonic_us() >= until_us) break;
        // A mutex is not fair: without the yield, a worker could wait for the whole queue.
        live_index_unlock(index);
        sched_yield();
        live_index_lock(index);
    }
}

void changes_discard(struct live_index *index) {
    for (size_t i = 0; i < index->batch_count; i++)
        index_document_destroy(index->batch[i]);
    // Only a merge leaves a queue behind, and no reader has added links or edits to that.
    while (changes_queued_count(index) > 0) {
        const struct change *change =
            (const struct change *)index->queue.changes.data + index->queue.applied_count++;
        if (change->kind == CHANGE_PUT || change->kind == CHANGE_COUNT)
            index_document_destroy(change->document);
        if (change->kind == CHANGE_REMOVE) mem_free((void *)change->key.data);
    }
    buffer_deinit(&index->queue.changes);
}

/* -- writers -- */

struct value_digests live_index_digests(struct live_index *index, const struct key *key) {
    struct index_entry entry = {0};
    uint16_t hash = live_index_hash_key(key);
    live_index_lock(index);
    changes_apply_batch(index);
    if (index->queue.changes.len == 0 ||
        (index->queue.altered_keys[hash / 64] >> hash % 64 & 1) == 0)
        index_find(index->contents, key->name, &entry);
    live_index_unlock(index);
    return entry.digests;
}

static void tell_segments(struct live_index *index, const struct change *change) {
    if (change->kind == CHANGE_PUT)
        segments_note_change(index, index_document_key(change->document));
    if (change->kind == CHANGE_REMOVE) segments_note_change(index, change->key);
}

static void tell_snapshots(struct live_index *index, const struct change *change) {
    bool is_put = change->kind == CHANGE_PUT;
    struct bytes key = is_put ? index_document_key(change->document) : change->key;
    for (struct index_snapshot *each = index->admitted; each != NULL; each = each->next) {
        changed_keys_add(&each->changed_keys, key, is_put ? NULL : change->old_value);
        atomic_store(&each->has_changes, true);
    }
}

static void await_queue_room(struct live_index *index) {
    while (index->reader_count > 0 && index->queue.bytes > search_room_bound(QUEUE_BYTES_MAX)) {
        uint64_t until_us = index->queue.since_us + WRITER_PATIENCE_US;
        if (clock_monotonic_us() < until_us) {
            thread_wait_until(&index->changed, &index->mutex, until_us);
        } else {
            readers_interrupt(index, INTERRUPTED_BY_FULL_QUEUE);
            pthread_cond_wait(&index->changed, &index->mutex);
        }
    }
}

void live_index_publish(struct live_index *index, const struct change *changes, size_t count) {
    live_index_lock(index);
    await_queue_room(index);
    if (changes[0].is_write && exclusive_is_mine()) index->parked_writes++;
    bool is_idle = index->reader_count == 0 && index->queue.changes.len == 0;
    for (const struct change *change = changes; change < changes + count; change++) {
        if (index->admitted != NULL && change->is_write) tell_snapshots(index, change);
        if (index->segment_count > 0) tell_segments(index, change);
        if (is_idle || change->kind == CHANGE_OLD_VALUE) {
            apply_soon(index, change);
        } else {
            changes_enqueue(index, change);
        }
    }
    // Writers apply more than they add, or they could keep the queue from ever becoming empty.
    if (changes_can_drain(index)) changes_drain(index, 2 * count);
    live_index_unlock(index);
}

bool live_index_is_congested(struct live_index *index) {
    enum { SHARE_OF_SCANS = 32 };
    live_index_lock(index);
    bool is_congested = index->queue.bytes > search_room_bound(QUEUE_BYTES_MAX) / SHARE_OF_SCANS;
    live_index_unlock(index);
    return is_congested;
}
