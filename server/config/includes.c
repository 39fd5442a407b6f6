/* Included files and CONFIG REWRITE (adr/0257).
 *
 * A rewrite leaves an included option alone while it has the value that the files give it. Otherwise it
 * writes the option at the end of the main file, with a checksum of what the included files said:
 *
 *     # The options below replace those of included files
 *     # Included: user ann 472844715
 *     user ann off ...
 *
 * An *item* is an option, or a part of one that its lines name, such as a user. If the included lines of an
 * item no longer have their checksum, somebody has edited them since, and they count instead.
 *
 * A user that was added to an included file after the start gets a checksum that no lines have. So the file
 * decides about that user at the next start, even if the user has been removed from it again.
 *
 * If the main file sets an option after the included files, their edits don't matter. A rewrite keeps the
 * ordinary line of such an option in its place.
 *
 * Only a line replaces the included users. If no user needs one, the rewrite writes a *placeholder*: a line
 * for the default user. A checksum without a user's name identifies it, so that it can't conflict with a later
 * `requirepass`.
 */
#include <inttypes.h>

#include "server/base/crc.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/text.h"
#include "server/base/words.h"
#include "server/config/config_internal.h"

/* -- items -- */

static size_t count_name_words(const struct option *row, const struct bytes *words, size_t count) {
    if (!row->file_only || row->ops->count_name_words == NULL || count == 0) return 0;
    size_t name_count = row->ops->count_name_words(words[0]);
    return name_count < count ? name_count : count;
}

static void append_words(struct buffer *out, const struct bytes *words, size_t count) {
    for (size_t i = 0; i < count; i++) {
        buffer_append_u8(out, ' ');
        words_append(out, words[i]);
    }
}

/* The lines of a directive that name no item hold the server's own state, so a rewrite always counts. It
 * also counts for an option that is no longer included: the default of a password is to have none. */
static bool can_be_edited(const struct config_entry *entry, const struct included_item *item) {
    return entry->row->file_only ? item->name.len > 0 : item->lines.len > 0;
}

/* NULL: there is none, and `may_add` is false. O(log items) if there is. */
static struct included_item *find_item(struct config_entry *entry, const struct bytes *words,
                                       size_t count, bool may_add) {
    struct buffer name = {0};
    append_words(&name, words, count_name_words(entry->row, words, count));
    size_t at = 0;
    for (size_t end = entry->item_count; at < end;) {
        size_t middle = at + (end - at) / 2;
        if (bytes_compare(buffer_view(&entry->items[middle].name), buffer_view(&name)) < 0) {
            at = middle + 1;
        } else {
            end = middle;
        }
    }
    bool is_there = at < entry->item_count &&
                    bytes_equal(buffer_view(&entry->items[at].name), buffer_view(&name));
    if (is_there || !may_add) {
        buffer_deinit(&name);
        return is_there ? &entry->items[at] : NULL;
    }
    entry->items = mem_realloc(entry->items, (entry->item_count + 1) * sizeof(*entry->items));
    memmove(&entry->items[at + 1], &entry->items[at],
            (entry->item_count++ - at) * sizeof(*entry->items));
    entry->items[at] = (struct included_item){.name = name};
    return &entry->items[at];
}

enum { CHECKSUM_OF_ADDED_ITEM = 2 };

/* Always odd. It is short, since the lines may have a password. */
static uint32_t checksum_of_text(struct bytes text) {
    return (uint32_t)crc64(0, text) | 1;
}

static uint32_t checksum_of(const struct included_item *item) {
    return checksum_of_text(buffer_view(&item->lines));
}

static bool is_edited(const struct config_entry *entry, const struct included_item *item) {
    return can_be_edited(entry, item) &&
           item->rewritten_checksum != (item->lines.len > 0 ? checksum_of(item) : 0);
}

/* Splits the first of the item's lines, and removes it. False at the end. */
static bool take_line(struct bytes *lines, struct words *words) {
    const uint8_t *end = lines->len == 0 ? NULL : memchr(lines->data, '\n', lines->len);
    if (end == NULL) return false;
    struct bytes line = bytes_of(lines->data, (size_t)(end - lines->data));
    *lines = bytes_from(*lines, line.len + 1);
    return words_split(words, line, CONFIG_LINE_WORDS_MAX) == STATUS_OK;
}

