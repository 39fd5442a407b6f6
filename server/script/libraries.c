/* Sets of libraries, and the directory of their functions. */
#include "server/script/libraries.h"

#include <string.h>
#include <strings.h>

#include "server/base/mem.h"
#include "server/rdb/rdb_format.h"
#include "server/rdb/rdb_reader.h"
#include "server/script/script_internal.h"

/* -- life -- */

struct libraries *libraries_create(struct scripts *scripts) {
    struct libraries *libraries = mem_alloc_zero(sizeof(*libraries));
    libraries->scripts = scripts;
    return libraries;
}

void libraries_destroy(struct libraries *libraries) {
    if (libraries == NULL) return;
    for (uint32_t i = 0; i < libraries->count; i++)
        library_destroy(libraries->items[i]);
    if (libraries->shared != NULL) {
        libraries->shared->has_set = false;
        library_interpreter_free_unused(libraries->shared);
    }
    mem_free(libraries->items);
    mem_free(libraries->by_name);
    mem_free(libraries);
}

uint32_t libraries_count(const struct libraries *libraries) {
    return libraries->count;
}

struct bytes libraries_source_view(const struct libraries *libraries, uint32_t index) {
    return libraries->items[index]->source;
}

const struct libraries *scripts_libraries(const struct scripts *scripts) {
    ASSERT_PARKED();
    return scripts->libraries;
}

static uint64_t library_bytes(const struct library *library) {
    uint64_t bytes = sizeof(*library) + strlen(library->name) + 1 + library->source.len +
                     library->cap * sizeof(struct function *);
    for (uint32_t i = 0; i < library->count; i++) {
        const struct function *function = library->functions[i];
        bytes += sizeof(*function) + strlen(function->name) + 1 + function->description.len;
    }
    return bytes;
}

void scripts_note_libraries(struct scripts *scripts) {
    const struct libraries *libraries = scripts->libraries;
    library_interpreter_collect(libraries->shared, false);
    for (uint32_t i = 0; i < libraries->count; i++)
        library_interpreter_collect(libraries->items[i]->shared, false);
    uint64_t bytes = sizeof(*libraries) + libraries->count * sizeof(struct library *) +
                     libraries->function_count * sizeof(struct function *) + libraries->bytes;
    atomic_store(&scripts->function_count, libraries->function_count);
    atomic_store(&scripts->library_count, libraries->count);
    atomic_store(&scripts->library_bytes, bytes);
    scripts_report_kept(scripts);
}

void scripts_adopt_libraries(struct scripts *scripts, struct libraries *taken) {
    ASSERT_PARKED();
    if (scripts->are_libraries_shared && scripts->before_trial == NULL) {
        libraries_destroy(taken);
        return;
    }
    libraries_destroy(scripts->libraries);
    scripts->libraries = taken;
    scripts_note_libraries(scripts);
}

/* -- the directory of functions -- */

static int compare_functions(const struct function *first, const struct function *second) {
    int order = strcasecmp(first->name, second->name);
    return order != 0 ? order : strcmp(first->name, second->name);
}

