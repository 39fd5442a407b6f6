#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/config/config_internal.h"
#include "server/config/paths.h"

/* One pair of the command. `kept` holds the value that is not in the member: first the new one,
 * after the swap the old one. */
struct staged {
    struct config_entry *entry;
    void *kept;
    bool is_parsed;
    bool is_changed;
    bool is_unset; /* The option returns to the default "unset". */
};

enum change_kind {
    CHANGE_LOCAL,     /* CONFIG SET */
    CHANGE_PROPOSED,  /* Values that a cluster is to share. They are only checked. */
    CHANGE_COMMITTED, /* Values that a cluster shares. */
};

struct config_change {
    enum change_kind kind;
    const struct staged *staged;
    size_t count;
    size_t section_index;
    bool is_rollback;
    const char *blamed; /* The option that a callback names, or NULL. */
    struct buffer reason;
};

bool config_change_has(const struct config_change *change, const char *name) {
    for (size_t i = 0; i < change->count; i++) {
        if (change->staged[i].is_changed && strcmp(change->staged[i].entry->row->name, name) == 0) {
            return true;
        }
    }
    return false;
}

bool config_change_is_rollback(const struct config_change *change) {
    return change->is_rollback;
}

bool config_change_is_committed(const struct config_change *change) {
    return change->kind == CHANGE_COMMITTED;
}

bool config_change_refuse(struct config_change *change, const char *name, const char *format, ...) {
    if (change->is_rollback) return false;
    change->blamed = NULL;
    for (size_t i = 0; name != NULL && i < change->count; i++) {
        const char *staged_name = change->staged[i].entry->row->name;
        if (strcmp(staged_name, name) == 0) change->blamed = staged_name;
    }
    buffer_clear(&change->reason);
    va_list args;
    va_start(args, format);
    buffer_append_format_list(&change->reason, format, args);
    va_end(args);
    return false;
}

static void write_failure(struct bytes name, struct bytes reason, struct buffer *error) {
    buffer_append_text(error, "CONFIG SET failed (possibly related to argument '");
    buffer_append_bytes(error, name);
    buffer_append_text(error, "') - ");
    buffer_append_bytes(error, reason);
}

static void write_unknown(struct bytes name, struct buffer *error) {
    buffer_append_text(error, "Unknown option or number of arguments for CONFIG SET - '");
    buffer_append_bytes(error, name);
    buffer_append_text(error, "'");
}

bool config_has_still_while_loading(const struct config *config, const struct bytes *pairs,
                                    size_t pair_count) {
    for (size_t i = 0; i < pair_count; i++) {
        const struct config_entry *entry = config_find(config, pairs[2 * i]);
        if (entry != NULL && entry->row->still_while_loading) return true;
    }
    return false;
}

/* Checks only the names, in order, so that the client gets the first error. */
static bool check_names(const struct config *config, const struct bytes *pairs, size_t pair_count,
                        bool guarded_allowed, struct staged *staged, struct buffer *error) {
    for (size_t i = 0; i < pair_count; i++) {
        struct bytes name = pairs[2 * i];
        struct config_entry *entry = config_find(config, name);
        if (entry == NULL || entry->row->file_only) {
            write_unknown(name, error);
            return false;
        }
        const char *reason = NULL;
        if (!entry->row->live) {
            reason = "can't set immutable config";
        } else if (entry->row->guarded && !guarded_allowed) {
            reason = "can't set protected config";
        }
        for (size_t j = 0; j < i && reason == NULL; j++) {
            if (bytes_equal_nocase(pairs[2 * j], name)) reason = "duplicate parameter";
        }
        if (reason != NULL) {
            write_failure(name, bytes_of_text(reason), error);
            return false;
        }
        staged[i].entry = entry;
    }
    return true;
}

/* Returns `value`, or the setting from which that value is derived. The result may lie in `scratch`. */
static struct bytes resolve_shown_value(const struct config *config,
                                        const struct config_entry *entry, struct bytes value,
                                        struct buffer *scratch) {
    if (!entry->row->acts_once_set && !entry->row->is_derived) return value;
    buffer_clear(scratch);
    config_format_in_force(config, entry, scratch);
    if (!bytes_equal(value, buffer_view(scratch))) return value;
    buffer_clear(scratch);
    config_format_setting(config, entry->row, scratch);
    return buffer_view(scratch);
}