void includes_deinit(struct config_entry *entry) {
    for (size_t i = 0; i < entry->item_count; i++) {
        buffer_deinit(&entry->items[i].name);
        buffer_deinit(&entry->items[i].lines);
    }
    mem_free(entry->items);
    buffer_deinit(&entry->value_of_files);
}

/* -- loading -- */

void includes_note_path(struct config *config, const char *path) {
    char *absolute = config_absolute_path(path); // The server will change its working directory.
    buffer_append(&config->included_paths, absolute, strlen(absolute) + 1);
    mem_free(absolute);
}

void includes_note_line(struct config_entry *entry, const struct bytes *words, size_t count) {
    struct included_item *item = find_item(entry, words, count, true);
    append_words(&item->lines, words, count);
    buffer_append_u8(&item->lines, '\n');
    entry->is_shadowed = false;
}

void includes_note_main_line(struct config_entry *entry, const struct bytes *words, size_t count) {
    if (!entry->row->file_only) {
        entry->is_shadowed = entry->is_included;
    } else if (entry->row->ops->is_current != NULL) {
        find_item(entry, words, count, true)->is_in_main_file = true;
    }
}

void includes_forget_main_lines(struct config_entry *entry) {
    for (size_t i = 0; i < entry->item_count; i++)
        entry->items[i].is_in_main_file = false;
}

void includes_note_value(const struct config *config, struct config_entry *entry) {
    if (entry->row->file_only) return;
    buffer_clear(&entry->value_of_files);
    value_format(entry->row, config_field(config, entry), &entry->value_of_files);
}

void includes_read_checksum(struct config *config, struct bytes text) {
    struct words words = {0};
    struct config_entry *entry = NULL;
    uint64_t checksum = 0;
    if (words_split(&words, text, CONFIG_LINE_WORDS_MAX) == STATUS_OK && words.count >= 2 &&
        number_parse_u64(words.items[words.count - 1], &checksum)) {
        entry = config_find(config, words.items[0]);
        config->has_checksums |= config->observer != NULL; // The server may know the option.
    }
    if (entry != NULL) {
        find_item(entry, words.items + 1, words.count - 2, true)->rewritten_checksum =
            (uint32_t)checksum;
        entry->has_checksums = config->has_checksums = true;
    }
    words_deinit(&words);
}

static void warn(struct config *config, const struct config_entry *entry, struct bytes name,
                 const char *text) {
    buffer_append_format(&config->warnings, "'%s%.*s' %s\n", entry->row->name,
                         (int)(name.len < 128 ? name.len : 128),
                         name.len == 0 ? "" : (const char *)name.data, text);
}

/* Resets the option. Only the included lines that were edited stay in force. */
static void reset_option(struct config *config, struct config_entry *entry) {
    struct words words = {0};
    struct buffer error = {0};
    bool was_loaded = entry->is_loaded;
    entry->is_loaded = false;
    for (size_t i = 0; i < entry->item_count; i++) {
        const struct included_item *item = &entry->items[i];
        if (!is_edited(entry, item)) continue;
        warn(config, entry, buffer_view(&item->name),
             "was edited in an included file after CONFIG REWRITE, so the included file counts");
        if (!entry->row->file_only) {
            entry->is_loaded = was_loaded; // It keeps its value.
            continue;
        }
        for (struct bytes rest = buffer_view(&item->lines); take_line(&rest, &words);) {
            // The parser can recognize an edited line, because it has no `current`.
            const struct option_input input = {
                .words = words.items, .word_count = words.count, .is_repeated = entry->is_loaded};
            // The line has passed this parser before.
            entry->is_loaded |=
                value_parse(entry->row, &input, config_field(config, entry), &error);
        }
    }
    words_deinit(&words);
    buffer_deinit(&error);
}

