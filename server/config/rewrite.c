#include <errno.h>
#include <string.h>

#include "server/base/mem.h"
#include "server/base/text.h"
#include "server/base/words.h"
#include "server/config/config_internal.h"

/* A line of the file; `entry` is set if it sets an option of this server. */
struct line {
    struct buffer text;
    const struct config_entry *entry;
    bool is_orphan; /* Its option needs fewer lines now. */
};

struct document {
    struct line *lines;
    size_t count;
    size_t cap;
    bool has_mark;
};

static struct line *document_add(struct document *doc) {
    if (doc->count == doc->cap) {
        doc->cap = doc->cap == 0 ? 64 : doc->cap * 2;
        doc->lines = mem_realloc(doc->lines, doc->cap * sizeof(*doc->lines));
    }
    doc->lines[doc->count] = (struct line){0};
    return &doc->lines[doc->count++];
}

static void document_deinit(struct document *doc) {
    for (size_t i = 0; i < doc->count; i++)
        buffer_deinit(&doc->lines[i].text);
    mem_free(doc->lines);
}

/* Lines that nothing can change while the server runs are none of ours: neither here nor in the
 * included files. */
static bool is_rewritten(const struct config_entry *entry) {
    return !entry->row->file_only || entry->row->ops->format_line != NULL;
}

static void read_line(const struct config *config, struct document *doc, struct words *words,
                      struct bytes text) {
    text = bytes_trim(text);
    struct line *line = document_add(doc);
    if (text.len > 0 && text.data[0] != '#') {
        if (words_split(words, text, CONFIG_LINE_WORDS_MAX) != STATUS_OK || words->count == 0) {
            buffer_append_text(&line->text, "# ??? "); // It would stop the next start.
            // Quotes do not count in a comment, so a CR between them would end it.
            for (size_t i = 0; i < text.len; i++)
                buffer_append_u8(&line->text, text.data[i] == '\r' ? ' ' : text.data[i]);
            return;
        } else {
            line->entry = config_find(config, words->items[0]);
            if (line->entry != NULL && !is_rewritten(line->entry)) line->entry = NULL;
        }
    } else if (bytes_equal_text(text, CONFIG_REWRITE_MARK)) {
        doc->has_mark = true;
    } else if (bytes_equal_text(text, CONFIG_OVERRIDE_MARK)) {
        line->is_orphan = true; // Written anew, if still needed.
    }
    buffer_append_bytes(&line->text, text);
}

static void read_document(const struct config *config, struct bytes text, struct document *doc) {
    struct words words = {0};
    struct text_splitter splitter = {.syntax = TEXT_WORDS};
    for (struct bytes line; text_take_line(&splitter, &text, true, &line);)
        read_line(config, doc, &words, line);
    words_deinit(&words);
}

/* Returns the next line of this option at or after `from`, or `limit`. */
static size_t find_line(const struct document *doc, const struct config_entry *entry, size_t from,
                        size_t limit) {
    while (from < limit && doc->lines[from].entry != entry)
        from++;
    return from;
}

static void append_line(struct document *doc, struct bytes text) {
    if (!doc->has_mark) {
        if (doc->count > 0 && doc->lines[doc->count - 1].text.len > 0) document_add(doc);
        buffer_append_text(&document_add(doc)->text, CONFIG_REWRITE_MARK);
        doc->has_mark = true;
    }
    buffer_append_bytes(&document_add(doc)->text, text);
}

/* Appends the options that included files have set, after every include, whatever their values
 * are. */
