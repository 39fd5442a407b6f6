#include "server/structs/packed_leaf.h"

#include "server/base/check.h"
#include "server/base/mem.h"

/* Short parts are copied as PADDING bytes, which is faster than copying their exact length. */
enum { PADDING = PACKED_LEAF_ROOM - PACKED_LEAF_TEXT_MAX, BLOCK_BYTES_MAX = 65536 };

/* The *middle* of a text is the part between prefix and suffix. In `data`, before the padding:
 *
 *     NUMBERS   distances of `width` bytes
 *     FIXED     prefix, suffix, middles of `width` bytes
 *     VARYING   prefix, suffix, the offset of each middle and of their end (u16), middles
 */
enum kind { NUMBERS, FIXED, VARYING };

struct packed_leaf {
    int64_t smallest;
    uint32_t unpacked_bytes;
    uint16_t first; /* The elements from `first` to before `end` are left. */
    uint16_t end;
    uint8_t kind;
    uint8_t width;
    uint8_t prefix_len;
    uint8_t suffix_len;
    uint8_t data[];
};

/* -- packing -- */

static struct packed_leaf *create_if_smaller(const struct packed_leaf *head, size_t data_bytes) {
    size_t size = sizeof(*head) + data_bytes + PADDING;
    if (size > head->unpacked_bytes - head->unpacked_bytes / 8) return NULL;
    struct packed_leaf *leaf = mem_alloc(size);
    *leaf = *head;
    memset(leaf->data + data_bytes, 0, PADDING);
    return leaf;
}

static struct packed_leaf *pack_numbers(struct packed_leaf *head,
                                        const struct listpack_value *values) {
    int64_t largest = head->smallest = values[0].number;
    for (size_t i = 0; i < head->end; i++) {
        if (values[i].text.data != NULL) return NULL;
        if (values[i].number < head->smallest) head->smallest = values[i].number;
        if (values[i].number > largest) largest = values[i].number;
        head->unpacked_bytes += (uint32_t)listpack_value_bytes(&values[i]);
    }
    head->kind = NUMBERS;
    head->width = 1;
    for (uint64_t span = (uint64_t)largest - (uint64_t)head->smallest; span > UINT8_MAX; span >>= 8)
        head->width++;
    struct packed_leaf *leaf = create_if_smaller(head, (size_t)head->end * head->width);
    for (size_t i = 0; leaf != NULL && i < head->end; i++) {
        uint64_t distance = (uint64_t)values[i].number - (uint64_t)head->smallest;
        memcpy(leaf->data + i * head->width, &distance, sizeof(distance));
    }
    return leaf;
}

static struct bytes last_bytes(struct bytes text, size_t len) {
    return bytes_from(text, text.len - len);
}

/* Prefix and suffix do not overlap in the shortest text. */
static void find_common(struct packed_leaf *head, const struct listpack_value *values,
                        size_t shortest) {
    struct bytes model = values[0].text;
    size_t len = shortest;
    for (size_t i = 1; i < head->end && len > 0; i++)
        while (!bytes_equal(bytes_of(model.data, len), bytes_of(values[i].text.data, len)))
            len--;
    head->prefix_len = (uint8_t)len;
    len = shortest - len;
    for (size_t i = 1; i < head->end && len > 0; i++)
        while (!bytes_equal(last_bytes(model, len), last_bytes(values[i].text, len)))
            len--;
    head->suffix_len = (uint8_t)len;
}

static size_t offsets_bytes(const struct packed_leaf *head) {
    return head->kind == VARYING ? (head->end + 1u) * sizeof(uint16_t) : 0;
}

static void write_texts(struct packed_leaf *leaf, const struct listpack_value *values) {
    size_t common = (size_t)leaf->prefix_len + leaf->suffix_len;
    memcpy(leaf->data, values[0].text.data, leaf->prefix_len);
    memcpy(leaf->data + leaf->prefix_len, last_bytes(values[0].text, leaf->suffix_len).data,
           leaf->suffix_len);
    uint8_t *rest = leaf->data + common;
    size_t offset = offsets_bytes(leaf);
    for (size_t i = 0; i < leaf->end; i++) {
        size_t len = values[i].text.len - common;
        const uint16_t bounds[] = {(uint16_t)offset, (uint16_t)(offset + len)};
        if (leaf->kind == VARYING) memcpy(rest + i * sizeof(uint16_t), bounds, sizeof(bounds));
        bytes_put(rest + offset, bytes_of(values[i].text.data + leaf->prefix_len, len));
        offset += len;
    }
}

static struct packed_leaf *pack_texts(struct packed_leaf *head,
                                      const struct listpack_value *values) {
    size_t shortest = PACKED_LEAF_TEXT_MAX;
    size_t total = 0;
    size_t entry_bytes = 0;
    for (size_t i = 0; i < head->end; i++) {
        size_t len = values[i].text.len;
        if (values[i].text.data == NULL || len > PACKED_LEAF_TEXT_MAX) return NULL;
        if (len < shortest) shortest = len;
        total += len;
        if (i == 0 || len != values[i - 1].text.len) entry_bytes = listpack_value_bytes(&values[i]);
        head->unpacked_bytes += (uint32_t)entry_bytes;
    }
    find_common(head, values, shortest);
    size_t common = (size_t)head->prefix_len + head->suffix_len;
    head->kind = total == shortest * head->end ? FIXED : VARYING;
    head->width = (uint8_t)(shortest - common);
    struct packed_leaf *leaf =
        create_if_smaller(head, total - common * (head->end - 1u) + offsets_bytes(head));
    if (leaf != NULL) write_texts(leaf, values);
    return leaf;
}