static bool parse_values(const struct config *config, const struct bytes *pairs, size_t pair_count,
                         enum change_kind kind, struct staged *staged, struct buffer *error) {
    struct buffer reason = {0};
    struct buffer setting = {0};
    bool is_good = true;
    for (size_t i = 0; i < pair_count && is_good; i++) {
        const struct option *row = staged[i].entry->row;
        struct bytes value = pairs[2 * i + 1];
        if (kind == CHANGE_LOCAL) // A shared value must be equal on all nodes, so it is literal.
            value = resolve_shown_value(config, staged[i].entry, value, &setting);
        struct option_input input = {
            .words = &value,
            .word_count = 1,
            .current = config_field(config, staged[i].entry),
            .is_live = true,
        };
        staged[i].kept = mem_alloc_zero(row->field.size);
        staged[i].is_unset = (row->acts_once_set || row->takes_unset) &&
                             bytes_equal_text_nocase(value, CONFIG_UNSET);
        if (staged[i].is_unset) value_init(row, staged[i].kept);
        is_good = staged[i].is_unset || value_parse(row, &input, staged[i].kept, &reason);
        staged[i].is_parsed = is_good;
        if (is_good) continue;
        write_failure(bytes_of_text(config_spelling(row, pairs[2 * i])), buffer_view(&reason),
                      error);
    }
    buffer_deinit(&setting);
    buffer_deinit(&reason);
    return is_good;
}

static void swap_value(const struct config *config, struct staged *staged) {
    uint8_t *field = config_field(config, staged->entry);
    uint8_t *kept = staged->kept;
    for (size_t i = 0; i < staged->entry->row->field.size; i++) {
        uint8_t byte = field[i];
        field[i] = kept[i];
        kept[i] = byte;
    }
}

static bool has_changed_values(const struct config_change *change, size_t section_index) {
    for (size_t i = 0; i < change->count; i++) {
        const struct staged *staged = &change->staged[i];
        if (staged->is_changed && staged->entry->section_index == section_index) return true;
    }
    return false;
}

/* Calls the callback of one section when one of its values has changed. Sections with the same
 * callback are applied together, by the first of them that has changed. */
static bool apply_section(const struct config *config, struct config_change *change) {
    const struct config_section *section = &config->sections[change->section_index];
    if (section->apply == NULL || !has_changed_values(change, change->section_index)) return true;
    for (size_t i = 0; i < change->section_index; i++) {
        const struct config_section *before = &config->sections[i];
        if (before->apply == section->apply && before->context == section->context &&
            has_changed_values(change, i))
            return true;
    }
    return section->apply(section->context, change);
}

/* The first changed option of the section that refused, if the callback has named none. */
static const char *blamed_name(const struct config_change *change) {
    if (change->blamed != NULL) return change->blamed;
    for (size_t i = 0; i < change->count; i++) {
        const struct staged *staged = &change->staged[i];
        if (staged->is_changed && staged->entry->section_index == change->section_index) {
            return staged->entry->row->name;
        }
    }
    return change->staged[0].entry->row->name;
}

/* The members have the new values. */
static bool passes_checks(const struct config *config, struct config_change *change) {
    for (size_t i = 0; i < config->guard_count; i++)
        if (!config->guards[i].fn(config->guards[i].context, change)) return false;
    for (size_t s = 0; s < config->section_count; s++) {
        const struct config_section *section = &config->sections[s];
        change->section_index = s;
        if (section->check != NULL && has_changed_values(change, s) &&
            !section->check(section->context, change))
            return false;
    }
    return true;
}

static void restore_values(const struct config *config, struct staged *staged, size_t count) {
    for (size_t i = count; i > 0; i--)
        swap_value(config, &staged[i - 1]);
}

