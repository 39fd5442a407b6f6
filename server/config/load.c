#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/mem.h"
#include "server/base/text.h"
#include "server/base/words.h"
#include "server/config/config_internal.h"
#include "server/config/loadmodule.h"

/* Where a line comes from. */
struct origin {
    enum config_place place;
    const char *source;
    unsigned line;
    unsigned depth; /* Of includes. */
};

static enum status load_lines(struct config *config, struct bytes text, struct origin origin,
                              struct config_error *out_error);

static void copy_cut(char *out, size_t cap, struct bytes text) {
    bytes_to_text(text, out, cap);
}

/* Fills the error with everything but the message. */
static void error_at(struct config_error *error, const struct origin *origin, struct bytes option,
                     struct bytes directive) {
    *error = (struct config_error){.place = origin->place, .line = origin->line};
    copy_cut(error->source, sizeof(error->source),
             bytes_of_text(origin->source == NULL ? "" : origin->source));
    copy_cut(error->option, sizeof(error->option), option);
    copy_cut(error->directive, sizeof(error->directive), directive);
}

/* Keeps it for config_errors_format. */
static void note_error(struct config *config, const struct config_error *error) {
    if (config->error_count == CONFIG_ERRORS_MAX) return;
    if (config->errors == NULL)
        config->errors = mem_alloc(CONFIG_ERRORS_MAX * sizeof(*config->errors));
    config->errors[config->error_count++] = *error;
}

static enum status fail_with(struct config_error *error, const char *message) {
    copy_cut(error->message, sizeof(error->message), bytes_of_text(message));
    return STATUS_BAD_FORMAT;
}

static enum status fail_unreadable(struct config_error *error, const char *path) {
    int reason = errno;
    error->place = CONFIG_PLACE_UNREADABLE;
    copy_cut(error->source, sizeof(error->source), bytes_of_text(path));
    snprintf(error->message, sizeof(error->message), "%s", strerror(reason));
    return STATUS_IO_ERROR;
}

/* Adds the allowed values to the reason of a refusal. Most of the texts that Redis has contain them
 * already; those about values that are no numbers do not. */
static enum status fail_with_value(const struct option *row, struct buffer *reason,
                                   struct config_error *error) {
    static const char range_text[] = "argument must be between";
    struct buffer limits = {0};
    bool is_refusal = row->refusal != NULL && bytes_equal_text(buffer_view(reason), row->refusal);
    if (!is_refusal) value_describe_limits(row, &limits);
    bool is_said = reason->len >= sizeof(range_text) - 1 &&
                   memcmp(reason->data, range_text, sizeof(range_text) - 1) == 0;
    if (limits.len > 0 && !is_said) {
        buffer_append_format(reason, " ('%s' takes %.*s)", row->name, (int)limits.len,
                             (const char *)limits.data);
    }
    buffer_deinit(&limits);
    // The line may contain a password.
    if (row->secret) snprintf(error->directive, sizeof(error->directive), "%s ***", row->name);
    copy_cut(error->message, sizeof(error->message), buffer_view(reason));
    return STATUS_BAD_FORMAT;
}

static void keep_line(struct config_entry *entry, const struct bytes *words, size_t word_count) {
    buffer_append_text(&entry->given, entry->row->name);
    for (size_t i = 0; i < word_count; i++) {
        buffer_append_u8(&entry->given, ' ');
        words_append_quoted(&entry->given, words[i]);
    }
    buffer_append_u8(&entry->given, '\n');
}

static void note_secret(const struct config *config, struct config_entry *entry,
                        enum config_source source) {
    if (!entry->row->secret || entry->row->file_only) return;
    struct given_secret *secret = &entry->secrets[source];
    secret->is_given = true;
    buffer_clear(&secret->value);
    value_format(entry->row, config_field(config, entry), &secret->value);
}

const struct buffer *config_secret_from(const struct config *config, const char *name,
                                        enum config_source source) {
    const struct config_entry *entry = config_find(config, bytes_of_text(name));
    return entry != NULL && entry->secrets[source].is_given ? &entry->secrets[source].value : NULL;
}

