#include "server/structs/cow.h"

#include "server/base/check.h"

enum {
    RUN_PARTS = 8, /* Neighbouring parts that are read at once. */
    TABLE_PART_BYTES = 1024,
    TABLE_PART_RECORDS_MAX = 32,
};

struct cow_item {
    struct cow_item *next;
    struct leaf_tree_child child; /* Unchanged with all below it, unless there is a copy: */
    void *kept;
    size_t taken_bytes; /* Not 0: the leaf has left the tree, and the reader owns it. */
};

/* -- the index: a table, since that grows without a pause -- */

static uint64_t order_of(uint64_t id) {
    id *= UINT64_C(0x9e3779b97f4a7c15);
    return (id ^ id >> 32) * UINT64_C(0x9e3779b97f4a7c15);
}

static uint64_t key_order(const void *state, struct bytes key) {
    (void)state;
    uint64_t id;
    memcpy(&id, key.data, sizeof(id));
    return order_of(id);
}

static const struct table_hasher index_hasher = {.order = key_order};

static bool index_has(const struct cow_reader *reader, uint64_t id) {
    return table_find(&reader->index, bytes_of(&id, sizeof(id)), order_of(id)) != NULL;
}

static void index_add(struct cow_reader *reader, uint64_t id, void *pointer) {
    enum ledger_account previous = ledger_enter(reader->owner->account);
    struct record *record =
        record_create_pointer(&(struct record_spec){.key = bytes_of(&id, sizeof(id))}, pointer);
    table_insert_take(&reader->index, record, order_of(id), &index_hasher);
    ledger_leave(previous);
}

/* Returns the entry's pointer, or NULL if there is none. */
static void *index_remove(struct cow_reader *reader, uint64_t id) {
    struct table_entry entry =
        table_find_entry(&reader->index, bytes_of(&id, sizeof(id)), order_of(id));
    if (entry.record == NULL) return NULL;
    void *pointer = record_pointer(entry.record);
    enum ledger_account previous = ledger_enter(reader->owner->account);
    record_free(table_detach(&reader->index, &entry, &index_hasher));
    ledger_leave(previous);
    return pointer;
}

static void attach(struct cow_reader *reader, struct cow_reader **list) {
    reader->list = list;
    reader->next = *list;
    *list = reader;
}

/* -- parts with numbers -- */

void cow_begin_numbered(struct cow_reader *reader, struct cow_reader **list, const void *source,
                        uint64_t total) {
    reader->source = source;
    reader->total = total;
    attach(reader, list);
}

void cow_moved(struct cow_reader **list, const void *source) {
    for (struct cow_reader *reader = *list; reader != NULL; reader = reader->next) {
        reader->list = list;
        reader->source = source;
    }
}

static struct cow_part numbered_part(const struct cow_reader *reader, uint64_t number) {
    return (struct cow_part){
        .source = reader->source, .first = number, .end = number + 1, .total = reader->total};
}

static void keep_number(struct cow_reader *reader, uint64_t number) {
    if (number < reader->cursor || number >= reader->total || index_has(reader, number)) return;
    const struct cow_part part = numbered_part(reader, number);
    index_add(reader, number, reader->owner->keep(reader, &part));
}

NOINLINE void cow_keep_number(struct cow_reader *readers, uint64_t number) {
    for (; readers != NULL; readers = readers->next)
        keep_number(readers, number);
}

static void next_numbered(struct cow_reader *reader, struct cow_part *out_part, void **out_kept) {
    *out_part = numbered_part(reader, reader->cursor);
    *out_kept = index_remove(reader, reader->cursor);
    while (*out_kept == NULL && out_part->end < reader->total &&
           out_part->end - out_part->first < RUN_PARTS && !index_has(reader, out_part->end))
        out_part->end++;
    ASSERT(*out_kept != NULL || reader->list != NULL);
    reader->cursor = out_part->end;
}

/* -- tables: equal ranges of the order, which no resize changes -- */

uint64_t cow_table_parts(const struct table *table, size_t bytes) {
    uint64_t least = table->count / TABLE_PART_RECORDS_MAX + 1;
    uint64_t most = (uint64_t)table->count * 2 + 1;
    uint64_t parts = bytes / TABLE_PART_BYTES;
    return parts < least ? least : parts > most ? most : parts;
}

NOINLINE void cow_keep_order(struct cow_reader *readers, uint64_t order) {
    for (; readers != NULL; readers = readers->next)
        keep_number(readers, (uint64_t)((__uint128_t)order * readers->total >> 64));
}

/* The lowest order of a part; 0 for the one after the last. */
static uint64_t first_order(uint64_t number, uint64_t total) {
    return (uint64_t)((((__uint128_t)number << 64) + total - 1) / total);
}

void cow_table_walk(const struct table *table, const struct cow_part *part,
                    const struct table_hasher *hasher,
                    void (*visit)(void *arg, struct record *record), void *arg) {
    table_walk(table, first_order(part->first, part->total), first_order(part->end, part->total),
               hasher, visit, arg);
}

/* -- trees: the reader begins with one item, the root, and replaces a node by its children when it
 *    reaches the node or when anything below it changes. New leaves never become items. -- */

static void set_item(struct cow_reader *reader, struct cow_item *item,
                     struct leaf_tree_child child) {
    item->child = child;
    index_add(reader, (uintptr_t)child.address, item);
}

