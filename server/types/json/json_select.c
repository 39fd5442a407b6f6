#include "server/types/json/json_select.h"

#include "server/types/json/json_regex.h"

enum {
    RECURSION_MAX =
        1024,            /* Filters start again at the root, so the document's depth is no bound. */
    BYTES_PER_STEP = 64, /* Of strings that are compared. */
    PACKED_BYTES_PER_STEP = 16, /* Of entries that are scanned. */
    TREE_STEPS = 8,             /* For finding an entry in a tree. */
    ROOM_BYTES = 1 << 20,
};

#define VALKEY_DIFFERS "the path may match other values there"

struct search {
    const struct json *root;
    const struct json_path *path;
    uint32_t end;
    struct json_budget *budget;
    struct json_matches *out; /* Also has the values of operands, while their test runs. */
    size_t room_bytes;        /* `out` may have so many without asking. */
    struct json_regexes *regexes;
    uint32_t recursion;
    uint32_t operand_depth; /* 0 outside of filters. */
    uint32_t depth;
    uint32_t *positions;
};

static void follow(struct search *search, uint32_t number, const struct json *value);

static void refuse_for_valkey(struct search *search) {
    if (search->out->is_of_valkey) json_budget_fail(search->budget, VALKEY_DIFFERS);
}

/* A packed container is scanned up to `found`; NULL: to its end. */
static bool spend_on_scan(struct json_budget *budget, const struct json *container,
                          const struct json *found, size_t name_len) {
    size_t steps = TREE_STEPS;
    if (json_tree(container) == NULL)
        steps = (found != NULL ? (size_t)(&found->tag - &container->tag) : json_size(container)) /
                PACKED_BYTES_PER_STEP;
    return json_budget_spend(budget, 1 + steps + name_len / BYTES_PER_STEP);
}

static bool spend_on_lookup(struct json_budget *budget, const struct json *container) {
    return spend_on_scan(budget, container, NULL, 0);
}

/* -- comparing -- */

static struct bytes string_piece(const struct json *string, uint32_t position) {
    const struct json_node *root = json_tree(string);
    if (root == NULL) return bytes_from(json_entries(string), position);
    return position < root->count ? json_leaf_view(root, position) : BYTES_LITERAL("");
}

static int compare_strings(const struct json *a, const struct json *b, struct json_budget *budget) {
    for (uint32_t position = 0;;) {
        struct bytes left = string_piece(a, position);
        struct bytes right = string_piece(b, position);
        size_t len = left.len < right.len ? left.len : right.len;
        if (len == 0) return (left.len > 0) - (right.len > 0);
        int order = memcmp(left.data, right.data, len);
        if (!json_budget_spend(budget, len / BYTES_PER_STEP) || order != 0) return order;
        position += (uint32_t)len;
    }
}

/* Both are numbers, or scalars of one kind. */
static int compare_scalars(const struct json *a, const struct json *b, struct json_budget *budget) {
    if (json_is_number(a)) return json_number_compare(json_number_of(a), json_number_of(b));
    return json_kind(a) == JSON_STRING ? compare_strings(a, b, budget) : a->tag - b->tag;
}

bool json_equal(const struct json *a, const struct json *b, struct json_budget *budget) {
    if (!json_budget_spend(budget, 1) || json_kind(a) != json_kind(b)) return false;
    if (!json_is_container(a)) return compare_scalars(a, b, budget) == 0;
    if (!spend_on_lookup(budget, a) || !spend_on_lookup(budget, b) ||
        json_count(a) != json_count(b))
        return false;
    struct json_cursor lefts = json_cursor_at(a, 0);
    struct json_cursor rights = json_cursor_at(b, 0);
    struct json_entry left;
    struct json_entry right;
    while (json_next(&lefts, &left) && json_next(&rights, &right)) {
        if (!json_budget_spend(budget, left.name.len / BYTES_PER_STEP)) return false;
        if (!bytes_equal(left.name, right.name) &&
            !(spend_on_lookup(budget, b) && json_find_member(b, left.name, &right)))
            return false;
        if (!json_equal(left.value, right.value, budget)) return false;
    }
    return true;
}