/* Parses one value and replaces the member by it. */
static enum status load_value(struct config *config, struct config_entry *entry,
                              const struct bytes *words, size_t word_count, unsigned depth,
                              struct config_error *error) {
    const struct option *row = entry->row;
    bool is_override = depth == 0 && config->part == PART_OVERRIDES;
    void *field = config_field(config, entry);
    void *fresh = row->file_only ? field : mem_alloc_zero(row->field.size);
    struct option_input input = {
        .words = words,
        .word_count = word_count,
        .current = field,
        .is_repeated = entry->is_loaded,
        .is_behind_include = config->is_behind_include,
    };
    struct buffer reason = {0};
    enum status status = STATUS_OK;
    if (!value_parse(row, &input, fresh, &reason)) {
        status = fail_with_value(row, &reason, error);
    } else {
        entry->is_loaded = true;
        entry->is_from_environment = false;
        entry->is_included |= depth > 0;
        if (row->file_only && row->ops->format_line == NULL) keep_line(entry, words, word_count);
        if (fresh != field) {
            value_deinit(row, field);
            memcpy(field, fresh, row->field.size);
        }
        if (error->place == CONFIG_PLACE_ARGUMENTS)
            note_secret(config, entry, CONFIG_SOURCE_ARGUMENTS);
        if (depth > 0) {
            includes_note_line(entry, words, word_count);
            includes_note_value(config, entry);
        } else if (!is_override && error->place != CONFIG_PLACE_ARGUMENTS) {
            includes_note_main_line(entry, words, word_count);
        }
    }
    if (fresh != field) mem_free(fresh);
    buffer_deinit(&reason);
    return status;
}

struct include_visit {
    struct config *config;
    struct config_error *error; /* From the first file that failed, */
    enum status status;         /* and how. */
    unsigned depth;
};

/* A mistake in one file does not stop the others from being read, so that all mistakes are
 * reported. */
static enum status include_file(void *context, const char *path) {
    struct include_visit *visit = context;
    struct buffer text = {0};
    struct config_error error = *visit->error;
    enum status status = visit->config->io->read(path, &text);
    if (status != STATUS_OK) {
        fail_unreadable(&error, path);
        note_error(visit->config, &error);
    } else {
        struct origin origin = {CONFIG_PLACE_INCLUDE, path, 0, visit->depth};
        visit->config->is_behind_include = false;
        status = load_lines(visit->config, buffer_view(&text), origin, &error);
        visit->config->is_behind_include = true;
    }
    buffer_deinit(&text);
    if (visit->status == STATUS_OK && status != STATUS_OK) {
        visit->status = status;
        *visit->error = error;
    }
    return STATUS_OK;
}

/* Other servers change into `dir` when they read that line, so they find relative files of later
 * lines there. The caller frees the path. */
static char *included_path(const struct config *config, struct bytes word) {
    const struct config_entry *entry = config_find(config, BYTES_LITERAL("dir"));
    struct buffer path = {0};
    if (entry != NULL && entry->is_loaded && (word.len == 0 || word.data[0] != '/'))
        buffer_append_format(&path, "%s/", *(char *const *)config_field(config, entry));
    buffer_append_bytes(&path, word);
    char *text = bytes_copy_text(buffer_view(&path));
    buffer_deinit(&path);
    return text;
}

static enum status load_include(struct config *config, const struct bytes *words, size_t word_count,
                                unsigned depth, struct config_error *error) {
    if (word_count != 1) return fail_with(error, "wrong number of arguments");
    if (config->io == NULL) return fail_with(error, "files can't be included here");
    if (depth == CONFIG_INCLUDE_DEPTH_MAX) {
        return fail_with(error, "includes are nested too deeply (at most 16)");
    }
    config->has_includes = true;
    struct include_visit visit = {config, error, STATUS_OK, depth + 1};
    char *path = included_path(config, words[0]);
    includes_note_path(config, path);
    enum status status = config_is_pattern(path)
                             ? config->io->each_match(path, include_file, &visit)
                             : include_file(&visit, path);
    // A pattern that can't be followed: no memory, no access.
    if (status != STATUS_OK) fail_unreadable(error, path);
    mem_free(path);
    return status != STATUS_OK ? status : visit.status;
}

/* CONFIG REWRITE leaves a loadmodule line as it is. So its arguments count as included, and a rewrite
 * overrides the changed ones at the end of the file. */
