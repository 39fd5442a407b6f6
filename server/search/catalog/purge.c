/* Deletes the documents of an index, for FT.DROPINDEX with DD. */
#include <endian.h>

#include "server/base/mem.h"
#include "server/dispatch/execution/command_room.h"
#include "server/search/catalog/catalog_internal.h"
#include "server/types/json/json.h"

enum { STEP_KEYS = 4096, DEL_FRAME_BYTES = 32 };

/* The keys are listed first, because each deletion changes the index. */
struct purge {
    struct buffer keys; /* Each is a size_t, and so many bytes. */
    size_t key_count;
    size_t at;
    unsigned type; /* Of the documents. */
};

static void note_key(void *arg, struct bytes key) {
    struct purge *purge = arg;
    if (!command_room_grow_buffer(&purge->keys, sizeof(key.len) + key.len)) return;
    buffer_append(&purge->keys, &key.len, sizeof(key.len));
    buffer_append_bytes(&purge->keys, key);
    purge->key_count++;
}

/* False after an error reply. */
static bool list_keys(struct purge *purge, struct command_context *context,
                      const struct schema *schema) {
    const struct catalog_listener *listener = &context_modules(context)->catalog->listener;
    purge->type = schema->is_json ? RECORD_JSON : RECORD_HASH;
    if (listener->each_key != NULL)
        listener->each_key(listener->state, context->session->db, schema, note_key, purge);
    return command_room_check(context);
}

/* `slots` may be NULL for all. */
static void delete_keys(struct purge *purge, struct command_context *context,
                        const struct slot_set *slots, size_t max) {
    context->keyspace = databases_whole(context->databases, context->session->db);
    for (; max > 0 && purge->at < purge->keys.len; max--) {
        struct bytes name = {.data = purge->keys.data + purge->at + sizeof(name.len)};
        memcpy(&name.len, purge->keys.data + purge->at, sizeof(name.len));
        purge->at += sizeof(name.len) + name.len;
        struct key key = context_key_anywhere(context, name);
        struct table_entry entry;
        if (slots != NULL && !slot_set_has(slots, key.slot)) continue;
        // Between two steps the key may have got a value that is no document.
        if (!context_find_for_write(context, &key, &entry) ||
            record_type(entry.record) != purge->type)
            continue;
        context_unlink(context, &key, &entry);
        context_changed(context, &key, EVENT_GENERIC, "del");
        context_propagate(context, (const struct bytes[]){BYTES_LITERAL("DEL"), name}, 2);
    }
}

bool purge_now(struct command_context *context, const struct schema *schema) {
    struct purge purge = {0};
    bool has_room = list_keys(&purge, context, schema) &&
                    command_room_require_effects(
                        context, purge.keys.len + purge.key_count * DEL_FRAME_BYTES, 0);
    if (has_room) delete_keys(&purge, context, NULL, SIZE_MAX);
    buffer_deinit(&purge.keys);
    return has_room;
}

/* -- In a cluster. The request is the digest of the contents, and the index's name. -- */

void purge_encode_request(const struct schema *schema, struct buffer *out) {
    uint64_t digest = htole64(schema->contents_digest);
    buffer_append(out, &digest, sizeof(digest));
    buffer_append_bytes(out, schema->name);
}

/* Another definition under the same name would select other keys. */
static const struct schema *find_requested(const struct fanout_task *task) {
    uint64_t digest;
    if (task->request.len < sizeof(digest)) return NULL;
    memcpy(&digest, task->request.data, sizeof(digest));
    const struct schema *schema =
        catalog_find(task->service_state, task->db, bytes_from(task->request, sizeof(digest)));
    return schema != NULL && schema->contents_digest == le64toh(digest) ? schema : NULL;
}

static enum fanout_progress serve_purge(struct fanout_task *task, struct command_context *context) {
    if (task->state == NULL) {
        const struct schema *schema = find_requested(task);
        if (schema == NULL) {
            reply_error(context->reply,
                        "TRYAGAIN The index has changed while its documents were deleted");
            return FANOUT_DONE;
        }
        task->state = mem_alloc_zero(sizeof(struct purge));
        if (!list_keys(task->state, context, schema)) return FANOUT_DONE;
    }
    struct purge *purge = task->state;
    delete_keys(purge, context, task->slots, STEP_KEYS);
    return purge->at < purge->keys.len ? FANOUT_AGAIN : FANOUT_DONE;
}

static void release_purge(void *state) {
    struct purge *purge = state;
    buffer_deinit(&purge->keys);
    mem_free(purge);
}

const struct fanout_service purge_service = {
    .name = "catalog-purge",
    .types = 1u << RECORD_HASH | 1u << RECORD_JSON,
    .is_write = true,
    .step = serve_purge,
    .release = release_purge,
};
