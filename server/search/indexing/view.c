#include "server/search/indexing/view.h"

#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/minmax.h"
#include "server/keyspace/key.h"
#include "server/structs/arena.h"

enum {
    EXPIRED_BATCH = 256,
    FEW_EXPIRED = 4,           /* Removing so many documents is cheaper than hiding them. */
    WORKER_HIDDEN_MAX = 20000, /* Hiding more would hold up a worker's other clients. */
    RETRY_US = 1000,
    FEW_DOCUMENTS = 2000, /* FT.ALTER reads so many again in about a tenth of a second. */
};

/* -- keys -- */

static void begin_turn(const struct index_view *view) {
    if (view->thread == VIEW_ON_POOL) turn_begin(view->turn);
}

static void end_turn(const struct index_view *view) {
    if (view->thread == VIEW_ON_POOL) turn_end(view->turn);
}

static struct slot_lock *lock_of(const struct index_view *view, const struct key *key) {
    return &databases_slot(view->index->databases, key->slot)->lock;
}

static bool gives_up_at_once(void *arg) {
    (void)arg;
    return true;
}

static void unlock_key(const struct index_view *view, const struct key *key) {
    if (view->thread != VIEW_PARKED) slot_lock_release(lock_of(view, key));
    end_turn(view);
}

/* After VIEW_OK, `*out_record` is the key's present value or NULL, until unlock_key. */
static enum view_status lock_key(const struct index_view *view, struct bytes name,
                                 struct key *out_key, const struct record **out_record) {
    const struct live_index *index = view->index;
    begin_turn(view);
    key_init(out_key, index->databases, index->db, name);
    struct slot_lock *lock = lock_of(view, out_key);
    if (view->thread == VIEW_ON_POOL) turn_lock_slot(lock);
    if (view->thread == VIEW_ON_WORKER && !slot_lock_try(lock) &&
        !slot_lock_wait(lock, gives_up_at_once, NULL))
        return VIEW_BUSY;
    if (index->is_dropped) {
        unlock_key(view, out_key);
        return VIEW_DROPPED;
    }
    *out_record =
        keyspace_find(databases_keyspace(index->databases, index->db, out_key->slot), out_key);
    return VIEW_OK;
}

enum view_status view_read(struct index_view *view, struct bytes name,
                           void (*show)(void *arg, const struct record *record), void *arg) {
    index_snapshot_stop_reading(&view->snapshot);
    struct key key;
    const struct record *record;
    enum view_status status = lock_key(view, name, &key, &record);
    if (status != VIEW_OK) return status;
    bool is_known = index_snapshot_find(&view->snapshot, name, &record) != KEY_LACKS_OLD_VALUE;
    if (is_known) {
        ASSERT(record != NULL);
        show(arg, record);
    }
    unlock_key(view, &key);
    return is_known ? VIEW_OK : VIEW_CONFLICT;
}

/* -- expiry: an expired key may stay for a while, and on a replica until its primary deletes it -- */

struct stale_keys {
    bool skips_placeholders;
    bool has_placeholder;
    struct arena arena;
    struct bytes *names;
    size_t count;
};

static bool collect_key(void *arg, struct bytes key) {
    struct stale_keys *keys = arg;
    keys->names = arena_extend(&keys->arena, keys->names, keys->count, sizeof(*keys->names));
    keys->names[keys->count++] = arena_copy(&keys->arena, key);
    return keys->count < EXPIRED_BATCH;
}

static bool collect_stale(void *arg, const struct index_entry *entry) {
    struct stale_keys *keys = arg;
    if (entry->expires_at_ms == PLACEHOLDER_EXPIRY_MS) {
        if (keys->skips_placeholders) return true;
        keys->has_placeholder = true;
    }
    return collect_key(keys, entry->key);
}

static enum view_status read_again(struct index_view *view, struct bytes name) {
    struct key key;
    struct key_state state = {.key = &key, .now_ms = view->now_ms};
    enum view_status status = lock_key(view, name, &key, &state.record);
    if (status != VIEW_OK) return status;
    struct index_unit *unit = indexer_unit(view->indexer);
    bool is_whole = index_unit_add(unit, view->index, &state);
    index_unit_publish(unit);
    unlock_key(view, &key);
    if (is_whole || view->need != VIEW_NEEDS_DOCUMENTS) return VIEW_OK;
    bytes_to_text(name, view->unfit_key, sizeof(view->unfit_key));
    return VIEW_NO_ROOM;
}