static enum status load_module_arguments(struct config *config, const struct bytes *words,
                                         size_t word_count, struct config_error *error) {
    enum { INCLUDED = 1 };
    struct buffer reason = {0};
    enum status status = STATUS_OK;
    for (size_t at = 1; at < word_count && status == STATUS_OK;) {
        struct module_setting setting;
        if (!loadmodule_read_argument(config, words, word_count, &at, &setting, &reason)) {
            copy_cut(error->message, sizeof(error->message), buffer_view(&reason));
            status = STATUS_BAD_FORMAT;
        } else if (setting.entry != NULL) {
            status = load_value(config, setting.entry, &setting.value, 1, INCLUDED, error);
        }
    }
    buffer_deinit(&reason);
    return status;
}

void config_observe_lines(struct config *config, config_line_visit *visit, void *context) {
    config->observer = visit;
    config->observer_context = context;
}

/* Carries out one line that is already cut into words; `error` has its place filled in. */
static enum status load_words(struct config *config, const struct bytes *words, size_t word_count,
                              unsigned depth, struct config_error *error) {
    if (bytes_equal_text_nocase(words[0], "include") &&
        (config->io != NULL || config->observer == NULL))
        return load_include(config, words + 1, word_count - 1, depth, error);
    struct config_entry *entry = config_find(config, words[0]);
    if (entry == NULL && config->observer == NULL)
        return fail_with(error, "Bad directive or wrong number of arguments");
    bool is_override =
        depth == 0 && config->part == PART_OVERRIDES && error->place != CONFIG_PLACE_ARGUMENTS;
    if (entry != NULL && is_override &&
        includes_supersede(config, entry, words + 1, word_count - 1))
        return STATUS_OK;
    if (config->observer != NULL && (entry == NULL || !entry->row->file_only))
        config->observer(config->observer_context, words, word_count);
    if (entry == NULL) return STATUS_OK;
    enum status status = load_value(config, entry, words + 1, word_count - 1, depth, error);
    if (status != STATUS_OK || entry->row->ops != &loadmodule_ops) return status;
    return load_module_arguments(config, words + 1, word_count - 1, error);
}

/* Follows what CONFIG REWRITE has written at the end of the main file: the mark, the checksums, and the
 * overrides. */
static void follow_part(struct config *config, struct bytes line) {
    if (bytes_equal_text(line, CONFIG_OVERRIDE_MARK)) {
        config->part = PART_CHECKSUMS;
    } else if (config->part == PART_CHECKSUMS && bytes_start_with(line, CONFIG_CHECKSUM_MARK)) {
        includes_read_checksum(config, bytes_from(line, strlen(CONFIG_CHECKSUM_MARK)));
    } else if (config->part == PART_CHECKSUMS && line.len > 0 && line.data[0] != '#') {
        config->part = PART_OVERRIDES;
        includes_begin_overrides(config);
    }
}

static enum status load_line(struct config *config, struct bytes line, struct words *words,
                             const struct origin *origin, struct config_error *out_error) {
    line = bytes_trim(line);
    if (origin->depth == 0) follow_part(config, line);
    if (line.len == 0 || line.data[0] == '#') return STATUS_OK;
    struct config_error error;
    size_t known_errors = config->error_count;
    enum status status = words_split(words, line, CONFIG_LINE_WORDS_MAX);
    struct bytes name = words->count > 0 ? words->items[0] : (struct bytes){0};
    error_at(&error, origin, name, line);
    if (status == STATUS_BAD_FORMAT) {
        fail_with(&error, "Unbalanced quotes in configuration line");
    } else if (status != STATUS_OK) {
        fail_with(&error, "The line has too many words");
    } else if (words->count > 0) {
        status = load_words(config, words->items, words->count, origin->depth, &error);
    }
    if (status == STATUS_OK) return STATUS_OK;
    // Included files have noted theirs.
    if (config->error_count == known_errors) note_error(config, &error);
    *out_error = error;
    return status;
}

static enum status refuse_encoding(struct config *config, const struct origin *origin,
                                   const char *reason, struct config_error *out_error) {
    error_at(out_error, origin, BYTES_LITERAL(""), BYTES_LITERAL(""));
    enum status status = fail_with(out_error, reason);
    note_error(config, out_error);
    return status;
}

