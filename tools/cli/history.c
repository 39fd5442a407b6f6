#include "tools/cli/history.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/buffer.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/text.h"
#include "tools/client/input.h"
#include "tools/client/secrets.h"

struct history {
    char *path; /* Owned; NULL: no file. */
    struct word_list lines;
    struct buffer is_hidden; /* A byte for each line: 1 if it never goes into the file. */
};

static void drop_oldest(struct history *history) {
    mem_free((void *)history->lines.items[0].data);
    history->lines.count--;
    memmove(history->lines.items, history->lines.items + 1,
            history->lines.count * sizeof(*history->lines.items));
    buffer_consume(&history->is_hidden, 1);
}

static bool append(struct history *history, struct bytes line, bool is_hidden) {
    size_t count = history->lines.count;
    if (line.len == 0) return false;
    if (count > 0 && bytes_equal(history->lines.items[count - 1], line)) return false;
    if (count == HISTORY_LINES_MAX) drop_oldest(history);
    word_list_append(&history->lines, line);
    buffer_append_u8(&history->is_hidden, is_hidden);
    return true;
}

#define HISTORY_LINE_BYTES_MAX ((size_t)64 << 20)

struct history *history_create(const char *path) {
    struct history *history = mem_alloc_zero(sizeof(*history));
    if (path == NULL || strcmp(path, "/dev/null") == 0) return history;
    history->path = bytes_copy_text(bytes_of_text(path));
    FILE *file = fopen(path, "r");
    if (file == NULL) return history;
    struct buffer line = {0};
    while (input_read_line(file, HISTORY_LINE_BYTES_MAX, &line)) {
        if (line.len > 0 && line.data[line.len - 1] == '\r') line.len--;
        append(history, text_skip_mark(buffer_view(&line)), false);
    }
    buffer_deinit(&line);
    fclose(file);
    return history;
}

void history_destroy(struct history *history) {
    if (history == NULL) return;
    word_list_deinit(&history->lines);
    buffer_deinit(&history->is_hidden);
    mem_free(history->path);
    mem_free(history);
}

/* Writes all that may be seen. A file that cannot be written is no reason to disturb the user. */
static void save(const struct history *history) {
    if (history->path == NULL) return;
    int fd = open(history->path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "w");
    if (file == NULL) {
        if (fd >= 0) close(fd);
        return;
    }
    if (fchmod(fd, 0600) == 0) {
        for (size_t i = 0; i < history->lines.count; i++) {
            if (history->is_hidden.data[i]) continue;
            fwrite(history->lines.items[i].data, 1, history->lines.items[i].len, file);
            fputc('\n', file);
        }
    }
    fclose(file);
}

void history_add(struct history *history, struct bytes line) {
    bool is_secret = history_is_secret(line);
    if (append(history, line, is_secret) && !is_secret) save(history);
}

size_t history_count(const struct history *history) {
    return history->lines.count;
}

struct bytes history_line_view(const struct history *history, size_t index) {
    return history->lines.items[index];
}

/* ---- secrets ---- */

static bool is_word(const struct word_list *words, size_t at, const char *text) {
    return at < words->count && bytes_equal_text_nocase(words->items[at], text);
}

static bool is_any(const struct word_list *words, size_t at, const char *const *texts) {
    for (; *texts != NULL; texts++) {
        if (is_word(words, at, *texts)) return true;
    }
    return false;
}

bool history_is_secret(struct bytes line) {
    static const char *const acl[] = {"setuser", "deluser", "getuser", NULL};
    struct word_list words = {0};
    int64_t repeats;
    /* A line with wrong quotes never ran, and may be a secret mistyped. */
    if (!word_list_append_line(&words, line)) return true;
    size_t at = words.count > 0 && number_parse_i64(words.items[0], &repeats) ? 1 : 0;
    size_t count = words.count - at;
    bool is_secret = (count > 0 && secrets_find_first(words.items + at, count) < count) ||
                     is_word(&words, at, "auth") ||
                     (is_word(&words, at, "acl") && is_any(&words, at + 1, acl));
    word_list_deinit(&words);
    return is_secret;
}