void includes_begin_overrides(struct config *config) {
    for (size_t i = 0; i < config->entry_count; i++) {
        struct config_entry *entry = &config->entries[i];
        if (entry->has_checksums) {
            reset_option(config, entry);
        } else if (entry->is_included && !config->has_checksums) {
            entry->is_loaded = false;
            if (entry->row->secret)
                warn(config, entry, BYTES_LITERAL(""),
                     "in included files has no effect, because CONFIG REWRITE of an earlier "
                     "release has copied it to the end of the main file. Bring that copy up to "
                     "date, and run CONFIG REWRITE");
        }
    }
}

/* A directive discards its earlier lines when it parses a first line, even one without words. */
static void discard_included_lines(struct config *config, const struct config_entry *entry) {
    struct buffer error = {0};
    entry->row->ops->parse(config_field(config, entry), &(struct option_input){0}, &error);
    buffer_deinit(&error);
}

static bool is_placeholder(struct config_entry *entry, const struct bytes *words, size_t count) {
    const struct included_item *unnamed = find_item(entry, NULL, 0, false);
    if (!entry->row->file_only || unnamed == NULL || count == 0) return false;
    struct buffer line = {0};
    append_words(&line, words, count);
    uint32_t checksum = checksum_of_text(bytes_from(buffer_view(&line), 1));
    buffer_deinit(&line);
    return entry->row->ops->is_implied != NULL && checksum == unnamed->rewritten_checksum;
}

bool includes_supersede(struct config *config, struct config_entry *entry,
                        const struct bytes *words, size_t count) {
    if (!entry->has_checksums) return false;
    const struct included_item *item = find_item(entry, words, count, false);
    if ((item == NULL || !is_edited(entry, item)) && !is_placeholder(entry, words, count))
        return false;
    // If all overrides are skipped, the items that were deleted at run time must not return.
    if (entry->row->file_only && !entry->is_loaded) discard_included_lines(config, entry);
    return true;
}

/* -- rewriting -- */

/* A file that can't be read does not fail the rewrite: the next start reports it. */
static enum status find_added_in_file(void *context, const char *path) {
    const struct config *config = context;
    struct buffer text = {0};
    if (config->io->is_regular(path) && config->io->read(path, &text) == STATUS_OK) {
        struct words words = {0};
        struct text_splitter splitter = {.syntax = TEXT_WORDS};
        struct bytes rest = buffer_view(&text);
        for (struct bytes line; text_take_line(&splitter, &rest, true, &line);) {
            if (words_split(&words, line, CONFIG_LINE_WORDS_MAX) != STATUS_OK || words.count < 2)
                continue;
            struct config_entry *entry = config_find(config, words.items[0]);
            if (entry == NULL || !entry->row->file_only || entry->row->ops->is_current == NULL)
                continue;
            struct included_item *item = find_item(entry, words.items + 1, words.count - 1, true);
            item->was_added = item->lines.len == 0;
        }
        words_deinit(&words);
    }
    buffer_deinit(&text);
    return STATUS_OK;
}

void includes_find_added(const struct config *config) {
    if (!config->has_includes || config->io->is_regular == NULL) return;
    for (size_t at = 0; at < config->included_paths.len;) {
        const char *path = (const char *)config->included_paths.data + at;
        at += strlen(path) + 1;
        if (config_is_pattern(path)) {
            (void)config->io->each_match(path, find_added_in_file, (void *)config);
        } else {
            (void)find_added_in_file((void *)config, path);
        }
    }
}

static bool is_item_current(const struct config *config, const struct config_entry *entry,
                            const struct included_item *item) {
    struct words words = {0};
    bool is_current = true;
    for (struct bytes rest = buffer_view(&item->lines); is_current && take_line(&rest, &words);)
        is_current =
            entry->row->ops->is_current(config_field(config, entry), words.items, words.count);
    words_deinit(&words);
    return is_current;
}

static bool are_lines_current(const struct config *config, const struct config_entry *entry) {
    bool is_current = entry->row->ops->is_current != NULL;
    for (size_t i = 0; i < entry->item_count && is_current; i++)
        is_current = is_item_current(config, entry, &entry->items[i]);
    return is_current;
}

