/* Estimates for the JSON commands.
 *
 * The leading names and indexes of a path are followed, which takes logarithmic time. If other steps
 * come after them, these may visit everything below. Sizes are bytes of text, which each tree counts.
 */
#include "server/dispatch/execution/cost_models.h"
#include "server/types/json/json_internal.h"
#include "server/types/json/json_path.h"
#include "server/types/json/json_record.h"

enum {
    SHORT_BYTES = 16 << 10, /* No path on a smaller document is long. */
    SEARCH_BYTE_NS = 8,
    PARSE_BYTE_NS = 8,
};

struct reach {
    const struct json *value; /* After the leading steps. NULL: there is none, or it is short. */
    bool is_search;           /* Other steps follow. */
};

static uint64_t text_len(const struct json *value) {
    if (value == NULL) return 0;
    return json_tree(value) != NULL ? json_tree(value)->text_len : json_size(value);
}

static const struct json *element_at(const struct json *array, int64_t index) {
    if (json_kind(array) != JSON_ARRAY) return NULL;
    int64_t count = json_count(array);
    if (index < 0) index += count;
    return index < 0 || index >= count ? NULL : json_entry_at(array, (uint32_t)index).value;
}

static struct reach follow(const struct json *value, const struct json_path *path) {
    if (path->projection != 0) return (struct reach){value, true};
    for (uint32_t number = path->first; number != 0 && text_len(value) >= SHORT_BYTES;) {
        const struct json_term *step = json_path_term(path, number);
        struct json_entry entry;
        if (step->kind == JSON_STEP_INDEX) {
            value = element_at(value, step->index);
        } else if (step->kind == JSON_STEP_NAME) {
            bool has_member =
                json_kind(value) == JSON_OBJECT && json_find_member(value, step->name, &entry);
            value = has_member ? entry.value : NULL;
        } else {
            return (struct reach){value, true};
        }
        number = step->next;
    }
    return (struct reach){text_len(value) >= SHORT_BYTES ? value : NULL, false};
}

/* Without the argument the path is the root. */
static struct reach find_reach(const struct cost_query *query, uint32_t key, uint32_t argument) {
    const struct record *record = cost_record_of_type(query, key, RECORD_JSON);
    const struct json *root = record == NULL ? NULL : json_record_root(record);
    if (text_len(root) < SHORT_BYTES) return (struct reach){0};
    if (argument >= query->argc) return (struct reach){root, false};
    struct json_path path;
    struct reach reach = {0};
    size_t offset;
    json_path_init(&path);
    if (query->argv[argument].len <= JSON_PATH_BYTES_MAX &&
        json_path_parse(&path, query->argv[argument], (struct json_path_syntax){0}, &offset))
        reach = follow(root, &path);
    json_path_deinit(&path);
    return reach;
}

/* The search, and the descriptor's time for each byte of the matches. */
static uint64_t cost_of_reach(const struct cost_query *query, struct reach reach) {
    return text_len(reach.value) *
           (query->command->cost.unit_ns + (reach.is_search ? SEARCH_BYTE_NS : 0));
}

static uint64_t cost_of_parsing(const struct cost_query *query) {
    uint64_t bytes = 0;
    for (uint32_t i = 3; i < query->argc; i++)
        bytes += query->argv[i].len;
    return bytes * PARSE_BYTE_NS;
}

/* True for most paths that consist of single names and indexes, without parsing them. */
static bool is_plain_path(struct bytes path) {
    for (size_t i = 0; i < path.len; i++) {
        uint8_t c = path.data[i];
        bool is_plain = (uint8_t)((c | 0x20) - 'a') < 26 || (uint8_t)(c - '0') < 10 || c == '_' ||
                        c == '[' || c == ']' || (c == '$' && i == 0) ||
                        (c == '.' && (i == 0 || path.data[i - 1] != '.'));
        if (!is_plain) return false;
    }
    return true;
}

uint64_t json_path_cost(const struct cost_query *query) {
    const struct cost_model *model = &query->command->cost;
    // Then only a search could take long, so the document need not be looked up.
    if (model->unit_ns == 0 &&
        (model->argument >= query->argc || is_plain_path(query->argv[model->argument])))
        return cost_of_parsing(query);
    return cost_of_reach(query, find_reach(query, 0, query->command->cost.argument)) +
           cost_of_parsing(query);
}

/* The option FORMAT of JSON.ARRPOP comes before the path. */
uint64_t json_pop_cost(const struct cost_query *query) {
    bool has_format = query->argc > 3 && bytes_equal_text_nocase(query->argv[2], "FORMAT");
    struct reach reach = find_reach(query, 0, has_format ? 4 : 2);
    if (reach.value == NULL || reach.is_search) return cost_of_reach(query, reach);
    if (json_kind(reach.value) != JSON_ARRAY) return 0;
    return cost_of_reach(query, reach) / json_count(reach.value);
}

uint64_t json_names_cost(const struct cost_query *query) {
    struct reach reach = find_reach(query, 0, 2);
    if (reach.is_search) return text_len(reach.value) * SEARCH_BYTE_NS;
    if (reach.value == NULL || json_kind(reach.value) != JSON_OBJECT) return 0;
    return (uint64_t)json_count(reach.value) * query->command->cost.unit_ns;
}

static bool is_option_with_value(struct bytes word) {
    return bytes_equal_text_nocase(word, "INDENT") || bytes_equal_text_nocase(word, "NEWLINE") ||
           bytes_equal_text_nocase(word, "SPACE") || bytes_equal_text_nocase(word, "FORMAT");
}

uint64_t json_get_cost(const struct cost_query *query) {
    struct reach whole = find_reach(query, 0, query->argc);
    if (whole.value == NULL) return 0;
    uint64_t ns = 0;
    bool has_path = false;
    for (uint32_t i = 2; i < query->argc; i++) {
        if (is_option_with_value(query->argv[i])) {
            i++;
        } else if (!bytes_equal_text_nocase(query->argv[i], "NOESCAPE")) {
            has_path = true;
            ns += cost_of_reach(query, find_reach(query, 0, i));
        }
    }
    return has_path ? ns : cost_of_reach(query, whole);
}

/* Many short documents add up. */
uint64_t json_mget_cost(const struct cost_query *query) {
    uint64_t ns = 0;
    for (uint32_t i = 0; i < query->key_count; i++) {
        const struct record *record = cost_record_of_type(query, i, RECORD_JSON);
        uint64_t len = record == NULL ? 0 : text_len(json_record_root(record));
        ns += len < SHORT_BYTES ? len * query->command->cost.unit_ns
                                : cost_of_reach(query, find_reach(query, i, query->argc - 1));
    }
    return ns;
}

uint64_t json_mset_cost(const struct cost_query *query) {
    uint64_t ns = cost_of_parsing(query);
    for (uint32_t i = 0; i < query->key_count; i++)
        ns += cost_of_reach(query, find_reach(query, i, 2 + 3 * i));
    return ns;
}
