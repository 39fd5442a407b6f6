#include "tools/cluster/executor/rollout/config_lines.h"

#include <errno.h>
#include <stdint.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/config/config.h"
#include "server/config/observer.h"

static void append_line(struct config_lines *lines, struct bytes name, const struct bytes *values,
                        size_t count) {
    struct buffer text = {0};
    struct words line = {0};
    words_append_quoted(&text, name);
    for (size_t i = 0; i == 0 || i < count; i++) {
        buffer_append_u8(&text, ' ');
        words_append_quoted(&text, i < count ? values[i] : BYTES_LITERAL(""));
    }
    enum status status = words_split(&line, buffer_view(&text), SIZE_MAX);
    ASSERT(status == STATUS_OK);
    buffer_deinit(&text);
    lines->items = mem_realloc(lines->items, (lines->count + 1) * sizeof(line));
    lines->items[lines->count++] = line;
}

static void add_line(void *lines, const struct bytes *words, size_t count) {
    append_line(lines, words[0], words + 1, count - 1);
}

/* -- the registry --
 *
 * It has the options for which it matters whether a line of CONFIG REWRITE or an included one counts. */

static bool parse_user(void *users, const struct option_input *input, struct buffer *error) {
    if (!input->is_repeated) config_lines_deinit(users);
    if (input->word_count == 0) {
        buffer_append_text(error, "wrong number of arguments");
        return false;
    }
    append_line(users, BYTES_LITERAL("user"), input->words, input->word_count);
    return true;
}

static size_t count_name_words(struct bytes first_word UNUSED) {
    return 1;
}

static bool is_user_implied(const void *users UNUSED, struct bytes name) {
    return bytes_equal_text(name, "default");
}

struct parsed {
    struct config_lines users;
};

static const struct option_ops user_ops = {
    .parse = parse_user, .count_name_words = count_name_words, .is_implied = is_user_implied};

static const struct option user_row = {.name = "user",
                                       .field = OPTION_SPECIAL(struct parsed, users),
                                       .ops = &user_ops,
                                       .multi_word = true,
                                       .file_only = true,
                                       .secret = true,
                                       .doc = ""};

#define TEXT_ROW(name_, alias_)                                                                    \
    { .name = (name_), .alias = (alias_), .field = OPTION_OWN(OPTION_KIND_STRING), .doc = "" }

static const struct option text_rows[] = {
    TEXT_ROW("dir", NULL),
    TEXT_ROW("requirepass", NULL),
    TEXT_ROW("primaryauth", "masterauth"),
    TEXT_ROW("primaryuser", "masteruser"),
    TEXT_ROW("cluster-secret", NULL),
    TEXT_ROW("cluster-previous-secret", NULL),
};

/* The line itself is not shown, since it may contain a password. */
static void report_failure(const struct config_error *error, struct report *report) {
    if (error->place == CONFIG_PLACE_UNREADABLE) {
        report_error(report, "[ERR] Can't read %s: %s\n", error->source, error->message);
    } else {
        report_error(report, "[ERR] Line %u of %s: %s.\n", error->line, error->source,
                     error->message);
    }
}

static bool read_file(struct config_lines *lines, struct bytes path, const struct config_io *io,
                      struct report *report) {
    char *name = bytes_copy_text(path);
    struct buffer text = {0};
    struct parsed parsed = {0};
    struct config_error error;
    struct config *config = config_create(io);
    config_register(config, &user_row, 1, &parsed, NULL, NULL);
    config_register(config, text_rows, ARRAY_COUNT(text_rows), NULL, NULL, NULL);
    config_observe_lines(config, add_line, lines);
    bool is_fine = config_file_io.read(name, &text) == STATUS_OK;
    if (!is_fine) {
        report_error(report, "[ERR] Can't read %s: %s\n", name, strerror(errno));
    } else if (config_load_text(config, buffer_view(&text), name, &error) != STATUS_OK) {
        report_failure(&error, report);
        is_fine = false;
    }
    for (size_t i = 0; i < parsed.users.count; i++)
        add_line(lines, parsed.users.items[i].items, parsed.users.items[i].count);
    config_destroy(config);
    config_lines_deinit(&parsed.users);
    buffer_deinit(&text);
    mem_free(name);
    return is_fine;
}

bool config_lines_read(struct config_lines *lines, struct bytes path, struct report *report) {
    return read_file(lines, path, &config_file_io, report);
}

bool config_lines_read_alone(struct config_lines *lines, struct bytes path, struct report *report) {
    return read_file(lines, path, NULL, report);
}

bool config_line_is_directive(const struct words *line) {
    if (config_line_is(line, "user") || config_line_is(line, "rename-command") ||
        config_line_is(line, "loadmodule"))
        return true;
    for (uint32_t i = 0; i < foreign_option_count; i++) {
        if (config_line_is(line, foreign_option_rows[i].name)) return true;
    }
    return false;
}

void config_lines_deinit(struct config_lines *lines) {
    for (size_t i = 0; i < lines->count; i++)
        words_deinit(&lines->items[i]);
    mem_free(lines->items);
    *lines = (struct config_lines){0};
}

bool config_line_is(const struct words *line, const char *name) {
    return bytes_equal_text_nocase(line->items[0], name);
}

struct bytes config_lines_view(const struct config_lines *lines, const char *name) {
    for (size_t i = lines->count; i-- > 0;) {
        if (config_line_is(&lines->items[i], name)) return lines->items[i].items[1];
    }
    return BYTES_LITERAL("");
}
