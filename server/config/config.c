#include "server/config/config.h"

#include <string.h>

#include "server/base/check.h"
#include "server/base/glob.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/config/config_internal.h"

struct config *config_create(const struct config_io *io) {
    struct config *config = mem_alloc_zero(sizeof(*config));
    config->io = io;
    return config;
}

void config_destroy(struct config *config) {
    if (config == NULL) return;
    for (size_t i = 0; i < config->entry_count; i++) {
        value_deinit(config->entries[i].row, config_field(config, &config->entries[i]));
        buffer_deinit(&config->entries[i].given);
        for (int source = 0; source < CONFIG_SOURCE_COUNT; source++)
            buffer_deinit(&config->entries[i].secrets[source].value);
        includes_deinit(&config->entries[i]);
        mem_free(config->entries[i].own_row);
    }
    for (size_t i = 0; i < config->section_count; i++)
        mem_free(config->sections[i].own_values);
    mem_free(config->names);
    mem_free(config->entries);
    mem_free(config->sections);
    mem_free(config->path);
    mem_free(config->errors);
    buffer_deinit(&config->warnings);
    buffer_deinit(&config->included_paths);
    mem_free(config);
}

const char *config_name_of(const struct option *row, size_t index) {
    const char *const names[OPTION_NAMES_MAX] = {row->name, row->alias, row->other_alias};
    return index < OPTION_NAMES_MAX ? names[index] : NULL;
}

const char *config_spelling(const struct option *row, struct bytes name) {
    const char *spelling;
    for (size_t i = 0; (spelling = config_name_of(row, i)) != NULL; i++) {
        if (bytes_equal_text_nocase(name, spelling)) return spelling;
    }
    return NULL;
}

/* As strcmp, with `name` in lower case. */
static int compare_name(struct bytes name, const char *spelling) {
    for (size_t i = 0; i < name.len; i++) {
        if (spelling[i] == '\0') return 1;
        int order = (uint8_t)ascii_lower((char)name.data[i]) - (uint8_t)spelling[i];
        if (order != 0) return order;
    }
    return spelling[name.len] == '\0' ? 0 : -1;
}

/* `out_index` is where the name is among config->names, or where it belongs. */
static bool find_name(const struct config *config, struct bytes name, size_t *out_index) {
    size_t low = 0;
    for (size_t high = config->name_count; low < high;) {
        *out_index = (low + high) / 2;
        int order = compare_name(name, config->names[*out_index].spelling);
        if (order == 0) return true;
        if (order < 0) high = *out_index;
        if (order > 0) low = *out_index + 1;
    }
    *out_index = low;
    return false;
}

static struct config_entry *entry_of_name(const struct config *config, size_t index) {
    return &config->entries[config->names[index].entry_index];
}

struct config_entry *config_find(const struct config *config, struct bytes name) {
    size_t index;
    return find_name(config, name, &index) ? entry_of_name(config, index) : NULL;
}

void *config_field(const struct config *config, const struct config_entry *entry) {
    return (char *)config->sections[entry->section_index].base + entry->offset;
}

const char *config_path(const struct config *config) {
    return config->path;
}

static bool name_is_lower(const char *name) {
    for (; *name != 0; name++) {
        if (*name >= 'A' && *name <= 'Z') return false;
    }
    return true;
}

static void add_names(struct config *config, size_t entry_index) {
    const char *spelling;
    for (size_t i = 0; (spelling = config_name_of(config->entries[entry_index].row, i)) != NULL;
         i++) {
        size_t at;
        bool is_taken = find_name(config, bytes_of_text(spelling), &at);
        ASSERT(!is_taken && name_is_lower(spelling));
        config->names =
            mem_realloc(config->names, (config->name_count + 1) * sizeof(*config->names));
        memmove(&config->names[at + 1], &config->names[at],
                (config->name_count++ - at) * sizeof(*config->names));
        config->names[at] = (struct config_name){spelling, entry_index};
    }
}

/* Asserts that a row is valid, so that a mistake shows at the first start. */
static void check_row(const struct option *row) {
    ASSERT(row->name != NULL && row->doc != NULL);
    ASSERT((row->effect == OPTION_IS_REFUSED) == (row->refusal != NULL));
    size_t size = row->field.size;
    int64_t initial = row->range.initial;
    switch (row->field.kind) {
    case OPTION_KIND_BOOL:
        ASSERT(initial == 0 || initial == 1);
        break;
    case OPTION_KIND_STRING:
        break;
    case OPTION_KIND_ENUM:
        ASSERT(row->choices != NULL && (size == 1 || size == 2 || size == 4 || size == 8));
        break;
    case OPTION_KIND_SPECIAL:
        ASSERT(row->ops != NULL && row->ops->parse != NULL);
        ASSERT(row->ops->format != NULL || row->file_only);
        break;
    default:
        ASSERT(size == 1 || size == 2 || size == 4 || size == 8);
        ASSERT(value_max(row) <= UINT64_MAX >> (64 - 8 * size));
        if (row->field.kind == OPTION_KIND_INT) {
            ASSERT(initial >= row->range.min && initial <= (int64_t)value_max(row));
        } else {
            ASSERT(row->range.min >= 0 && initial >= row->range.min);
            ASSERT((uint64_t)initial <= value_max(row));
        }
    }
    ASSERT(!row->file_only || (row->field.kind == OPTION_KIND_SPECIAL && !row->live));
}