/* Whether an item was created at run time. It needs the overrides: an ordinary line would become a
 * duplicate, which stops the next start, once the item is added to an included file too. */
static bool has_new_item(const struct config *config, const struct config_entry *entry) {
    struct buffer line = {0};
    struct words words = {0};
    bool is_new = false;
    for (size_t i = 0;
         !is_new && value_format_line(entry->row, config_field(config, entry), i, &line); i++) {
        if (!includes_have_line(config, entry, buffer_view(&line), false) &&
            words_split(&words, buffer_view(&line), CONFIG_LINE_WORDS_MAX) == STATUS_OK) {
            const struct included_item *item =
                find_item((struct config_entry *)entry, words.items, words.count, false);
            is_new = item == NULL || !item->is_in_main_file;
        }
        buffer_clear(&line);
    }
    words_deinit(&words);
    buffer_deinit(&line);
    return is_new;
}

bool includes_need_override(const struct config *config, const struct config_entry *entry) {
    if (!entry->is_included)
        return config->has_includes && entry->row->file_only &&
               entry->row->ops->is_current != NULL && has_new_item(config, entry);
    if (entry->row->file_only)
        return !are_lines_current(config, entry) || has_new_item(config, entry);
    struct buffer value = {0};
    value_format(entry->row, config_field(config, entry), &value);
    bool is_same = bytes_equal(buffer_view(&value), buffer_view(&entry->value_of_files));
    buffer_deinit(&value);
    return !is_same;
}

bool includes_have_line(const struct config *config, const struct config_entry *entry,
                        struct bytes line, bool is_overridden) {
    const struct option_ops *ops = entry->row->ops;
    if (!entry->row->file_only || (!config->has_includes && ops->is_implied == NULL)) return false;
    struct words words = {0};
    bool is_there = false;
    if (words_split(&words, line, CONFIG_LINE_WORDS_MAX) == STATUS_OK && words.count > 0) {
        const struct included_item *item =
            find_item((struct config_entry *)entry, words.items, words.count, false);
        bool is_included = item != NULL && item->lines.len > 0;
        // An included line that still holds needs its copy: it overrides what would be implied.
        is_there = (is_included && !is_overridden) ||
                   (ops->is_implied != NULL &&
                    ops->is_implied(config_field(config, entry), words.items[0]) &&
                    !(is_included && is_item_current(config, entry, item)));
    }
    words_deinit(&words);
    return is_there;
}

/* 0: the overrides of this option need no placeholder. */
static uint32_t placeholder_checksum(const struct config *config,
                                     const struct config_entry *entry) {
    const void *field = config_field(config, entry);
    struct buffer line = {0};
    bool is_needed = !value_format_line(entry->row, field, 1, &line) &&
                     value_format_line(entry->row, field, 0, &line) &&
                     includes_have_line(config, entry, buffer_view(&line), true);
    uint32_t checksum = is_needed ? checksum_of_text(buffer_view(&line)) : 0;
    buffer_deinit(&line);
    return checksum;
}

void includes_write_checksums(const struct config *config, const struct config_entry *entry,
                              void (*write)(void *context, struct bytes line), void *context) {
    struct buffer line = {0};
    uint32_t placeholder = entry->row->file_only ? placeholder_checksum(config, entry) : 0;
    // Overrides without any checksum would count as those of an earlier release.
    if (placeholder != 0 || !entry->is_included) {
        buffer_append_format(&line, CONFIG_CHECKSUM_MARK "%s %" PRIu32, entry->row->name,
                             placeholder);
        write(context, buffer_view(&line));
    }
    for (size_t i = 0; i < entry->item_count; i++) {
        const struct included_item *item = &entry->items[i];
        if (item->lines.len == 0 && !item->was_added) continue;
        buffer_clear(&line);
        buffer_append_format(&line, CONFIG_CHECKSUM_MARK "%s", entry->row->name);
        buffer_append_bytes(&line, buffer_view(&item->name));
        buffer_append_format(&line, " %" PRIu32,
                             item->was_added ? CHECKSUM_OF_ADDED_ITEM : checksum_of(item));
        write(context, buffer_view(&line));
    }
    buffer_deinit(&line);
}