static struct cow_item *insert_item(const struct cow_reader *reader, struct cow_item **link) {
    struct cow_item *item = ledger_alloc_zero(reader->owner->account, sizeof(*item));
    item->next = *link;
    *link = item;
    return item;
}

void cow_begin_tree(struct cow_reader *reader, struct leaf_tree *tree, bool is_reversed) {
    reader->is_reversed = is_reversed;
    attach(reader, leaf_tree_readers(tree));
    const struct leaf_tree_child root = {.address = leaf_tree_root(tree)};
    if (root.address != NULL) set_item(reader, insert_item(reader, &reader->items), root);
}

static struct cow_part leaf_part(const struct cow_item *item) {
    const struct leaf_tree_child *leaf = &item->child;
    return (struct cow_part){
        .source = leaf->address, .end = leaf->count, .total = leaf->count, .key = leaf->key};
}

static void keep_address(struct cow_reader *reader, const void *address) {
    struct cow_item *item = index_remove(reader, (uintptr_t)address);
    if (item == NULL) return;
    if (item->child.is_leaf) {
        const struct cow_part part = leaf_part(item);
        item->kept = reader->owner->keep(reader, &part);
        return;
    }
    uint32_t count = leaf_tree_child_count(address);
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0) item = insert_item(reader, &item->next);
        set_item(reader, item, leaf_tree_child(address, reader->is_reversed ? count - 1 - i : i));
    }
}

NOINLINE void cow_keep_address(struct cow_reader *readers, const void *address) {
    for (; readers != NULL; readers = readers->next)
        keep_address(readers, address);
}

bool cow_offer_leaf(struct cow_reader *readers, const void *leaf, size_t bytes,
                    void (*free_leaf)(void *leaf)) {
    struct cow_item *item = NULL;
    for (struct cow_reader *reader = readers; reader != NULL; reader = reader->next) {
        if (item != NULL || reader->owner->count_leaves == NULL) {
            keep_address(reader, leaf);
            continue;
        }
        item = index_remove(reader, (uintptr_t)leaf);
        if (item == NULL) continue;
        item->taken_bytes = bytes;
        reader->free_leaf = free_leaf;
        ledger_move(LEDGER_DATA, reader->owner->account, bytes);
        reader->owner->count_leaves(reader->owner, (int64_t)bytes);
    }
    return item != NULL;
}

static bool is_in_tree(const struct cow_item *item) {
    return item->kept == NULL && item->taken_bytes == 0;
}

static void free_item(const struct cow_reader *reader, struct cow_item *item) {
    if (item != NULL && item->taken_bytes > 0) {
        enum ledger_account previous = ledger_enter(reader->owner->account);
        reader->free_leaf((void *)item->child.address);
        ledger_leave(previous);
        reader->owner->count_leaves(reader->owner, -(int64_t)item->taken_bytes);
    }
    ledger_free(reader->owner->account, item);
}

bool cow_needs_address(const struct cow_reader *readers, const void *address) {
    while (readers != NULL && !index_has(readers, (uintptr_t)address))
        readers = readers->next;
    return readers != NULL;
}

static void next_leaf(struct cow_reader *reader, struct cow_part *out_part, void **out_kept) {
    struct cow_item *item = reader->items;
    while (!item->child.is_leaf)
        keep_address(reader, item->child.address);
    ASSERT(!is_in_tree(item) || reader->list != NULL);
    if (is_in_tree(item)) (void)index_remove(reader, (uintptr_t)item->child.address);
    *out_part = leaf_part(item);
    *out_kept = item->kept;
    reader->items = item->next;
    free_item(reader, reader->last_read);
    reader->last_read = item;
}

/* -- both -- */

bool cow_next(struct cow_reader *reader, struct cow_part *out_part, void **out_kept) {
    if (reader->items != NULL) {
        next_leaf(reader, out_part, out_kept);
    } else if (reader->cursor < reader->total) {
        next_numbered(reader, out_part, out_kept);
    } else {
        return false;
    }
    return true;
}

NOINLINE void cow_keep_rest(struct cow_reader *reader) {
    for (uint64_t number = reader->cursor; number < reader->total; number++)
        keep_number(reader, number);
    for (const struct cow_item *item = reader->items; item != NULL; item = item->next) {
        while (is_in_tree(item))
            keep_address(reader, item->child.address);
    }
    cow_detach(reader);
}

void cow_detach(struct cow_reader *reader) {
    if (reader->list == NULL) return;
    struct cow_reader **link = reader->list;
    while (*link != reader)
        link = &(*link)->next;
    *link = reader->next;
    reader->list = NULL;
}

static void free_entry(void *arg, struct record *record) {
    const struct cow_reader *reader = arg;
    if (reader->total > 0) ledger_free(reader->owner->account, record_pointer(record));
    record_free(record);
}

void cow_deinit(struct cow_reader *reader) {
    ASSERT(reader->list == NULL);
    enum ledger_account account = reader->owner->account;
    enum ledger_account previous = ledger_enter(account);
    table_walk(&reader->index, 0, 0, &index_hasher, free_entry, reader);
    table_deinit(&reader->index);
    ledger_leave(previous);
    while (reader->items != NULL) {
        struct cow_item *item = reader->items;
        reader->items = item->next;
        ledger_free(account, item->kept);
        free_item(reader, item);
    }
    free_item(reader, reader->last_read);
}