void config_set_initial(struct config *config, const char *name, const char *initial_text) {
    struct config_entry *entry = config_find(config, bytes_of_text(name));
    ASSERT(entry != NULL && entry->own_row == NULL && !entry->is_loaded);
    entry->own_row = mem_alloc(sizeof(*entry->own_row));
    *entry->own_row = *entry->row;
    if (entry->row->field.kind == OPTION_KIND_STRING) {
        entry->own_row->initial_text = initial_text;
    } else if (entry->row->field.kind == OPTION_KIND_BOOL) {
        entry->own_row->range.initial = strcmp(initial_text, "yes") == 0;
    } else {
        bool is_number =
            number_parse_i64(bytes_of_text(initial_text), &entry->own_row->range.initial);
        ASSERT(is_number);
    }
    entry->row = entry->own_row;
    value_deinit(entry->row, config_field(config, entry));
    value_init(entry->row, config_field(config, entry));
}

void config_resolve(struct config *config, const char *name, const char *text) {
    struct config_entry *entry = config_find(config, bytes_of_text(name));
    ASSERT(entry != NULL && entry->row->field.kind == OPTION_KIND_STRING);
    char **field = config_field(config, entry);
    mem_free(*field);
    *field = bytes_copy_text(bytes_of_text(text));
}

void config_title(struct config *config, const char *title) {
    config->next_title = title;
}

void config_register(struct config *config, const struct option *rows, size_t count, void *base,
                     config_apply *apply, void *context) {
    config->sections =
        mem_realloc(config->sections, (config->section_count + 1) * sizeof(*config->sections));
    void *own_values = base == NULL ? mem_alloc_zero(count * OPTION_OWN_BYTES) : NULL;
    if (base == NULL) base = own_values;
    config->sections[config->section_count] = (struct config_section){.title = config->next_title,
                                                                      .base = base,
                                                                      .own_values = own_values,
                                                                      .apply = apply,
                                                                      .context = context};
    config->entries =
        mem_realloc(config->entries, (config->entry_count + count) * sizeof(*config->entries));
    for (size_t i = 0; i < count; i++) {
        check_row(&rows[i]);
        struct config_entry *entry = &config->entries[config->entry_count];
        *entry = (struct config_entry){
            .row = &rows[i],
            .section_index = config->section_count,
            .offset = own_values == NULL ? rows[i].field.offset : i * OPTION_OWN_BYTES,
        };
        void *field = (char *)base + entry->offset;
        memset(field, 0, rows[i].field.size);
        value_init(&rows[i], field);
        add_names(config, config->entry_count++);
    }
    config->next_title = NULL;
    config->section_count++;
}

void config_register_check(struct config *config, config_apply *check) {
    ASSERT(config->section_count > 0);
    config->sections[config->section_count - 1].check = check;
}

static bool parse_ignored(void *out, const struct option_input *input, struct buffer *error) {
    (void)out;
    (void)input;
    (void)error;
    return true;
}

void config_ignore(struct config *config, const struct option *rows, size_t count) {
    static const struct option_ops ops = {.parse = parse_ignored};
    for (size_t i = 0; i < count; i++) {
        if (config_find(config, bytes_of_text(rows[i].name)) != NULL) continue;
        struct option *row = mem_alloc(sizeof(*row));
        *row = (struct option){
            .name = rows[i].name,
            .alias = rows[i].alias,
            .other_alias = rows[i].other_alias,
            .effect = OPTION_IS_KEPT,
            .field = OPTION_OWN(OPTION_KIND_SPECIAL),
            .ops = &ops,
            .doc = rows[i].doc,
            .multi_word = true,
            .file_only = true,
            .secret = rows[i].secret,
        };
        config_register(config, row, 1, NULL, NULL, NULL);
        config->entries[config->entry_count - 1].own_row = row;
    }
}

void config_on_changed(struct config *config,
                       void (*fn)(void *context, const struct config_change *change),
                       void *context) {
    config->changed = fn;
    config->changed_context = context;
}

/* Redis takes a text without these three for a name, whatever else it holds. */
static bool is_pattern(struct bytes text) {
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '*' || text.data[i] == '?' || text.data[i] == '[') return true;
    }
    return false;
}

/* Monitoring agents publish the reply to CONFIG GET *, without the secrets that they know from Redis. So a
 * pattern must find no other secret. The names of users are no passwords. */