/* A placeholder may stand for a text of megabytes, which would hold up a worker's other clients. */
static enum view_status fill_placeholder(struct index_view *view, struct bytes name) {
    if (view->thread != VIEW_ON_WORKER && indexer_has_room()) return read_again(view, name);
    if (view->thread == VIEW_ON_POOL) usleep(RETRY_US);
    return VIEW_BUSY;
}

/* Closes the view, and reads the keys again. VIEW_CONFLICT: all were read, and the view can be opened anew. */
static enum view_status update_documents(struct index_view *view, struct stale_keys *keys,
                                         uint64_t until_us) {
    view_close(view);
    enum view_status status = VIEW_OK;
    for (size_t i = 0; i < keys->count && status == VIEW_OK; i++) {
        status = keys->has_placeholder ? fill_placeholder(view, keys->names[i])
                                       : read_again(view, keys->names[i]);
        if (status == VIEW_OK && clock_monotonic_us() >= until_us) status = VIEW_BUSY;
    }
    arena_deinit(&keys->arena);
    return status == VIEW_OK ? VIEW_CONFLICT : status;
}

/* After the clock was set back, puts back the documents and fields that have not expired after all. */
static enum view_status check_lapsed(struct index_view *view, uint64_t until_us) {
    const struct lapsed_keys *lapsed = view->index->lapsed;
    if (LIKELY(!lapsed_keys_has_after(lapsed, view->now_ms))) return VIEW_OK;
    // Usually the query is just older than another one, which has removed something meanwhile.
    int64_t now_ms = (int64_t)max_u64((uint64_t)view->now_ms, clock_wall_ms());
    if (!lapsed_keys_has_after(lapsed, now_ms)) return VIEW_OK;
    // The set changes only with the contents, so a query that overtakes would never see its own updates.
    if (view->thread == VIEW_ON_WORKER || view->snapshot.overlay != NULL) {
        view_close(view);
        view->policy = READER_WAITS;
        return view->thread == VIEW_ON_WORKER ? VIEW_BUSY : VIEW_CONFLICT;
    }
    struct stale_keys keys = {0};
    lapsed_keys_each_after(lapsed, now_ms, collect_key, &keys);
    return update_documents(view, &keys, until_us);
}

/* A replica only hides expired keys: its clock may be wrong, and its primary decides when they go. */
static void hide_expired_keys(struct index_view *view, bool keeps_documents) {
    index_snapshot_hide_expired(&view->snapshot, view->now_ms);
    atomic_store(&view->index->sweeps_expired_keys, !keeps_documents);
    if (!keeps_documents) atomic_store(&view->index->may_have_expired, true);
}

/* Hides expired keys, and notes the fields that have expired. If that is not enough, it closes the view, updates
 * some documents, and returns VIEW_CONFLICT. */
static enum view_status check_expiry(struct index_view *view, uint64_t until_us) {
    uint64_t count = index_count_stale(view->snapshot.contents, view->now_ms);
    view->stale_fields = 0;
    if (count == 0 && view->pending == NULL) return VIEW_OK;
    if (count > WORKER_HIDDEN_MAX && view->thread == VIEW_ON_WORKER) {
        view_close(view);
        return VIEW_BUSY;
    }
    bool keeps_documents = indexer_keeps_expired_keys(view->indexer);
    if (count > (keeps_documents ? 0 : FEW_EXPIRED) && !view->hides_nothing) {
        hide_expired_keys(view, keeps_documents);
        uint64_t fields = view->pending != NULL || view->needs_expired_fields
                              ? UINT64_MAX
                              : index_stale_fields(view->snapshot.contents, view->now_ms);
        if (fields != UINT64_MAX) {
            view->stale_fields = fields;
            return VIEW_OK;
        }
    }
    struct stale_keys keys = {.skips_placeholders = view->need != VIEW_NEEDS_DOCUMENTS};
    index_each_stale(view->snapshot.contents, view->now_ms, collect_stale, &keys);
    if (view->pending != NULL) index_each_stale(view->pending, view->now_ms, collect_stale, &keys);
    return keys.count > 0 ? update_documents(view, &keys, until_us) : VIEW_OK;
}

/* -- opening -- */

