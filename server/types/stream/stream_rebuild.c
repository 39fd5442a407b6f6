/* A stream as commands that build it again, in steps.
 *
 * XCLAIM creates a pending entry only for an entry that exists. Pending entries can outlive theirs,
 * so the groups are built first, on placeholder entries, which the real ones then replace. No
 * command sets when a consumer was last seen: that becomes the time of the rebuild.
 */
#include "server/command/command_writer.h"
#include "server/types/element.h"
#include "server/types/stream/stream_internal.h"

enum { SEEKS_A_STEP = 1024 };

struct rebuild {
    const struct stream *stream;
    struct save_walk *walk; /* place: the id at which the stage continues. */
    struct command_writer *writer;
    uint32_t seeks; /* Work that writes nothing. */
};

static bool is_spent(const struct rebuild *rebuild) {
    return command_writer_is_full(rebuild->writer) || rebuild->seeks >= SEEKS_A_STEP;
}

static struct stream_id cursor_of(const struct rebuild *rebuild) {
    return (struct stream_id){rebuild->walk->place[0], rebuild->walk->place[1]};
}

static void set_cursor(struct rebuild *rebuild, struct stream_id id) {
    rebuild->walk->place[0] = id.ms;
    rebuild->walk->place[1] = id.seq;
}

/* False: `id` is the highest possible one. */
static bool move_past(struct rebuild *rebuild, struct stream_id id) {
    bool has_next = stream_id_next(&id);
    set_cursor(rebuild, id);
    return has_next;
}

static void add_id(struct command_writer *writer, struct stream_id id) {
    char text[STREAM_ID_TEXT_MAX];
    command_writer_add(writer, bytes_of(text, stream_id_text(id, text)));
}

/* The lowest id from the cursor on that is pending in any group. False: there is none. */
static bool next_pending(struct rebuild *rebuild, struct stream_id *out) {
    const struct stream *stream = rebuild->stream;
    bool is_found = false;
    *out = STREAM_ID_MAX;
    for (uint32_t i = 0; i < stream->group_count; i++) {
        struct stream_pel_cursor cursor;
        stream_pel_seek(&stream->groups[i]->pel, cursor_of(rebuild), &cursor);
        if (!cursor.has || stream_id_compare(stream_pel_at(&cursor)->id, *out) > 0) continue;
        *out = stream_pel_at(&cursor)->id;
        is_found = true;
    }
    rebuild->seeks += stream->group_count;
    return is_found;
}

/* -- entries -- */

static void add_entry(struct command_writer *writer, struct stream_entry *entry) {
    command_writer_begin(writer, "XADD");
    add_id(writer, entry->id);
    for (uint64_t i = 0; i < entry->field_count; i++) {
        struct listpack_value name;
        struct listpack_value value;
        char scratch[NUMBER_TEXT_MAX];
        stream_entry_pair(entry, &name, &value);
        command_writer_add(writer, element_text(&name, scratch));
        command_writer_add(writer, element_text(&value, scratch));
    }
}

/* True at the end, as for the other stages. */
static bool add_entries(struct rebuild *rebuild) {
    struct stream_cursor cursor;
    struct stream_entry entry;
    stream_cursor_begin(&cursor, rebuild->stream, cursor_of(rebuild), STREAM_ID_MAX, false);
    while (stream_cursor_next(&cursor, &entry)) {
        add_entry(rebuild->writer, &entry);
        if (!move_past(rebuild, entry.id)) break;
        if (is_spent(rebuild)) return false;
    }
    return true;
}

static bool add_placeholders(struct rebuild *rebuild) {
    struct command_writer *writer = rebuild->writer;
    struct stream_id id;
    while (next_pending(rebuild, &id)) {
        command_writer_begin(writer, "XADD");
        add_id(writer, id);
        command_writer_add_text(writer, "");
        command_writer_add_text(writer, "");
        if (!move_past(rebuild, id)) break;
        if (is_spent(rebuild)) return false;
    }
    return true;
}

/* Leaves an empty stream that accepts any id. XADD also creates it, if no group has. */
static bool remove_placeholders(struct rebuild *rebuild) {
    static const char *const empty[] = {"MAXLEN", "0", "0-1", "", ""};
    struct command_writer *writer = rebuild->writer;
    bool exists = rebuild->stream->group_count > 0;
    command_writer_begin(writer, exists ? "XTRIM" : "XADD");
    for (size_t i = 0; i < (exists ? 2 : ARRAY_COUNT(empty)); i++)
        command_writer_add_text(writer, empty[i]);
    command_writer_begin(writer, "XSETID");
    add_id(writer, STREAM_ID_MIN);
    return true;
}

/* -- groups -- */

static void add_group(struct command_writer *writer, const struct stream_group *group) {
    command_writer_begin_subcommand(writer, "XGROUP", "CREATE");
    command_writer_add(writer, group->name);
    add_id(writer, group->last);
    command_writer_add_text(writer, "MKSTREAM");
    command_writer_add_text(writer, "ENTRIESREAD");
    command_writer_add_number(writer, group->entries_read);
}

static void add_claim(struct command_writer *writer, const struct stream_group *group,
                      const struct stream_pending *pending) {
    command_writer_begin(writer, "XCLAIM");
    command_writer_add(writer, group->name);
    command_writer_add(writer, pending->consumer->name);
    command_writer_add_number(writer, 0);
    add_id(writer, pending->id);
    command_writer_add_text(writer, "TIME");
    command_writer_add_number(writer, pending->delivered_ms);
    command_writer_add_text(writer, "RETRYCOUNT");
    command_writer_add_number(writer, (int64_t)pending->count);
    command_writer_add_text(writer, "JUSTID");
    command_writer_add_text(writer, "FORCE");
}