/* For JSON_TEST_UNEQUAL: whether they are equal. */
static bool holds(struct search *search, enum json_term_kind test, const struct json *a,
                  const struct json *b) {
    if (json_kind(a) != json_kind(b) && !(json_is_number(a) && json_is_number(b))) {
        if (test == JSON_TEST_UNEQUAL) refuse_for_valkey(search);
        return false;
    }
    if (test == JSON_TEST_REGEX)
        return json_kind(a) == JSON_STRING &&
               json_regex_search(&search->regexes, b, a, search->budget);
    if (json_is_container(a) || a->tag == JSON_TAG_NULL) refuse_for_valkey(search);
    if (json_is_container(a)) return test <= JSON_TEST_UNEQUAL && json_equal(a, b, search->budget);
    int order = compare_scalars(a, b, search->budget);
    switch (test) {
    case JSON_TEST_AT_MOST:
        return order <= 0;
    case JSON_TEST_AT_LEAST:
        return order >= 0;
    case JSON_TEST_LESS:
        return order < 0;
    case JSON_TEST_GREATER:
        return order > 0;
    default:
        return order == 0;
    }
}

/* -- filters -- */

static void add_match(struct search *search, const struct json *value) {
    struct json_matches *out = search->out;
    struct json_budget *budget = search->budget;
    if (json_match_count(out) >= budget->matches_max)
        json_budget_fail(budget, "ERR the JSON path has too many matches");
    if (out->list.len + out->positions.len > search->room_bytes) {
        search->room_bytes += search->room_bytes / 2;
        json_budget_require_room(budget, search->room_bytes);
    }
    struct json_match *match = json_buffer_extend(&out->list, sizeof(*match));
    *match = (struct json_match){.value = value};
    if (!out->wants_addresses || search->operand_depth > 0) return;
    match->first_position = out->positions.len / sizeof(uint32_t) & UINT64_MAX >> 9;
    match->depth = (uint8_t)search->depth;
    json_buffer_append(&out->positions,
                       bytes_of(search->positions, search->depth * sizeof(uint32_t)));
    json_budget_spend(budget, search->depth); // A write goes down the address again.
}

/* Adds the operand's values to the matches, and returns how many those are now. */
static size_t add_operand(struct search *search, const struct json_term *operand,
                          const struct json *current) {
    search->operand_depth++;
    follow(search, operand->inner,
           operand->kind == JSON_OPERAND_LITERAL ? operand->literal
           : operand->kind == JSON_OPERAND_ROOT  ? search->root
                                                 : current);
    search->operand_depth--;
    return json_match_count(search->out);
}

static bool compare_operands(struct search *search, const struct json_term *test,
                             const struct json *current) {
    const struct json_matches *out = search->out;
    const struct json_term *left = json_path_term(search->path, test->inner);
    size_t start = json_match_count(out);
    size_t middle = add_operand(search, left, current);
    if (test->kind == JSON_TEST_EXISTS) return middle > start;
    if (middle == start) return test->kind == JSON_TEST_UNEQUAL && !out->is_of_valkey;
    size_t end = add_operand(search, json_path_term(search->path, left->next), current);
    if (end == middle && out->is_of_valkey) return false;
    if (end - start > 2) refuse_for_valkey(search);
    for (size_t i = start; i < middle; i++) {
        for (size_t k = middle; k < end && json_budget_spend(search->budget, 1); k++)
            if (holds(search, test->kind, json_match_at(out, i)->value,
                      json_match_at(out, k)->value))
                return test->kind != JSON_TEST_UNEQUAL;
    }
    return test->kind == JSON_TEST_UNEQUAL;
}

static bool passes(struct search *search, uint32_t number, const struct json *current) {
    const struct json_term *test = json_path_term(search->path, number);
    if (test->kind == JSON_TEST_OR || test->kind == JSON_TEST_AND) {
        bool decisive = test->kind == JSON_TEST_OR;
        for (uint32_t inner = test->inner; inner != 0;
             inner = json_path_term(search->path, inner)->next)
            if (passes(search, inner, current) == decisive) return decisive;
        return !decisive;
    }
    size_t len = search->out->list.len;
    bool result = compare_operands(search, test, current);
    search->out->list.len = len;
    return result;
}

/* -- steps -- */

static void enter(struct search *search, uint32_t next, const struct json_entry *entry) {
    bool has_address = search->operand_depth == 0;
    if (has_address) search->positions[search->depth++] = entry->position;
    if (++search->recursion > RECURSION_MAX) json_budget_fail(search->budget, JSON_TOO_MUCH_WORK);
    follow(search, next, entry->value);
    search->recursion--;
    if (has_address) search->depth--;
}