static bool is_ready(const struct index_view *view) {
    if (view->need == VIEW_NEEDS_COUNT) return indexer_has_counted(view->index);
    if (!view->needs_new_fields && view->index->built_field_count > 0) return true;
    return view->need == VIEW_NEEDS_NOTHING || indexer_slots_left(view->index) == 0;
}

/* The turn is held. */
static enum view_status complete(const struct index_view *view, uint64_t until_us) {
    const struct live_index *index = view->index;
    if (index->is_dropped) return VIEW_DROPPED;
    if (is_ready(view)) return VIEW_OK;
    if (index->is_unfit && (view->need == VIEW_NEEDS_DOCUMENTS || !indexer_has_room()))
        return VIEW_UNFIT;
    if (view->need == VIEW_NEEDS_COUNT) atomic_store(&view->index->is_count_wanted, true);
    if (view->thread == VIEW_ON_WORKER) return VIEW_BUSY;
    if (!indexer_build(view->indexer, index, view->turn, until_us) &&
        view->thread == VIEW_ON_POOL) {
        end_turn(view);
        usleep(RETRY_US); // Memory is short, or other threads have the last steps.
        begin_turn(view);
    }
    if (index->is_dropped) return VIEW_DROPPED;
    return is_ready(view) ? VIEW_OK : VIEW_BUSY;
}

static enum view_status try_open(struct index_view *view, uint64_t until_us) {
    begin_turn(view);
    enum view_status status = complete(view, until_us);
    uint64_t parked_writes = atomic_load(&view->index->parked_writes);
    view->field_count = indexer_slots_left(view->index) == 0 ? view->index->schema->field_count
                                                             : view->index->built_field_count;
    end_turn(view);
    if (status != VIEW_OK) return status;
    bool is_built = view->field_count > 0;
    // An overlay does not follow the pending documents.
    bool must_wait = view->policy == READER_OVERTAKES && !is_built;
    if (!index_snapshot_open(&view->snapshot, view->index, must_wait ? READER_WAITS : view->policy,
                             until_us))
        return VIEW_BUSY;
    // A transaction that contains a query has published its first half, and may still be running.
    if (view->snapshot.parked_writes != parked_writes) {
        view_close(view);
        return VIEW_CONFLICT;
    }
    view->pending = is_built ? NULL : view->index->pending;
    status = check_lapsed(view, until_us);
    return status == VIEW_OK ? check_expiry(view, until_us) : status;
}

enum view_status view_open(struct index_view *view, uint64_t until_us) {
    enum view_status status;
    do {
        status = try_open(view, until_us);
    } while (status == VIEW_CONFLICT && clock_monotonic_us() < until_us);
    return status == VIEW_CONFLICT ? VIEW_BUSY : status;
}

/* -- reading -- */

static bool is_stale(const struct index_view *view, size_t position) {
    return (view->stale_fields & timed_field_bit(position)) != 0;
}

bool view_has_field(const struct index_view *view, size_t position) {
    return position < view->field_count && !is_stale(view, position);
}

bool view_require_field(struct index_view *view, size_t position) {
    view->needs_new_fields |= position >= view->field_count;
    view->needs_expired_fields |= is_stale(view, position);
    return view_has_field(view, position);
}

/* Words without a field leave out a new field until it is built, unless that takes only a moment. Scores depend
 * on the lengths of all texts. */
bool view_require_query(struct index_view *view, const struct query *query, enum scorer scorer) {
    const struct schema *schema = query_schema(query);
    for (size_t i = view->stale_fields != 0 ? 0 : view->field_count; i < schema->field_count; i++) {
        if (view_has_field(view, i)) continue;
        enum field_use use = query_field_use(query, i);
        bool is_needed = use == FIELD_IS_NAMED;
        if (i < view->field_count) {
            is_needed = use != FIELD_IS_UNUSED ||
                        (schema->fields[i].type == FIELD_TEXT && scorer != SCORER_NONE);
        } else if (use == FIELD_IS_IMPLIED) {
            is_needed = view_count(view, &(struct index_scope){0}) <= FEW_DOCUMENTS;
        }
        if (is_needed) return view_require_field(view, i);
    }
    return true;
}

uint64_t view_count(const struct index_view *view, const struct index_scope *scope) {
    return index_count(view->snapshot.contents, scope) +
           (view->pending != NULL ? index_count(view->pending, scope) : 0);
}

void view_close(struct index_view *view) {
    index_snapshot_close(&view->snapshot);
}
