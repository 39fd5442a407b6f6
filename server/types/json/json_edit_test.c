#include <stdio.h>
#include <stdlib.h>

#include <criterion/criterion.h>

#include "server/base/check.h"
#include "server/types/json/json_builder.h"
#include "server/types/json/json_edit.h"
#include "server/types/json/json_pieces.h"
#include "server/types/json/json_print.h"

struct run {
    unsigned seed;
    unsigned name_count;
    struct json_builder builder;
    struct json_editor editor;
};

static uint32_t below(struct run *run, uint32_t bound) {
    return (uint32_t)rand_r(&run->seed) % bound;
}

static void add_name(struct run *run) {
    char name[7000];
    int len =
        snprintf(name, sizeof(name), "%*u", below(run, 3000) == 0 ? 6500 : 1, run->name_count++);
    json_builder_add_name(&run->builder, bytes_of(name, (size_t)len));
}

static struct bytes some_text(struct run *run, uint32_t max_len) {
    static const char text[9000] = "a \"quote\", é and a line\n";
    return bytes_of(text, below(run, max_len));
}

static void add_value(struct run *run, uint32_t size);

static void add_container(struct run *run, enum json_kind kind, uint32_t count,
                          uint32_t inner_size) {
    ASSERT(json_builder_open(&run->builder, kind));
    for (uint32_t i = 0; i < count; i++) {
        if (kind == JSON_OBJECT) add_name(run);
        add_value(run, inner_size);
    }
    ASSERT(json_builder_close(&run->builder));
}

static void add_value(struct run *run, uint32_t size) {
    uint32_t choice = below(run, size > 1 ? 6 : 2);
    if (choice == 0) {
        ASSERT(json_builder_add_double(&run->builder, below(run, 100000) / 8.0, JSON_F64));
    } else if (choice == 1) {
        json_builder_add_string(&run->builder, some_text(run, size > 100 ? 9000 : 30));
    } else {
        uint32_t count = below(run, below(run, 2) == 0 ? size : 4);
        add_container(run, JSON_ARRAY + choice % 2, count, size / (count + 1));
    }
}

static struct bytes detach_values(struct run *run) {
    struct bytes values = json_buffer_view(&run->builder.values);
    run->builder.values.len = 0;
    return values;
}

static void begin(struct run *run, unsigned seed, enum json_kind kind, uint32_t count,
                  uint32_t inner_size) {
    *run = (struct run){.seed = seed};
    json_builder_init(&run->builder, seed, JSON_DEPTH_MAX);
    json_editor_init(&run->editor, NULL, seed);
    add_container(run, kind, count, inner_size);
    json_editor_take_root(&run->editor, json_at(detach_values(run).data));
}

static void end(struct run *run) {
    cr_assert_eq(json_release(json_bytes(run->editor.root)), 0);
    json_builder_deinit(&run->builder);
}

static void grow(struct run *run, struct json_address address, uint32_t size) {
    const struct json *value = json_resolve(run->editor.root, address);
    enum json_kind kind = json_kind(value);
    uint32_t count = json_count(value);
    if (kind == JSON_OBJECT) add_name(run);
    if (kind != JSON_STRING) add_value(run, size);
    json_edit_insert(&run->editor, address, kind == JSON_ARRAY ? below(run, count + 1) : count,
                     kind == JSON_STRING ? some_text(run, 3000) : detach_values(run));
}

static void shrink(struct run *run, struct json_address address, uint32_t most) {
    const struct json *value = json_resolve(run->editor.root, address);
    uint32_t first = below(run, json_count(value));
    if (json_kind(value) == JSON_OBJECT) {
        json_edit_remove_member(&run->editor, address, first);
    } else {
        json_edit_remove_elements(&run->editor, address, first,
                                  1 + below(run, json_count(value) - first) % most);
    }
}

static void change(struct run *run) {
    uint32_t positions[8];
    struct json_address address = {positions, 0};
    const struct json *value = run->editor.root;
    while (address.depth < 8 && json_is_container(value) && json_count(value) > 0 &&
           below(run, 3) > 0) {
        positions[address.depth] = below(run, json_count(value));
        value = json_entry_at(value, positions[address.depth++]).value;
    }
    uint32_t size = below(run, 8) == 0 ? 2000 : 3;
    if (json_kind(value) < JSON_STRING || (address.depth > 0 && below(run, 8) == 0)) {
        add_value(run, size);
        json_edit_replace(&run->editor, address, json_at(detach_values(run).data));
    } else if (json_is_container(value) && json_count(value) > 0 && below(run, 2) == 0) {
        shrink(run, address, address.depth == 0 ? 1 : UINT32_MAX);
    } else {
        grow(run, address, size);
    }
}

static void check_node(const struct json_node *node) {
    struct json_node sums = {0};
    ASSERT(node->count > 0 && !json_node_is_overfull(node));
    if (node->height == 0) {
        struct bytes entries = bytes_of(node->data, node->len);
        sums.count = json_count_entries(node->kind, entries);
        sums.text_len = json_entries_text_len(node->kind, entries);
        if (node->kind != JSON_STRING) sums.below_bytes = json_trees_memory(entries);
    }
    for (size_t i = 0; node->height > 0 && i < json_child_count(node); i++) {
        struct json_child child = json_children(node)[i];
        ASSERT(child.count == child.node->count && child.node->index == NULL);
        check_node(child.node);
        sums.count += child.count;
        sums.text_len += child.node->text_len;
        sums.below_bytes += json_node_memory(child.node);
    }
    ASSERT(sums.count == node->count && sums.text_len == node->text_len &&
           sums.below_bytes == node->below_bytes);
}