static bool is_found_by_patterns(const struct config *config, size_t name_index) {
    static const char *const known_secrets[] = {"requirepass",       "masterauth",
                                                "tls-key-file-pass", "tls-client-key-file-pass",
                                                "masteruser",        "primaryuser"};
    const struct option *row = entry_of_name(config, name_index)->row;
    for (size_t i = 0; row->secret && i < ARRAY_COUNT(known_secrets); i++) {
        if (strcmp(config->names[name_index].spelling, known_secrets[i]) == 0) return !row->hidden;
    }
    return !row->hidden && !row->secret;
}

/* The names that a CONFIG GET asks for. */
struct asked_names {
    uint32_t
        *patterns; /* By index in config->names: the first pattern that fits, from 1; 0: none. */
    size_t begin;  /* All that are asked for lie in this range. */
    size_t end;
};

static void ask(struct asked_names *asked, size_t index, size_t pattern_index) {
    if (asked->patterns[index] == 0) asked->patterns[index] = (uint32_t)pattern_index + 1;
    if (index < asked->begin) asked->begin = index;
    if (index >= asked->end) asked->end = index + 1;
}

/* mem_free its `patterns`. */
static struct asked_names find_asked(const struct config *config, const struct bytes *patterns,
                                     size_t count) {
    struct asked_names asked = {.begin = config->name_count};
    asked.patterns = mem_alloc_zero((config->name_count + 1) * sizeof(*asked.patterns));
    for (size_t i = 0; i < count; i++) {
        size_t index;
        if (!is_pattern(patterns[i])) {
            if (find_name(config, patterns[i], &index)) ask(&asked, index, i);
            continue;
        }
        for (index = 0; index < config->name_count; index++) {
            if (asked.patterns[index] == 0 && is_found_by_patterns(config, index) &&
                glob_matches(patterns[i], bytes_of_text(config->names[index].spelling), true))
                ask(&asked, index, i);
        }
    }
    return asked;
}

void config_derive_default(struct config *config, const char *name,
                           void (*adjust)(void *context, void *field), void *context) {
    struct config_entry *entry = config_find(config, bytes_of_text(name));
    ASSERT(entry != NULL);
    entry->adjust = adjust;
    entry->adjust_context = context;
}

void config_format_in_force(const struct config *config, const struct config_entry *entry,
                            struct buffer *out) {
    const void *field = config_field(config, entry);
    if (entry->adjust == NULL) return value_format(entry->row, field, out);
    void *copy = memcpy(mem_alloc(entry->row->field.size), field, entry->row->field.size);
    entry->adjust(entry->adjust_context, copy);
    value_format(entry->row, copy, out);
    mem_free(copy);
}

void config_get(const struct config *config, const struct bytes *patterns, size_t count,
                config_visit *visit, void *context) {
    struct buffer value = {0};
    struct asked_names asked = find_asked(config, patterns, count);
    for (size_t i = asked.begin; i < asked.end; i++) {
        const struct config_entry *entry = entry_of_name(config, i);
        if (asked.patterns[i] == 0 || entry->row->file_only) continue;
        // A plain name comes back as the client spelled it.
        struct bytes pattern = patterns[asked.patterns[i] - 1];
        char text[128];
        const char *name = is_pattern(pattern) ? config->names[i].spelling
                                               : bytes_to_text(pattern, text, sizeof(text));
        buffer_clear(&value);
        config_format_in_force(config, entry, &value);
        visit(context, name, buffer_view(&value));
    }
    mem_free(asked.patterns);
    buffer_deinit(&value);
}

bool config_is_given(const struct config *config, const char *name) {
    const struct config_entry *entry = config_find(config, bytes_of_text(name));
    return entry != NULL && (entry->is_loaded || entry->is_set);
}

void config_format_setting(const struct config *config, const struct option *row,
                           struct buffer *out) {
    const void *field = config_field(config, config_find(config, bytes_of_text(row->name)));
    if (row->acts_once_set && !config_is_given(config, row->name)) {
        buffer_append_text(out, CONFIG_UNSET);
    } else if (row->is_derived) {
        value_format_line(row, field, 0, out);
    } else {
        value_format(row, field, out);
    }
}

bool config_option_is_secret(const struct config *config, struct bytes name) {
    const struct config_entry *entry = config_find(config, name);
    return entry != NULL && entry->row->secret;
}

struct bytes config_warnings(const struct config *config) {
    return buffer_view(&config->warnings);
}

void config_list_kept(const struct config *config, struct buffer *out) {
    size_t start = out->len;
    for (size_t i = 0; i < config->entry_count; i++) {
        const struct config_entry *entry = &config->entries[i];
        if (!entry->is_loaded || entry->row->effect == OPTION_WORKS) continue;
        buffer_append_format(out, "%s%s", out->len == start ? "" : ", ", entry->row->name);
    }
}

bool config_get_one(const struct config *config, const char *name, struct buffer *out) {
    const struct config_entry *entry = config_find(config, bytes_of_text(name));
    if (entry == NULL || entry->row->file_only) return false;
    value_format(entry->row, config_field(config, entry), out);
    return true;
}