static enum status load_lines(struct config *config, struct bytes text, struct origin origin,
                              struct config_error *out_error) {
    struct words words = {0};
    enum status first = STATUS_OK;
    struct text_splitter splitter = {.syntax = TEXT_WORDS};
    struct bytes line;
    const char *unreadable = NULL;
    while (unreadable == NULL && config->error_count < CONFIG_ERRORS_MAX &&
           text_take_line(&splitter, &text, true, &line)) {
        origin.line++;
        struct config_error error;
        unreadable = text_encoding_error(line);
        if (unreadable == NULL) unreadable = text_encoding_error(bytes_trim(line)); // As rewritten.
        enum status status = unreadable != NULL
                                 ? refuse_encoding(config, &origin, unreadable, &error)
                                 : load_line(config, line, &words, &origin, &error);
        if (first == STATUS_OK && status != STATUS_OK) {
            first = status;
            *out_error = error;
        }
    }
    words_deinit(&words);
    return first;
}

enum status config_load_text(struct config *config, struct bytes text, const char *source,
                             struct config_error *out_error) {
    struct origin origin = {CONFIG_PLACE_FILE, source, 0, 0};
    config->error_count = 0;
    return load_lines(config, text, origin, out_error);
}

enum status config_load_file(struct config *config, const char *path,
                             struct config_error *out_error) {
    bool is_stdin = strcmp(path, "-") == 0;
    struct buffer text = {0};
    enum status status = config->io == NULL ? STATUS_UNSUPPORTED : config->io->read(path, &text);
    if (status != STATUS_OK) {
        *out_error = (struct config_error){0};
        fail_unreadable(out_error, path);
        config->error_count = 0;
        note_error(config, out_error);
    } else {
        if (!is_stdin) {
            mem_free(config->path);
            config->path = config_absolute_path(path);
        }
        status = config_load_text(config, buffer_view(&text), is_stdin ? "standard input" : path,
                                  out_error);
    }
    buffer_deinit(&text);
    return status;
}

static bool starts_option(const char *argument) {
    return argument[0] == '-' && argument[1] == '-';
}

/* The line as it would stand in a file: for the report. */
static void quote_words(const struct bytes *words, size_t word_count, struct buffer *out) {
    for (size_t i = 0; i < word_count; i++) {
        if (i == 0) {
            buffer_append_bytes(out, words[i]);
        } else {
            buffer_append_u8(out, ' ');
            words_append_quoted(out, words[i]);
        }
    }
}

/* Carries out `--name value ...`: `words` are without the dashes. */
static enum status load_option(struct config *config, const struct bytes *words, size_t word_count,
                               unsigned number, struct config_error *out_error) {
    struct origin origin = {CONFIG_PLACE_ARGUMENTS, NULL, number, 0};
    struct config_error error;
    struct buffer directive = {0};
    quote_words(words, word_count, &directive);
    error_at(&error, &origin, words[0], buffer_view(&directive));
    buffer_deinit(&directive);
    size_t known_errors = config->error_count;
    enum status status = load_words(config, words, word_count, 0, &error);
    if (status == STATUS_OK) return STATUS_OK;
    if (config->error_count == known_errors) note_error(config, &error);
    *out_error = error;
    return status;
}

/* Returns how many of the arguments after an option are its values. */
static size_t count_values(const struct option *row, int argc, char *const *argv) {
    int count = 0;
    bool takes_any = row != NULL && !row->multi_word;
    if (argc > 0 && takes_any) count = 1;
    while (count < argc && !starts_option(argv[count]))
        count++;
    return (size_t)count;
}