/* An index before the start means the first element, as in Redis. */
static int64_t from_start(struct search *search, int64_t index, uint32_t count) {
    if (index >= 0) return index;
    if (index + count < 0 && count > 0) refuse_for_valkey(search);
    return index + count < 0 ? 0 : index + count;
}

static void follow_one(struct search *search, const struct json_term *step, uint32_t next,
                       const struct json *value) {
    struct json_entry entry;
    bool is_name = step->kind == JSON_STEP_NAME;
    if (json_kind(value) != (is_name ? JSON_OBJECT : JSON_ARRAY)) {
        json_budget_spend(search->budget, 1);
        return;
    }
    if (search->budget->error != NULL) return;
    if (is_name) {
        bool is_found = json_find_member(value, step->name, &entry);
        spend_on_scan(search->budget, value, is_found ? entry.value : NULL, step->name.len);
        if (!is_found && next == 0 && search->operand_depth == 0) search->out->lacks_member = true;
        if (!is_found) return;
    } else {
        uint32_t count = json_count(value);
        int64_t position = from_start(search, step->index, count);
        if (!spend_on_lookup(search->budget, value) || position >= count) return;
        entry = json_entry_at(value, (uint32_t)position);
    }
    enter(search, next, &entry);
}

static void follow_slice(struct search *search, const struct json_term *step,
                         const struct json *value) {
    if (json_kind(value) != JSON_ARRAY || !spend_on_lookup(search->budget, value)) return;
    uint32_t count = json_count(value);
    int64_t to = from_start(search, step->slice.to, count);
    struct json_cursor cursor = json_cursor_at(value, 0);
    for (int64_t at = from_start(search, step->slice.from, count);
         at < to && at < count && search->budget->error == NULL; at += step->slice.stride) {
        struct json_entry entry;
        if (at != cursor.position && spend_on_lookup(search->budget, value))
            cursor = json_cursor_at(value, (uint32_t)at);
        if (json_next(&cursor, &entry)) enter(search, step->next, &entry);
    }
}

/* `test` 0: all pass. */
static void follow_each(struct search *search, uint32_t test, uint32_t next,
                        const struct json *value) {
    struct json_cursor cursor = json_cursor_at(value, 0);
    for (struct json_entry entry; search->budget->error == NULL && json_next(&cursor, &entry);)
        if (test == 0 || passes(search, test, entry.value)) enter(search, next, &entry);
}

static void follow_descent(struct search *search, uint32_t number, const struct json *value) {
    uint32_t next = json_path_term(search->path, number)->next;
    bool lacked_member = search->out->lacks_member;
    follow(search, next, value);
    if (next == search->path->last)
        search->out->lacks_member = lacked_member; // `..name` only searches.
    follow_each(search, 0, number, value);
}

static void follow(struct search *search, uint32_t number, const struct json *value) {
    if (!json_budget_spend(search->budget, 1)) return;
    if (number == 0 || number == search->end) {
        add_match(search, value);
        return;
    }
    const struct json_term *step = json_path_term(search->path, number);
    if (step->kind <= JSON_STEP_INDEX) {
        follow_one(search, step, step->next, value);
        return;
    }
    if (step->kind == JSON_STEP_FILTER && json_kind(value) != JSON_ARRAY) refuse_for_valkey(search);
    if (!json_is_container(value)) return;
    switch (step->kind) {
    case JSON_STEP_UNION:
        for (uint32_t one = step->inner; one != 0; one = json_path_term(search->path, one)->next)
            follow_one(search, json_path_term(search->path, one), step->next, value);
        break;
    case JSON_STEP_SLICE:
        follow_slice(search, step, value);
        break;
    case JSON_STEP_DESCEND:
        follow_descent(search, number, value);
        break;
    default:
        follow_each(search, step->inner, step->next, value);
    }
}

bool json_select(const struct json *root, const struct json_path *path, uint32_t end,
                 struct json_budget *budget, struct json_matches *out) {
    uint32_t positions[JSON_STORED_DEPTH_MAX];
    struct search search = {.root = root,
                            .path = path,
                            .end = end,
                            .budget = budget,
                            .out = out,
                            .room_bytes = ROOM_BYTES,
                            .positions = positions};
    out->list.len = 0;
    out->positions.len = 0;
    out->lacks_member = false;
    follow(&search, path->first, root);
    if (search.regexes != NULL) json_regexes_destroy(search.regexes);
    return budget->error == NULL;
}