static void check(const struct json *value) {
    if (json_tree(value) != NULL) check_node(json_tree(value));
    if (!json_is_container(value)) return;
    struct json_cursor cursor = json_cursor_at(value, 0);
    for (struct json_entry entry; json_next(&cursor, &entry);) {
        struct json_entry found;
        ASSERT(!cursor.has_names ||
               (json_find_member(value, entry.name, &found) && found.value == entry.value));
        ASSERT(json_tree(value) != NULL || json_tree(entry.value) == NULL);
        check(entry.value);
    }
}

Test(json_edit, a_shared_root_keeps_its_text_through_changes_at_each_step) {
    for (unsigned seed = 1; seed <= 20; seed++) {
        struct run run;
        begin(&run, seed, JSON_ARRAY + seed % 2, seed % 4 < 2 ? 8 : 300, seed % 4 < 2 ? 3000 : 30);
        uint8_t root[JSON_TREE_SIZE];
        json_claim_trees(memcpy(root, run.editor.root, sizeof(root)), sizeof(root));
        struct json_buffer text;
        json_buffer_init(&text);
        json_print(&text, json_at(root), NULL, 0);
        size_t len = text.len;
        cr_assert_eq(len, json_text_len(json_at(root)));
        for (uint64_t from = 0, to = 0; from < len; from = to) {
            change(&run);
            to += 1 + below(&run, 1000);
            json_pieces_print(json_at(root), from, to, &text);
        }
        cr_assert(text.len == 2 * len && memcmp(text.data, text.data + len, len) == 0, "seed %u",
                  seed);
        json_release(bytes_of(root, sizeof(root)));
        check(run.editor.root);
        json_buffer_deinit(&text);
        end(&run);
    }
}

Test(json_edit, a_container_grows_to_a_tree_and_is_packed_again) {
    for (enum json_kind kind = JSON_ARRAY; kind <= JSON_OBJECT; kind++) {
        struct run run;
        begin(&run, 1, kind, 0, 0);
        for (int i = 0; i < 20000; i++) {
            if (i < 10000) grow(&run, (struct json_address){0}, 1);
            if (i >= 10000) shrink(&run, (struct json_address){0}, 1);
            if (i % 499 == 0) check(run.editor.root);
        }
        cr_assert_eq(json_size(run.editor.root), 2);
        end(&run);
    }
}

/* Of 100 elements, `other_percent` are no short doubles. */
static void add_float(struct run *run, uint32_t other_percent) {
    if (below(run, 100) < other_percent) {
        add_value(run, 1);
    } else {
        ASSERT(json_builder_add_double(&run->builder, (1 + below(run, 999999)) / 7e5, JSON_F32));
    }
}

Test(json_edit, leaves_of_floats_are_split_and_joined) {
    for (uint32_t other_percent = 0; other_percent < 100; other_percent += 1 + 2 * other_percent) {
        struct run run;
        begin(&run, other_percent, JSON_ARRAY, 0, 0);
        for (uint32_t count = 0; count < 3000; count++) {
            add_float(&run, other_percent);
            json_edit_insert(&run.editor, (struct json_address){0},
                             count < 2000 ? count : below(&run, count), detach_values(&run));
            if (count % 97 == 0) check(run.editor.root);
            if (other_percent == 0 && count >= 400 && count < 2000)
                cr_assert_lt(json_trees_memory(json_bytes(run.editor.root)), 5 * (size_t)count);
        }
        while (json_count(run.editor.root) > 0) {
            shrink(&run, (struct json_address){0}, 40);
            check(run.editor.root);
        }
        end(&run);
    }
}

Test(json_edit, a_change_copies_only_the_nodes_on_its_way) {
    struct run run;
    begin(&run, 1, JSON_OBJECT, 50000, 3);
    struct json_node *shared = json_tree(run.editor.root);
    shared->refs++;
    shrink(&run, (struct json_address){0}, 1);
    cr_assert(run.editor.held_bytes > 0 && run.editor.held_bytes < 20000);
    json_node_unref(shared);
    end(&run);
}

Test(json_edit, a_copy_is_defragmented_in_steps) {
    struct run run;
    begin(&run, 1, JSON_OBJECT, 300, 600);
    struct json_node *original = json_tree(run.editor.root);
    json_copy_trees(run.editor.moved_root, JSON_TREE_SIZE);
    json_node_unref(original);
    struct mem_mover mover;
    mem_mover_init(&mover);
    mover.moves_all = true;
    uint64_t offset = 0;
    unsigned steps = 0;
    do {
        change(&run);
        mem_mover_begin_step(&mover);
        steps++;
    } while (!json_tree_compact(run.editor.root, &offset, &mover));
    cr_assert_gt(steps, 1);
    check(run.editor.root);
    end(&run);
}