static void write_overrides(const struct config *config, struct document *doc) {
    struct buffer text = {0};
    bool has_mark = false;
    for (size_t i = 0; i < config->entry_count; i++) {
        const struct config_entry *entry = &config->entries[i];
        if (!entry->is_included || !is_rewritten(entry)) continue;
        for (size_t at = 0; at < doc->count; at++)
            doc->lines[at].is_orphan |= doc->lines[at].entry == entry;
        if (!has_mark) append_line(doc, BYTES_LITERAL(CONFIG_OVERRIDE_MARK));
        has_mark = true;
        const void *field = config_field(config, entry);
        for (size_t index = 0;; index++) {
            buffer_clear(&text);
            buffer_append_format(&text, "%s ", entry->row->name);
            bool is_line = value_format_line(entry->row, field, index, &text);
            bool is_none = !is_line && index == 0 && !entry->row->file_only;
            if (is_none) buffer_append_text(&text, "\"\"");
            if (is_line || is_none) append_line(doc, buffer_view(&text));
            if (!is_line) break;
        }
    }
    buffer_deinit(&text);
}

/* Writes one option: first into its existing lines, then after the "Generated" line. An option that
 * has its initial value and no line in the file is left out. `old_count` lines came from the file.
 */
static void update_entry(const struct config *config, struct document *doc, size_t old_count,
                         const struct config_entry *entry) {
    const struct option *row = entry->row;
    const void *field = config_field(config, entry);
    size_t at = find_line(doc, entry, 0, old_count);
    bool needs_line = row->acts_once_set ? config_is_given(config, row->name)
                                         : at < old_count || !value_is_initial(row, field);
    struct buffer text = {0};
    for (size_t i = 0; needs_line; i++) {
        buffer_clear(&text);
        buffer_append_format(&text, "%s ", row->name);
        if (!value_format_line(row, field, i, &text)) break;
        if (at < old_count) {
            buffer_clear(&doc->lines[at].text);
            buffer_append_bytes(&doc->lines[at].text, buffer_view(&text));
            at = find_line(doc, entry, at + 1, old_count);
        } else {
            append_line(doc, buffer_view(&text));
        }
    }
    while (at < old_count) {
        doc->lines[at].is_orphan = true;
        at = find_line(doc, entry, at + 1, old_count);
    }
    buffer_deinit(&text);
}

void config_rewrite_text(const struct config *config, struct bytes old_text, struct buffer *out) {
    struct document doc = {0};
    read_document(config, old_text, &doc);
    size_t old_count = doc.count;
    for (size_t i = 0; i < config->entry_count; i++) {
        if (!config->entries[i].is_included && is_rewritten(&config->entries[i]))
            update_entry(config, &doc, old_count, &config->entries[i]);
    }
    write_overrides(config, &doc);
    // Removed lines leave an empty one, and of several empty ones the first stays.
    bool was_empty = false;
    for (size_t i = 0; i < doc.count; i++) {
        bool is_empty = doc.lines[i].is_orphan || doc.lines[i].text.len == 0;
        if (is_empty && was_empty) continue;
        if (!is_empty) buffer_append_bytes(out, buffer_view(&doc.lines[i].text));
        buffer_append_u8(out, '\n');
        was_empty = is_empty;
    }
    document_deinit(&doc);
}

enum status config_rewrite(struct config *config, struct buffer *error) {
    if (config->path == NULL || config->io == NULL) {
        buffer_append_text(error, "The server is running without a config file");
        return STATUS_NOT_FOUND;
    }
    struct buffer old_text = {0};
    struct buffer new_text = {0};
    enum status status = config->io->read(config->path, &old_text);
    // A file that has been deleted meanwhile is written anew.
    if (status == STATUS_IO_ERROR && errno == ENOENT) status = STATUS_OK;
    const char *reason = status == STATUS_OK ? text_normalize(&old_text, TEXT_WORDS) : NULL;
    if (reason != NULL) status = STATUS_BAD_FORMAT;
    if (status == STATUS_OK) {
        config_rewrite_text(config, buffer_view(&old_text), &new_text);
        status = config->io->replace(config->path, buffer_view(&new_text));
    }
    if (status != STATUS_OK) {
        if (reason == NULL)
            reason = status == STATUS_IO_ERROR ? strerror(errno) : status_text(status);
        buffer_append_format(error, "Rewriting config file: %s", reason);
    }
    buffer_deinit(&old_text);
    buffer_deinit(&new_text);
    return status;
}
