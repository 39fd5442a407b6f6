#include "clusterbus/topology/shared_state.h"

#include "clusterbus/raft/codec.h"

#define ID_BYTES sizeof(uint64_t)

/* ---- Items ---- */

void shared_item_encode(const struct shared_item *item, struct buffer *out) {
    codec_write(out, 1, item->kind);
    codec_write(out, 8, item->version);
    codec_write_string(out, item->name);
    codec_write_string(out, item->value);
}

static struct shared_item read_item(struct codec_reader *reader) {
    struct shared_item item;
    item.kind = (enum shared_kind)codec_read(reader, 1, SHARED_KIND_COUNT - 1);
    item.version = codec_read_counter(reader);
    item.name = codec_read_string(reader, UINT32_MAX);
    item.value = codec_read_string(reader, UINT32_MAX);
    return item;
}

bool shared_item_next(struct bytes *items, struct shared_item *out) {
    struct codec_reader reader = {.rest = *items};
    *out = read_item(&reader);
    *items = reader.rest;
    return !reader.is_bad;
}

static int compare_items(const struct shared_item *a, const struct shared_item *b) {
    return a->kind != b->kind ? (int)a->kind - (int)b->kind : bytes_compare(a->name, b->name);
}

static struct shared_item absent(const struct shared_item *item) {
    return (struct shared_item){.kind = item->kind, .name = item->name, .value = BYTES_LITERAL("")};
}

bool shared_pair_next(struct bytes *left, struct bytes *right, struct shared_pair *out) {
    struct bytes left_rest = *left;
    struct bytes right_rest = *right;
    bool has_left = shared_item_next(&left_rest, &out->left);
    bool has_right = shared_item_next(&right_rest, &out->right);
    if (!has_left && !has_right) return false;
    int order = !has_right ? -1 : !has_left ? 1 : compare_items(&out->left, &out->right);
    if (order <= 0) *left = left_rest;
    if (order >= 0) *right = right_rest;
    if (order < 0) out->right = absent(&out->left);
    if (order > 0) out->left = absent(&out->right);
    out->has_right = order >= 0;
    return true;
}

bool shared_pair_differs(const struct shared_pair *pair) {
    return (pair->left.version == 0) != (pair->right.version == 0) ||
           !bytes_equal(pair->left.value, pair->right.value);
}

struct bytes shared_items_of_kind(struct bytes items, enum shared_kind kind) {
    struct bytes part = items;
    struct bytes end = items;
    struct shared_item item;
    while (shared_item_next(&items, &item) && item.kind <= kind) {
        if (item.kind < kind) part = items;
        end = items;
    }
    return bytes_of(part.data, part.len - end.len);
}

/* ---- States and changes ---- */

void shared_state_encode(const struct shared_state *state, struct buffer *out) {
    codec_write(out, 8, state->base);
    codec_write(out, 8, state->version);
    codec_write(out, 1, state->is_on);
    codec_write(out, 1, state->ids.len / ID_BYTES);
    buffer_append_bytes(out, state->ids);
    buffer_append_bytes(out, state->items);
}

void shared_state_encode_next(const struct shared_state *state, uint64_t base, uint64_t id,
                              bool is_on, struct bytes items, struct buffer *out) {
    struct buffer ids = {0};
    buffer_append_bytes(&ids, state->ids);
    if (ids.len == SHARED_IDS_MAX * ID_BYTES) buffer_consume(&ids, ID_BYTES);
    codec_write(&ids, ID_BYTES, id);
    shared_state_encode(
        &(struct shared_state){base, state->version + 1, is_on, buffer_view(&ids), items}, out);
    buffer_deinit(&ids);
}

enum status shared_change_decode(struct bytes bytes, struct shared_state *out) {
    struct codec_reader reader = {.rest = bytes};
    struct shared_state change;
    *out = (struct shared_state){0};
    if (bytes.len > SHARED_STATE_MAX_BYTES) return STATUS_TOO_BIG;
    change.base = codec_read_counter(&reader);
    change.version = codec_read_counter(&reader);
    change.is_on = codec_read_bool(&reader);
    change.ids = codec_read_bytes(&reader, codec_read(&reader, 1, SHARED_IDS_MAX) * ID_BYTES);
    change.items = reader.rest;
    codec_require(&reader, change.version > change.base && (change.is_on || reader.rest.len == 0));
    struct shared_item last = {0};
    for (bool is_first = true; reader.rest.len > 0 && !reader.is_bad; is_first = false) {
        struct shared_item item = read_item(&reader);
        codec_require(&reader, is_first || compare_items(&last, &item) < 0);
        codec_require(&reader, item.version != 0 || (change.base != 0 && item.value.len == 0));
        last = item;
    }
    if (reader.is_bad) return STATUS_BAD_FORMAT;
    *out = change;
    return STATUS_OK;
}

enum status shared_state_decode(struct bytes bytes, struct shared_state *out) {
    *out = (struct shared_state){0};
    enum status status = bytes.len > 0 ? shared_change_decode(bytes, out) : STATUS_OK;
    if (out->base == 0) return status;
    *out = (struct shared_state){0};
    return STATUS_BAD_FORMAT;
}

bool shared_state_has_id(const struct shared_state *state, uint64_t id) {
    struct codec_reader reader = {.rest = state->ids};
    while (reader.rest.len > 0)
        if (codec_read_u64(&reader) == id) return true;
    return false;
}

enum status shared_state_apply(struct bytes state, struct bytes change, struct buffer *out) {
    struct shared_state old;
    struct shared_state next;
    enum status status = shared_state_decode(state, &old);
    if (status == STATUS_OK) status = shared_change_decode(change, &next);
    if (status != STATUS_OK) return status;
    if (next.base != old.version) return STATUS_STALE_EPOCH;
    size_t start = out->len;
    shared_state_encode(
        &(struct shared_state){.version = next.version, .is_on = next.is_on, .ids = next.ids}, out);
    struct shared_pair pair;
    while (next.is_on && shared_pair_next(&old.items, &next.items, &pair)) {
        const struct shared_item *item = pair.has_right ? &pair.right : &pair.left;
        if (item->version != 0) shared_item_encode(item, out);
    }
    return out->len - start > SHARED_STATE_MAX_BYTES ? STATUS_TOO_BIG : STATUS_OK;
}