/* Item 0 is the group itself, its consumers are the items from 1 on, and its pending entries
 * follow. */
static bool add_members(struct rebuild *rebuild, const struct stream_group *group) {
    struct command_writer *writer = rebuild->writer;
    struct save_walk *walk = rebuild->walk;
    for (; walk->item <= group->consumer_count; walk->item++) {
        if (is_spent(rebuild)) return false;
        if (walk->item == 0) {
            add_group(writer, group);
            continue;
        }
        command_writer_begin_subcommand(writer, "XGROUP", "CREATECONSUMER");
        command_writer_add(writer, group->name);
        command_writer_add(writer, group->consumers[walk->item - 1]->name);
    }
    struct stream_pel_cursor cursor;
    for (stream_pel_seek(&group->pel, cursor_of(rebuild), &cursor); cursor.has;
         stream_pel_next(&cursor)) {
        set_cursor(rebuild, stream_pel_at(&cursor)->id);
        if (is_spent(rebuild)) return false;
        if (stream_pel_at(&cursor)->consumer != NULL) {
            add_claim(writer, group, stream_pel_at(&cursor));
        } else {
            rebuild->seeks++;
        }
    }
    return true;
}

static bool add_groups(struct rebuild *rebuild) {
    struct save_walk *walk = rebuild->walk;
    for (; walk->group < rebuild->stream->group_count; walk->group++) {
        if (!add_members(rebuild, rebuild->stream->groups[walk->group])) return false;
        walk->item = 0;
        set_cursor(rebuild, STREAM_ID_MIN);
    }
    return true;
}

/* In the order of their release. The cursor is a key of that list. */
static bool add_released(struct rebuild *rebuild) {
    struct command_writer *writer = rebuild->writer;
    struct save_walk *walk = rebuild->walk;
    for (; walk->group < rebuild->stream->group_count; walk->group++) {
        const struct stream_group *group = rebuild->stream->groups[walk->group];
        struct stream_pel_cursor cursor;
        for (stream_pel_seek(&group->released, cursor_of(rebuild), &cursor); cursor.has;
             stream_pel_next(&cursor)) {
            const struct stream_pending *pending = stream_pel_at(&cursor);
            set_cursor(rebuild, stream_pel_key(&group->released, pending));
            if (is_spent(rebuild)) return false;
            command_writer_begin(writer, "XNACK");
            command_writer_add(writer, group->name);
            command_writer_add_text(writer, "FAIL");
            command_writer_add_text(writer, "IDS");
            command_writer_add_number(writer, 1);
            add_id(writer, pending->id);
            command_writer_add_text(writer, "RETRYCOUNT");
            command_writer_add_number(writer, (int64_t)pending->count);
            command_writer_add_text(writer, "FORCE");
        }
        set_cursor(rebuild, STREAM_ID_MIN);
    }
    return true;
}

/* -- producers -- */

static void add_setting(struct command_writer *writer, const char *name, uint64_t value) {
    command_writer_begin(writer, "XCFGSET");
    command_writer_add_text(writer, name);
    command_writer_add_number(writer, (int64_t)value);
}

/* `group` is the index of a producer, `item` that of its next message. */
static bool add_producers(struct rebuild *rebuild) {
    const struct stream_producers *producers = rebuild->stream->producers;
    struct command_writer *writer = rebuild->writer;
    struct save_walk *walk = rebuild->walk;
    if (producers == NULL) return true;
    if (walk->group == 0 && walk->item == 0) {
        add_setting(writer, "IDMP-DURATION", rebuild->stream->limits.duration_s);
        add_setting(writer, "IDMP-MAXSIZE", rebuild->stream->limits.max_size);
    }
    for (; walk->group < producers->count; walk->group++, walk->item = 0) {
        const struct stream_producer *producer = producers->items[walk->group];
        while (walk->item < producer->count) {
            const struct stream_message *message = producer->by_age[walk->item++];
            command_writer_begin(writer, "XIDMPRECORD");
            command_writer_add(writer, producer->name);
            command_writer_add(writer, message->name);
            add_id(writer, message->id);
            if (is_spent(rebuild)) return false;
        }
    }
    add_setting(writer, "IIDS-ADDED", producers->added);
    add_setting(writer, "IIDS-DUPLICATES", producers->duplicates);
    return true;
}

/* -- the end -- */

static void set_counters(const struct stream *stream, struct command_writer *writer) {
    command_writer_begin(writer, "XSETID");
    add_id(writer, stream->last);
    command_writer_add_text(writer, "ENTRIESADDED");
    command_writer_add_number(writer, (int64_t)stream->added);
    command_writer_add_text(writer, "MAXDELETEDID");
    add_id(writer, stream->max_deleted);
}

bool stream_rebuild_step(const struct record *record, struct save_walk *walk,
                         struct command_writer *writer) {
    static bool (*const stages[])(struct rebuild *) = {
        add_placeholders, add_groups, add_released, remove_placeholders, add_entries, add_producers,
    };
    struct rebuild rebuild = {.stream = stream_of(record), .walk = walk, .writer = writer};
    while (walk->stage < ARRAY_COUNT(stages)) {
        if (!stages[walk->stage](&rebuild)) return false;
        *walk = (struct save_walk){.stage = walk->stage + 1};
    }
    set_counters(rebuild.stream, writer);
    return true;
}
