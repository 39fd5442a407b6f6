#include "server/search/aggregate/cursors.h"

#include <errno.h>
#include <pthread.h>

#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/base/murmur.h"
#include "server/base/rng.h"
#include "server/fanout/fanout.h"
#include "server/keyspace/keyspace.h"
#include "server/search/catalog/catalog.h"
#include "server/search/room.h"

enum { ID_NODE_BITS = 20, ID_RANDOM_BITS = 32 };

struct cursor {
    struct cursor *next;
    uint64_t id;
    uint64_t expires_at_ms;
    size_t memory_bytes;
    unsigned references; /* One for the list, and one for each cursors_find. */

    pthread_mutex_t mutex; /* For the rest. It is held while the disk is read. */
    bool has_ended;
    struct cursor_spec spec;
    uint8_t names[]; /* Of the user and the index. */
};

struct cursors {
    const struct fanout *fanout;
    struct row_disk disk;
    pthread_mutex_t mutex; /* For the rest. */
    struct cursor *first;
    size_t held_bytes;
};

struct cursors *cursors_create(struct fanout *fanout, struct databases *databases) {
    struct cursors *cursors = mem_alloc(sizeof(*cursors));
    *cursors = (struct cursors){.fanout = fanout,
                                .disk = {.defer = databases_defer, .databases = databases},
                                .mutex = MUTEX_INITIALIZER(LOCK_SEARCH_CURSORS)};
    fanout_register(fanout, &cursor_service, cursors);
    fanout_register(fanout, &cursor_part_service, cursors);
    return cursors;
}

struct row_disk *cursors_disk(struct cursors *cursors) {
    return &cursors->disk;
}

static void unref(struct cursor *cursor) {
    if (--cursor->references > 0) return;
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    run_merger_deinit(&cursor->spec.rows);
    ledger_leave(account);
    pthread_mutex_destroy(&cursor->mutex);
    ledger_free(LEDGER_CLIENTS, cursor);
}

static void drop(struct cursors *cursors, struct cursor **link) {
    struct cursor *cursor = *link;
    *link = cursor->next;
    cursors->held_bytes -= cursor->memory_bytes;
    unref(cursor);
}

void cursors_destroy(struct cursors *cursors) {
    if (cursors == NULL) return;
    cursors->disk.defer = NULL;
    while (cursors->first != NULL)
        drop(cursors, &cursors->first);
    pthread_mutex_destroy(&cursors->mutex);
    mem_free(cursors);
}

void cursors_at_fork(struct cursors *cursors, enum fork_phase phase) {
    if (phase == FORK_BEFORE) {
        pthread_mutex_lock(&cursors->mutex);
        return;
    }
    // The child lacks the threads that are using cursors.
    for (struct cursor *cursor = cursors->first; cursor != NULL; cursor = cursor->next)
        if (phase == FORK_IN_CHILD && cursor->references > 1) cursor->expires_at_ms = 0;
    pthread_mutex_unlock(&cursors->mutex);
}

void cursors_tick(struct cursors *cursors, const struct catalog *catalog, uint64_t now_ms) {
    pthread_mutex_lock(&cursors->mutex);
    for (struct cursor **link = &cursors->first; *link != NULL;) {
        const struct cursor_spec *spec = &(*link)->spec;
        if ((now_ms > (*link)->expires_at_ms && (*link)->references == 1) ||
            catalog_find(catalog, spec->db, spec->index_name) == NULL) {
            drop(cursors, link);
        } else {
            link = &(*link)->next;
        }
    }
    pthread_mutex_unlock(&cursors->mutex);
}

static bool is_of_index(const struct cursor *cursor, uint32_t db, struct bytes name) {
    return cursor->spec.db == db && bytes_equal(cursor->spec.index_name, name);
}

static size_t count_of_index(const struct cursors *cursors, uint32_t db, struct bytes name) {
    size_t count = 0;
    for (const struct cursor *cursor = cursors->first; cursor != NULL; cursor = cursor->next)
        count += !cursor->spec.is_part && is_of_index(cursor, db, name);
    return count;
}

size_t cursors_count(struct cursors *cursors, uint32_t db, struct bytes index_name) {
    pthread_mutex_lock(&cursors->mutex);
    size_t count = count_of_index(cursors, db, index_name);
    pthread_mutex_unlock(&cursors->mutex);
    return count;
}

size_t cursors_count_all(struct cursors *cursors) {
    size_t count = 0;
    pthread_mutex_lock(&cursors->mutex);
    for (const struct cursor *cursor = cursors->first; cursor != NULL; cursor = cursor->next)
        count += !cursor->spec.is_part;
    pthread_mutex_unlock(&cursors->mutex);
    return count;
}

/* -- making a cursor -- */

/* The link to the cursor, or the null one at the end of the list. */
static struct cursor **find(struct cursors *cursors, uint64_t id) {
    struct cursor **link = &cursors->first;
    while (*link != NULL && (*link)->id != id)
        link = &(*link)->next;
    return link;
}

static uint64_t hash_of_node(const struct node_id *node) {
    return murmur_hash32(bytes_of(node->text, NODE_ID_LENGTH), 0) % (1u << ID_NODE_BITS);
}

bool cursor_may_be_on(uint64_t id, const struct node_id *node) {
    return id >> ID_RANDOM_BITS == hash_of_node(node);
}