/* Sets the values and calls the modules; restores everything when one refuses. */
static enum status commit(struct config *config, struct staged *staged, size_t count,
                          enum change_kind kind, struct buffer *error) {
    size_t first = SIZE_MAX; // Of the sections that these options are in.
    size_t last = 0;
    for (size_t i = 0; i < count; i++) {
        const struct option *row = staged[i].entry->row;
        size_t section = staged[i].entry->section_index;
        if (section < first) first = section;
        if (section > last) last = section;
        staged[i].is_changed =
            staged[i].entry->is_path ||
            !value_equal(row, config_field(config, staged[i].entry), staged[i].kept);
        swap_value(config, &staged[i]);
    }
    struct config_change change = {.kind = kind, .staged = staged, .count = count};
    bool is_allowed = passes_checks(config, &change);
    if (is_allowed && kind == CHANGE_PROPOSED) {
        restore_values(config, staged, count);
        return STATUS_OK;
    }
    enum status status = is_allowed ? STATUS_OK : STATUS_BUSY;
    for (size_t s = first; s <= last && status == STATUS_OK; s++) {
        change.section_index = s;
        if (!apply_section(config, &change)) status = STATUS_BUSY;
    }
    if (status != STATUS_OK) {
        write_failure(bytes_of_text(blamed_name(&change)), buffer_view(&change.reason), error);
        restore_values(config, staged, count);
        change.is_rollback = true;
        // The module that refused may have applied a part, so it is called as well.
        for (size_t s = change.section_index + 1; is_allowed && s > 0; s--) {
            change.section_index = s - 1;
            apply_section(config, &change);
        }
    }
    for (size_t i = 0; i < count && status == STATUS_OK; i++) {
        staged[i].entry->is_set = !staged[i].is_unset;
        staged[i].entry->is_loaded &= !staged[i].is_unset;
    }
    if (status == STATUS_OK && config->changed != NULL)
        config->changed(config->changed_context, &change);
    buffer_deinit(&change.reason);
    return status;
}

static enum status set_pairs(struct config *config, const struct bytes *pairs, size_t pair_count,
                             bool guarded_allowed, enum change_kind kind, struct buffer *error) {
    struct staged *staged = mem_try_alloc(pair_count * sizeof(*staged));
    if (staged == NULL) {
        buffer_append_text(error, "out of memory");
        return STATUS_NO_MEMORY;
    }
    memset(staged, 0, pair_count * sizeof(*staged));
    enum status status = STATUS_BAD_FORMAT;
    if (check_names(config, pairs, pair_count, guarded_allowed, staged, error) &&
        parse_values(config, pairs, pair_count, kind, staged, error)) {
        status = commit(config, staged, pair_count, kind, error);
    }
    for (size_t i = 0; i < pair_count; i++) {
        if (staged[i].is_parsed) value_deinit(staged[i].entry->row, staged[i].kept);
        mem_free(staged[i].kept);
    }
    mem_free(staged);
    return status;
}

enum status config_set(struct config *config, const struct bytes *pairs, size_t pair_count,
                       bool guarded_allowed, struct buffer *error) {
    return set_pairs(config, pairs, pair_count, guarded_allowed, CHANGE_LOCAL, error);
}

enum status config_set_shared(struct config *config, const struct bytes *pairs, size_t pair_count,
                              struct buffer *error) {
    return set_pairs(config, pairs, pair_count, false, CHANGE_COMMITTED, error);
}

enum status config_check_shared(struct config *config, const struct bytes *pairs, size_t pair_count,
                                struct buffer *error) {
    return set_pairs(config, pairs, pair_count, false, CHANGE_PROPOSED, error);
}

void config_on_changing(struct config *config, config_apply *fn, void *context) {
    ASSERT(config->guard_count < ARRAY_COUNT(config->guards));
    config->guards[config->guard_count++] = (struct config_guard){fn, context};
}

void config_mark_path(struct config *config, const char *name) {
    struct config_entry *entry = config_find(config, bytes_of_text(name));
    ASSERT(entry != NULL);
    entry->is_path = true;
}

const struct option *config_find_row(const struct config *config, struct bytes name) {
    const struct config_entry *entry = config_find(config, name);
    return entry != NULL && !entry->row->file_only ? entry->row : NULL;
}

bool config_try_value(const struct config *config, const struct option *row, struct bytes value,
                      struct buffer *out) {
    const struct option_input input = {
        .words = &value,
        .word_count = 1,
        .current = config_field(config, config_find(config, bytes_of_text(row->name))),
        .is_live = true,
    };
    void *parsed = mem_alloc_zero(row->field.size);
    bool is_good = value_parse(row, &input, parsed, out);
    if (is_good) {
        value_format(row, parsed, out);
        value_deinit(row, parsed);
    }
    mem_free(parsed);
    return is_good;
}