struct packed_leaf *packed_leaf_create(const uint8_t *block) {
    if (listpack_bytes(block) > BLOCK_BYTES_MAX) return NULL;
    size_t count = listpack_count(block);
    if (count < 2) return NULL;
    struct listpack_value *values = mem_alloc(count * sizeof(*values));
    (void)listpack_read(block, listpack_first(block), values, count);
    // The size is added up, since a block from a file may have longer encodings than ours.
    struct packed_leaf head = {.unpacked_bytes = LISTPACK_EMPTY_BYTES, .end = (uint16_t)count};
    struct packed_leaf *leaf =
        values[0].text.data == NULL ? pack_numbers(&head, values) : pack_texts(&head, values);
    mem_free(values);
    return leaf;
}

/* -- reading -- */

static inline int64_t number_at(const struct packed_leaf *leaf, size_t stored_index) {
    uint64_t distance;
    memcpy(&distance, leaf->data + stored_index * leaf->width, sizeof(distance));
    return (int64_t)((uint64_t)leaf->smallest + (distance & UINT64_MAX >> (64 - 8 * leaf->width)));
}

static inline struct bytes middle_at(const struct packed_leaf *leaf, size_t stored_index) {
    const uint8_t *rest = leaf->data + leaf->prefix_len + leaf->suffix_len;
    if (leaf->kind == FIXED) return bytes_of(rest + stored_index * leaf->width, leaf->width);
    uint16_t bounds[2];
    memcpy(bounds, rest + stored_index * sizeof(uint16_t), sizeof(bounds));
    return bytes_of(rest + bounds[0], (size_t)(bounds[1] - bounds[0]));
}

static inline uint8_t *put_padded(uint8_t *to, struct bytes part) {
    memcpy(to, part.data, PADDING);
    for (size_t done = PADDING; UNLIKELY(done < part.len); done += PADDING)
        memcpy(to + done, part.data + done, PADDING);
    return to + part.len;
}

static inline struct listpack_value value_at(const struct packed_leaf *leaf, size_t stored_index,
                                             uint8_t *restrict room) {
    if (leaf->kind == NUMBERS)
        return (struct listpack_value){.number = number_at(leaf, stored_index)};
    uint8_t *end = put_padded(room, bytes_of(leaf->data, leaf->prefix_len));
    end = put_padded(end, middle_at(leaf, stored_index));
    if (leaf->suffix_len > 0)
        end = put_padded(end, bytes_of(leaf->data + leaf->prefix_len, leaf->suffix_len));
    return (struct listpack_value){.text = {room, (size_t)(end - room)}};
}

struct listpack_value packed_leaf_get(const struct packed_leaf *leaf, size_t index,
                                      uint8_t room[PACKED_LEAF_ROOM]) {
    DEBUG_ASSERT(leaf->first + index < leaf->end);
    return value_at(leaf, leaf->first + index, room);
}

void packed_leaf_read(const struct packed_leaf *leaf, size_t index,
                      struct listpack_value *restrict out_values, size_t count,
                      uint8_t *restrict room) {
    ASSERT(leaf->first + index + count <= leaf->end);
    for (size_t i = 0; i < count; i++) {
        out_values[i] = value_at(leaf, leaf->first + index + i, room);
        room += out_values[i].text.len;
    }
}

uint8_t *packed_leaf_unpack(const struct packed_leaf *leaf) {
    size_t count = (size_t)(leaf->end - leaf->first);
    struct listpack_value *values = mem_alloc(count * sizeof(*values));
    uint8_t *texts = mem_alloc(leaf->unpacked_bytes + PADDING);
    packed_leaf_read(leaf, 0, values, count, texts);
    uint8_t *block = listpack_create_from(values, count, leaf->unpacked_bytes);
    mem_free(texts);
    mem_free(values);
    return block;
}

size_t packed_leaf_unpacked_bytes(const struct packed_leaf *leaf) {
    return leaf->unpacked_bytes;
}

struct listpack_value packed_leaf_pop(struct packed_leaf *leaf, bool at_head,
                                      uint8_t room[PACKED_LEAF_ROOM]) {
    ASSERT(leaf->first + 1 < leaf->end);
    struct listpack_value value = value_at(leaf, at_head ? leaf->first++ : --leaf->end, room);
    leaf->unpacked_bytes -= (uint32_t)listpack_value_bytes(&value);
    return value;
}

void packed_leaf_drop(struct packed_leaf *leaf, size_t count, bool at_head) {
    uint8_t room[PACKED_LEAF_ROOM];
    for (; count > 0; count--)
        (void)packed_leaf_pop(leaf, at_head, room);
}