/* The position of the function in by_name, or where it belongs. */
static uint32_t position_of(const struct libraries *libraries, const struct function *function) {
    uint32_t low = 0;
    uint32_t high = libraries->function_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (compare_functions(function, libraries->by_name[middle]) > 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void index_functions(struct libraries *libraries, const struct library *library) {
    const size_t size = sizeof(struct function *);
    libraries->by_name =
        mem_realloc(libraries->by_name, (libraries->function_count + library->count) * size);
    for (uint32_t i = 0; i < library->count; i++) {
        uint32_t at = position_of(libraries, library->functions[i]);
        memmove(&libraries->by_name[at + 1], &libraries->by_name[at],
                (libraries->function_count++ - at) * size);
        libraries->by_name[at] = library->functions[i];
    }
}

static void forget_functions(struct libraries *libraries, const struct library *library) {
    for (uint32_t i = 0; i < library->count; i++) {
        uint32_t at = position_of(libraries, library->functions[i]);
        ASSERT(libraries->by_name[at] == library->functions[i]);
        memmove(&libraries->by_name[at], &libraries->by_name[at + 1],
                (--libraries->function_count - at) * sizeof(struct function *));
    }
}

static int compare_name(struct bytes name, const char *text) {
    size_t len = strlen(text);
    int order = strncasecmp((const char *)name.data, text, name.len < len ? name.len : len);
    return order != 0 ? order : (name.len > len) - (name.len < len);
}

struct function *libraries_find_function(const struct libraries *libraries, struct bytes name) {
    uint32_t low = 0;
    uint32_t high = libraries->function_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (compare_name(name, libraries->by_name[middle]->name) > 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low == libraries->function_count || memchr(name.data, '\0', name.len) != NULL ||
        compare_name(name, libraries->by_name[low]->name) != 0)
        return NULL;
    return libraries->by_name[low];
}

/* -- members -- */

/* The position of the library with this name, or where it belongs. */
static bool find_library(const struct libraries *libraries, struct bytes name,
                         uint32_t *out_index) {
    uint32_t low = 0;
    uint32_t high = libraries->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (bytes_compare(bytes_of_text(libraries->items[middle]->name), name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    *out_index = low;
    return low < libraries->count && bytes_equal_text(name, libraries->items[low]->name);
}

/* The set has no library of that name, and none with one of its functions. */
static void insert_take(struct libraries *libraries, struct library *library) {
    uint32_t index = 0;
    (void)find_library(libraries, bytes_of_text(library->name), &index);
    libraries->items =
        mem_realloc(libraries->items, (libraries->count + 1) * sizeof(struct library *));
    memmove(&libraries->items[index + 1], &libraries->items[index],
            (libraries->count - index) * sizeof(struct library *));
    libraries->items[index] = library;
    libraries->count++;
    libraries->bytes += library_bytes(library);
    index_functions(libraries, library);
}

struct library *libraries_find(const struct libraries *libraries, struct bytes name) {
    uint32_t index = 0;
    return find_library(libraries, name, &index) ? libraries->items[index] : NULL;
}

void libraries_add_again(struct libraries *libraries, struct library *library) {
    atomic_fetch_add(&library->further_sets, 1);
    insert_take(libraries, library);
}

bool libraries_remove(struct libraries *libraries, struct bytes name) {
    uint32_t index = 0;
    if (!find_library(libraries, name, &index)) return false;
    struct library *library = libraries->items[index];
    forget_functions(libraries, library);
    libraries->bytes -= library_bytes(library);
    libraries->count--;
    memmove(&libraries->items[index], &libraries->items[index + 1],
            (libraries->count - index) * sizeof(struct library *));
    library_destroy(library);
    return true;
}

/* True when a function's name is used by a library that stays after `replacing` was added. */
static bool has_clash(const struct libraries *libraries, const struct library *library,
                      const struct libraries *replacing, struct buffer *error) {
    for (uint32_t i = 0; i < library->count; i++) {
        const char *name = library->functions[i]->name;
        const struct function *other = libraries_find_function(libraries, bytes_of_text(name));
        uint32_t index = 0;
        if (other == NULL || find_library(replacing, bytes_of_text(other->library->name), &index))
            continue;
        buffer_append_format(error, "Function %s already exists", name);
        return true;
    }
    return false;
}

bool libraries_add(struct libraries *libraries, struct bytes source, enum library_clash clash,
                   uint64_t limit_ms, char **out_name, struct buffer *error) {
    uint32_t index = 0;
    char *name = library_parse_name(source, error);
    if (name == NULL) return false;
    if (clash == LIBRARY_CLASH_FAILS && find_library(libraries, bytes_of_text(name), &index)) {
        buffer_append_format(error, "Library '%s' already exists", name);
        mem_free(name);
        return false;
    }
    if (libraries->shared == NULL)
        libraries->shared = library_interpreter_create(libraries->scripts);
    struct library *library = library_create(libraries->shared, name, source, limit_ms, error);
    const struct libraries alone = {.items = &library, .count = 1};
    if (library == NULL || has_clash(libraries, library, &alone, error)) {
        library_destroy(library);
        library_interpreter_collect(libraries->shared, false);
        return false;
    }
    (void)libraries_remove(libraries, bytes_of_text(library->name));
    insert_take(libraries, library);
    *out_name = library->name;
    return true;
}

bool libraries_load(struct libraries *libraries, struct bytes source, struct buffer *error) {
    char *name = NULL;
    return libraries_add(libraries, source, LIBRARY_CLASH_FAILS, ACCEPTED_LIMIT_MS, &name, error);
}

bool libraries_join(struct libraries *libraries, struct libraries *other, enum library_clash clash,
                    struct buffer *error) {
    uint32_t index = 0;
    for (uint32_t i = 0; clash == LIBRARY_CLASH_FAILS && i < other->count; i++) {
        const char *name = other->items[i]->name;
        if (!find_library(libraries, bytes_of_text(name), &index)) continue;
        buffer_append_format(error, "Library %s already exists", name);
        return false;
    }
    for (uint32_t i = 0; i < other->count; i++) {
        if (has_clash(libraries, other->items[i], other, error)) return false;
    }
    // A function may move from one library to another, so all old versions go first.
    for (uint32_t i = 0; i < other->count; i++)
        (void)libraries_remove(libraries, bytes_of_text(other->items[i]->name));
    for (uint32_t i = 0; i < other->count; i++)
        insert_take(libraries, other->items[i]);
    other->count = other->function_count = 0;
    other->bytes = 0;
    return true;
}

/* -- payloads of FUNCTION DUMP -- */

static bool read_item(struct libraries *libraries, struct rdb_reader *reader, uint64_t limit_ms,
                      struct buffer *error) {
    uint8_t opcode = 0;
    struct buffer source = {0};
    const char *refused = NULL;
    if (rdb_read_u8(reader, &opcode) != STATUS_OK) {
        refused = "failed loading functions payload";
    } else if (opcode == RDB_OPCODE_FUNCTION_PRE_GA) {
        refused = "Pre-GA function format not supported";
    } else if (opcode != RDB_OPCODE_FUNCTION) {
        refused = "given type is not a function";
    } else if (rdb_read_string(reader, &source) != STATUS_OK) {
        refused = "Failed loading library code";
    }
    if (refused != NULL) buffer_append_text(error, refused);
    char *name = NULL;
    bool is_fine = refused == NULL && libraries_add(libraries, buffer_view(&source),
                                                    LIBRARY_CLASH_FAILS, limit_ms, &name, error);
    buffer_deinit(&source);
    return is_fine;
}

bool libraries_read_dump(struct libraries *libraries, struct bytes content, uint64_t limit_ms,
                         struct buffer *error) {
    struct rdb_reader reader;
    bool is_fine = true;
    rdb_reader_init_memory(&reader, content);
    while (is_fine && rdb_reader_offset(&reader) < content.len)
        is_fine = read_item(libraries, &reader, limit_ms, error);
    rdb_reader_deinit(&reader);
    return is_fine;
}
