#include "tools/client/command_keys.h"

#include <stdlib.h>

#include "server/base/mem.h"
#include "server/base/number.h"

#define NAME_MAX_BYTES 64u

#define SPECS_MAX 4u

struct spec {
    char keyword[16];    /* The keys begin after this word; empty: at `begin`. */
    int64_t begin;       /* Index of the first key; with a keyword, where to look for it. */
    bool has_count;      /* The argument at `begin` is the number of keys, */
    int64_t count_index; /* or that many words further on, */
    int64_t first_key;   /* and the first key comes this many words after `begin`. */
    int64_t last; /* Without a count: relative to the first key, or if negative to the end. */
    int64_t step;
};

/* A command or sub-command ("xgroup|create"). */
struct row {
    char name[NAME_MAX_BYTES]; /* Lower case. It is first, so a row compares as its name. */
    struct spec specs[SPECS_MAX];
    size_t spec_count;
    bool has_keys;
};

struct command_keys {
    struct row *rows; /* Sorted by compare_rows. */
    size_t count;
    size_t cap;
};

/* ---- reading COMMAND ---- */

/* An entry of a map, which RESP2 sends as an array. NULL when there is none. */
static const struct reply *find_field(const struct reply *map, const char *name) {
    if (map == NULL || !reply_is_aggregate(map)) return NULL;
    for (size_t i = 0; i + 1 < map->count; i += 2) {
        if (bytes_equal_text(map->items[i].text, name)) return &map->items[i + 1];
    }
    return NULL;
}

static int64_t integer_field(const struct reply *map, const char *name) {
    const struct reply *field = find_field(map, name);
    return field == NULL ? 0 : field->integer;
}

/* False when the specification says that the place is unknown. */
static bool read_specification(const struct reply *specification, struct spec *spec) {
    const struct reply *search = find_field(specification, "begin_search");
    const struct reply *where = find_field(search, "spec");
    const struct reply *find = find_field(specification, "find_keys");
    const struct reply *how = find_field(find, "spec");
    const struct reply *search_type = find_field(search, "type");
    const struct reply *find_type = find_field(find, "type");
    if (where == NULL || how == NULL || search_type == NULL || find_type == NULL) return false;
    if (bytes_equal_text(search_type->text, "keyword")) {
        const struct reply *keyword = find_field(where, "keyword");
        if (keyword == NULL) return false;
        bytes_to_text(keyword->text, spec->keyword, sizeof(spec->keyword));
        spec->begin = integer_field(where, "startfrom");
    } else if (bytes_equal_text(search_type->text, "index")) {
        spec->begin = integer_field(where, "index");
    } else {
        return false;
    }
    spec->has_count = bytes_equal_text(find_type->text, "keynum");
    spec->count_index = integer_field(how, "keynumidx");
    spec->first_key = integer_field(how, "firstkey");
    spec->last = integer_field(how, "lastkey");
    spec->step = integer_field(how, "keystep");
    return spec->has_count || bytes_equal_text(find_type->text, "range");
}

static struct row *add_row(struct command_keys *keys) {
    if (keys->count == keys->cap) {
        keys->cap = keys->cap == 0 ? 256 : 2 * keys->cap;
        keys->rows = mem_realloc(keys->rows, keys->cap * sizeof(*keys->rows));
    }
    struct row *row = &keys->rows[keys->count++];
    *row = (struct row){0};
    return row;
}

/* name, arity, flags, first key, last key, step, categories, tips, key specifications,
 * sub-commands */
static void read_command(struct command_keys *keys, const struct reply *command) {
    enum { NAME = 0, FIRST_KEY = 3, SPECIFICATIONS = 8, SUBCOMMANDS = 9 };
    if (!reply_is_aggregate(command) || command->count <= FIRST_KEY) return;
    struct bytes name = command->items[NAME].text;
    if (name.len >= NAME_MAX_BYTES) return;
    struct row *row = add_row(keys);
    bytes_lower(name, row->name);
    const struct reply *specifications =
        command->count > SPECIFICATIONS ? &command->items[SPECIFICATIONS] : NULL;
    if (specifications != NULL && specifications->count > 0) {
        row->has_keys = read_specification(&specifications->items[0], &row->specs[0]);
        for (row->spec_count = 1;
             row->spec_count < specifications->count && row->spec_count < SPECS_MAX;
             row->spec_count++) {
            struct spec *spec = &row->specs[row->spec_count];
            /* Only SORT has a later key at an unknown place. */
            if (!read_specification(&specifications->items[row->spec_count], spec))
                *spec = (struct spec){.keyword = "STORE", .begin = 2};
        }
    } else {
        row->specs[0].begin =
            command->items[FIRST_KEY].integer; /* All that servers before 7.0 say. */
        row->has_keys = row->specs[0].begin > 0;
        row->spec_count = 1;
    }
    if (command->count <= SUBCOMMANDS) return;
    for (size_t i = 0; i < command->items[SUBCOMMANDS].count; i++)
        read_command(keys, &command->items[SUBCOMMANDS].items[i]);
}