/* Random, so that an id from before a restart does not name a new cursor. */
static uint64_t new_id(struct cursors *cursors, const struct node_id *node) {
    for (;;) {
        uint32_t bits;
        rng_fill_from_os(&bits, sizeof(bits));
        uint64_t id = hash_of_node(node) << ID_RANDOM_BITS | bits;
        if (id != 0 && *find(cursors, id) == NULL) return id;
    }
}

static bool fits(size_t bytes, const struct row_file *file, struct buffer *error) {
    // Closing clients frees no cursor, so abandoned ones must leave the clients some of their memory.
    size_t bytes_max = search_room_bound(CURSORS_BYTES_MAX);
    if (bytes <= bytes_max) return true;
    buffer_append_format(error, "The cursors of this node would exceed %zu bytes", bytes_max);
    if (file->write_error != 0)
        buffer_append_format(error, ", and no temporary file can be written: %s",
                             strerror(file->write_error));
    return false;
}

bool cursor_file_fits(const struct row_file *file, struct buffer *error) {
    return fits(row_file_memory_bytes(file), file, error);
}

bool cursor_fail_reading(struct buffer *error) {
    buffer_append_format(error, "ERR The rows of the cursor can't be read: %s", strerror(errno));
    return false;
}

static bool is_within_limits(const struct cursors *cursors, const struct cursor_spec *spec,
                             struct buffer *error) {
    if (!fits(cursors->held_bytes, &spec->rows.file, error)) return false;
    if (count_of_index(cursors, spec->db, spec->index_name) <= CURSORS_OF_INDEX_MAX) return true;
    buffer_append_format(error, "Too many cursors: an index may have %u on a node",
                         CURSORS_OF_INDEX_MAX);
    return false;
}

uint64_t cursors_take(struct cursors *cursors, const struct cursor_spec *spec, uint64_t now_ms,
                      struct buffer *error) {
    struct cursor *cursor =
        ledger_alloc(LEDGER_CLIENTS, sizeof(*cursor) + spec->index_name.len + spec->user.len);
    *cursor = (struct cursor){.expires_at_ms = now_ms + spec->idle_ms,
                              .memory_bytes = run_merger_memory_bytes(&spec->rows),
                              .references = 1,
                              .mutex = MUTEX_INITIALIZER(LOCK_SEARCH_CURSOR),
                              .spec = *spec};
    bytes_put(bytes_put(cursor->names, spec->user), spec->index_name);
    cursor->spec.user.data = cursor->names;
    cursor->spec.index_name.data = cursor->names + spec->user.len;
    struct node_id node = fanout_own_node(cursors->fanout);

    pthread_mutex_lock(&cursors->mutex);
    uint64_t id = cursor->id = new_id(cursors, &node);
    cursor->next = cursors->first;
    cursors->first = cursor;
    cursors->held_bytes += cursor->memory_bytes;
    bool is_kept = is_within_limits(cursors, spec, error);
    if (!is_kept) drop(cursors, &cursors->first);
    pthread_mutex_unlock(&cursors->mutex);
    return is_kept ? id : 0;
}

/* -- using a cursor -- */

bool cursors_release_part(struct cursors *cursors, uint64_t id, struct row_file *out) {
    pthread_mutex_lock(&cursors->mutex);
    struct cursor **link = find(cursors, id);
    bool is_here = *link != NULL && (*link)->spec.is_part && (*link)->references == 1;
    if (is_here) {
        *out = (*link)->spec.rows.file;
        (*link)->spec.rows.file = (struct row_file){0};
        drop(cursors, link);
    }
    pthread_mutex_unlock(&cursors->mutex);
    return is_here;
}

struct cursor *cursors_find(struct cursors *cursors, uint64_t id, const struct cursor_spec *wanted,
                            uint64_t now_ms) {
    pthread_mutex_lock(&cursors->mutex);
    struct cursor *cursor = *find(cursors, id);
    bool is_found = cursor != NULL && now_ms <= cursor->expires_at_ms &&
                    is_of_index(cursor, wanted->db, wanted->index_name) &&
                    bytes_equal(cursor->spec.user, wanted->user) &&
                    cursor->spec.is_part == wanted->is_part;
    if (is_found) {
        cursor->expires_at_ms = now_ms + cursor->spec.idle_ms;
        cursor->references++;
    }
    pthread_mutex_unlock(&cursors->mutex);
    return is_found ? cursor : NULL;
}

bool cursor_is_on_disk(const struct cursor *cursor) {
    return cursor->spec.rows.file.blocks.len > 0;
}

void cursors_use(struct cursors *cursors, struct cursor *cursor,
                 bool (*use)(void *arg, struct cursor_spec *spec), void *arg) {
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    pthread_mutex_lock(&cursor->mutex);
    bool has_ended = cursor->has_ended || !use(arg, &cursor->spec);
    cursor->has_ended = has_ended;
    pthread_mutex_unlock(&cursor->mutex);
    ledger_leave(account);

    pthread_mutex_lock(&cursors->mutex);
    struct cursor **link = find(cursors, cursor->id);
    bool is_listed = *link == cursor;
    unref(cursor);
    if (has_ended && is_listed) drop(cursors, link);
    pthread_mutex_unlock(&cursors->mutex);
}