static enum status load_options(struct config *config, int argc, char *const *argv,
                                struct config_error *out_error) {
    struct words head = {0};
    struct bytes *words = mem_alloc(sizeof(*words) * ((size_t)argc + CONFIG_LINE_WORDS_MAX));
    enum status first = STATUS_OK;
    unsigned number = 0;
    for (int i = 0; i < argc && config->error_count < CONFIG_ERRORS_MAX;) {
        struct bytes argument = bytes_of_text(argv[i++]);
        number++;
        size_t count = 0;
        // "--hz 20" may also come as one argument.
        bool is_option = starts_option((const char *)argument.data);
        if (is_option &&
            words_split(&head, bytes_from(argument, 2), CONFIG_LINE_WORDS_MAX) == STATUS_OK) {
            for (; count < head.count; count++)
                words[count] = head.items[count];
        }
        if (count == 0) words[count++] = is_option ? bytes_from(argument, 2) : argument;
        const struct config_entry *entry = config_find(config, words[0]);
        size_t values = 0;
        if (is_option && count == 1) {
            values = count_values(entry == NULL ? NULL : entry->row, argc - i, argv + i);
        }
        for (size_t v = 0; v < values; v++)
            words[count++] = bytes_of_text(argv[i++]);
        // `--save` alone means what `save ""` means.
        if (count == 1 && entry != NULL && entry->row->multi_word && !entry->row->file_only) {
            words[count++] = BYTES_LITERAL("");
        }
        struct config_error error;
        enum status status = load_option(config, words, count, number, &error);
        if (first == STATUS_OK && status != STATUS_OK) {
            first = status;
            *out_error = error;
        }
    }
    mem_free(words);
    words_deinit(&head);
    return first;
}

/* Lines that a container image puts before everything else, however the server is started. */
static enum status load_defaults(struct config *config, struct config_error *out_error) {
    const char *text = getenv("DUNLIN_DEFAULTS");
    if (text == NULL) return STATUS_OK;
    struct origin origin = {CONFIG_PLACE_INCLUDE, "$DUNLIN_DEFAULTS", 0, 0};
    enum status status = load_lines(config, bytes_of_text(text), origin, out_error);
    for (size_t i = 0; i < config->entry_count; i++) {
        struct config_entry *entry = &config->entries[i];
        entry->is_from_environment = entry->is_loaded;
        if (entry->is_loaded) note_secret(config, entry, CONFIG_SOURCE_ENVIRONMENT);
    }
    return status;
}

enum status config_load_arguments(struct config *config, int argc, char *const *argv,
                                  struct config_error *out_error) {
    bool wants_stdin = false;
    config->error_count = 0;
    enum status status = load_defaults(config, out_error);
    if (status != STATUS_OK) return status;
    if (argc > 0 && strcmp(argv[argc - 1], "-") == 0) {
        wants_stdin = true;
        argc--;
    }
    if (argc > 0 && !starts_option(argv[0])) {
        if (strcmp(argv[0], "-") == 0) {
            wants_stdin = true;
        } else {
            status = config_load_file(config, argv[0], out_error);
        }
        argc--;
        argv++;
    }
    if (status == STATUS_OK && wants_stdin) status = config_load_file(config, "-", out_error);
    if (status == STATUS_OK) status = load_options(config, argc, argv, out_error);
    return status;
}

static void append_heading(struct buffer *out) {
    buffer_append_text(out, "\n*** FATAL CONFIG FILE ERROR (Dunlin " DUNLIN_VERSION ") ***\n");
}

static void append_error(const struct config_error *error, struct buffer *out) {
    switch (error->place) {
    case CONFIG_PLACE_NONE:
        return;
    case CONFIG_PLACE_UNREADABLE:
        buffer_append_format(out, "Fatal error, can't open config file '%s': %s\n", error->source,
                             error->message);
        return;
    case CONFIG_PLACE_ARGUMENTS:
        buffer_append_format(out, "Reading the command line, at option %u\n", error->line);
        break;
    case CONFIG_PLACE_INCLUDE:
        buffer_append_format(out, "Reading the configuration file '%s', at line %u\n",
                             error->source, error->line);
        break;
    case CONFIG_PLACE_FILE:
        buffer_append_format(out, "Reading the configuration file, at line %u\n", error->line);
        break;
    }
    buffer_append_format(out, ">>> '%s'\n%s\n", error->directive, error->message);
}

static bool has_line(const struct config_error *error) {
    return error->place != CONFIG_PLACE_NONE && error->place != CONFIG_PLACE_UNREADABLE;
}

void config_error_format(const struct config_error *error, struct buffer *out) {
    if (has_line(error)) append_heading(out);
    append_error(error, out);
}

void config_errors_format(const struct config *config, struct buffer *out) {
    bool has_heading = false;
    for (size_t i = 0; i < config->error_count; i++) {
        if (has_line(&config->errors[i]) && !has_heading) append_heading(out);
        has_heading |= has_line(&config->errors[i]);
        append_error(&config->errors[i], out);
    }
}