static int compare_rows(const void *a, const void *b) {
    // Names are padded with zeros, and most differ in their first word.
    uint64_t first[2];
    memcpy(&first[0], a, sizeof(first[0]));
    memcpy(&first[1], b, sizeof(first[1]));
    if (first[0] != first[1]) return first[0] < first[1] ? -1 : 1;
    return strcmp(a, b);
}

struct command_keys *command_keys_create(const struct reply *reply) {
    struct command_keys *keys = mem_alloc_zero(sizeof(*keys));
    for (size_t i = 0; i < reply->count; i++)
        read_command(keys, &reply->items[i]);
    if (keys->count > 0) qsort(keys->rows, keys->count, sizeof(*keys->rows), compare_rows);
    return keys;
}

void command_keys_destroy(struct command_keys *keys) {
    if (keys == NULL) return;
    mem_free(keys->rows);
    mem_free(keys);
}

/* ---- finding ---- */

static const struct row *find_row(const struct command_keys *keys,
                                  const char name[NAME_MAX_BYTES]) {
    return keys->count == 0
               ? NULL
               : bsearch(name, keys->rows, keys->count, sizeof(*keys->rows), compare_rows);
}

/* The sub-command's row where there is one, else the command's. */
static const struct row *find_command(const struct command_keys *keys, size_t argc,
                                      const struct bytes *argv) {
    char name[NAME_MAX_BYTES] = {0};
    if (argv[0].len >= sizeof(name)) return NULL;
    bytes_lower(argv[0], name);
    const struct row *row = find_row(keys, name);
    if (row == NULL || row->has_keys || argc < 2) return row;
    if (argv[0].len + 1 + argv[1].len >= sizeof(name)) return row;
    name[argv[0].len] = '|';
    bytes_lower(argv[1], name + argv[0].len + 1);
    const struct row *subcommand = find_row(keys, name);
    return subcommand != NULL ? subcommand : row;
}

/* Looks for the keyword from `begin` on; a negative one counts from the end, and looks
 * backwards. */
static int64_t find_keyword(const struct spec *spec, size_t argc, const struct bytes *argv) {
    int64_t count = (int64_t)argc;
    int64_t step = spec->begin < 0 ? -1 : 1;
    for (int64_t i = spec->begin < 0 ? count + spec->begin : spec->begin; i > 0 && i < count;
         i += step) {
        if (bytes_equal_text_nocase(argv[i], spec->keyword)) return i + 1;
    }
    return 0;
}

/* The indexes of the first and the last key. False: there is none. */
static bool find_range(const struct spec *spec, size_t argc, const struct bytes *argv,
                       int64_t *out_first, int64_t *out_last) {
    int64_t end = (int64_t)argc;
    int64_t at = spec->keyword[0] != 0 ? find_keyword(spec, argc, argv) : spec->begin;
    if (at <= 0) return false;
    *out_last = spec->last + (spec->last < 0 ? end : at);
    if (spec->has_count) {
        int64_t count_at = at + spec->count_index;
        int64_t count;
        if (count_at >= end || !number_parse_i64(argv[count_at], &count)) return false;
        if (count <= 0) return false;
        at += spec->first_key;
        *out_last = count > end ? end : at + (count - 1) * spec->step;
    }
    *out_first = at;
    return at < end;
}

bool command_keys_find(const struct command_keys *keys, size_t argc, const struct bytes *argv,
                       struct bytes *out_key) {
    const struct row *row = argc == 0 ? NULL : find_command(keys, argc, argv);
    int64_t first;
    int64_t last;
    if (row == NULL || !row->has_keys || !find_range(&row->specs[0], argc, argv, &first, &last))
        return false;
    *out_key = argv[first];
    return true;
}

bool command_keys_visit(const struct command_keys *keys, size_t argc, const struct bytes *argv,
                        void (*visit)(void *arg, size_t index), void *arg) {
    const struct row *row = argc == 0 ? NULL : find_command(keys, argc, argv);
    bool has_any = false;
    for (size_t i = 0; row != NULL && row->has_keys && i < row->spec_count; i++) {
        int64_t at;
        int64_t last;
        if (!find_range(&row->specs[i], argc, argv, &at, &last)) continue;
        for (;
             at <= last && at<(int64_t)argc; at += row->specs[i].step> 0 ? row->specs[i].step : 1) {
            visit(arg, (size_t)at);
            has_any = true;
        }
    }
    return has_any;
}
