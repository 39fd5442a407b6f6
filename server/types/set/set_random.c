/* Random members: SPOP, SRANDMEMBER. */
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/reply_size.h"
#include "server/types/set/set_internal.h"
#include "server/types/table_picks.h"

/* Copies of members, since the set changes while they are used. */
struct member_list {
    struct buffer bytes;
    size_t *ends;
    size_t count;
};

static void note_member(void *arg, const struct listpack_value *member) {
    struct member_list *list = arg;
    char scratch[NUMBER_TEXT_MAX];
    buffer_append_bytes(&list->bytes, element_text(member, scratch));
    list->ends[list->count++] = list->bytes.len;
}

static struct bytes member_at(const struct member_list *list, size_t index) {
    size_t begin = index == 0 ? 0 : list->ends[index - 1];
    return bytes_part(buffer_view(&list->bytes), begin, list->ends[index] - begin);
}

static void member_list_deinit(struct member_list *list) {
    buffer_deinit(&list->bytes);
    mem_free(list->ends);
}

/* -- SPOP -- */

/* The effect is an SREM of the chosen members. */
static void propagate_removal(struct command_context *context, const struct key *key,
                              const struct member_list *list) {
    if (!context->is_journaled) {
        context_propagate_nothing(context);
        return;
    }
    struct bytes *words = mem_alloc((list->count + 2) * sizeof(*words));
    words[0] = BYTES_LITERAL("SREM");
    words[1] = key->name;
    for (size_t i = 0; i < list->count; i++)
        words[i + 2] = member_at(list, i);
    context_propagate(context, words, (uint32_t)list->count + 2);
    mem_free(words);
}

static void pop_all(struct command_context *context, const struct key *key,
                    struct table_entry *entry) {
    size_t count = set_count(entry->record);
    const struct bytes effect[] = {context->types->lazy_server_del ? BYTES_LITERAL("UNLINK")
                                                                   : BYTES_LITERAL("DEL"),
                                   key->name};
    context_changed(context, key, EVENT_SET, "spop");
    context->changes += count - 1;
    context_propagate(context, effect, 2);
    context_unlink(context, key, entry);
    context_event(context, key, EVENT_GENERIC, "del");
}

static void reply_member(void *arg, const struct listpack_value *member) {
    element_reply(arg, member);
}

static void pop_batch(struct command_context *context, const struct key *key,
                      struct table_entry *entry, size_t count) {
    struct member_list list = {.ends = mem_alloc((count + 1) * sizeof(size_t))};
    bool is_strip = set_encoding_of(entry->record) == SET_STRIP;
    if (is_strip) {
        set_pop_from_strip(entry->record, context->rng, count, note_member, &list);
    } else {
        set_pick_different(entry->record, context->rng, count, note_member, &list);
    }
    for (size_t i = 0; i < list.count; i++) {
        struct bytes member = member_at(&list, i);
        if (!is_strip) set_remove(entry->record, member);
        reply_bulk(context->reply, member);
    }
    propagate_removal(context, key, &list);
    member_list_deinit(&list);
}

/* Scattered members free no pages for their reply. */
static bool has_room_to_pop(const struct command_context *context, size_t bytes,
                            size_t copied_bytes, size_t effect_count) {
    return command_room_require_effects(context, bytes + effect_count * context->argv[1].len,
                                        bytes + copied_bytes);
}

/* Removes `count` random members, fewer than the set has. A full server has no room for a copy of
 * them all beside the reply. */
static void pop_some(struct command_context *context, const struct key *key,
                     struct table_entry *entry, size_t count) {
    enum { BATCH_MAX = 1024 };
    size_t batch = BATCH_MAX;
    if (pressure_is_limited()) {
        const struct record *record = entry->record;
        size_t each =
            1 + data_type_save_effort(databases_type(context->databases, record), record) /
                    set_count(record);
        batch = min_u64(batch, 1 + COMMAND_ROOM_STEP / each);
        if (!has_room_to_pop(context, count * each, min_u64(batch, count) * each,
                             count / batch + 1))
            return;
    }
    reply_set(context->reply, count);
    const struct buffer *out = context->reply->out;
    size_t begin = out == NULL ? 0 : out->len;
    for (size_t done = 0; done < count; done += batch) {
        // The members of the first batch are a random sample.
        if (done == batch && out != NULL && out->len > begin)
            reply_expect_bytes(context->reply, begin + (out->len - begin) / batch * count / 8 * 9);
        pop_batch(context, key, entry, min_u64(count - done, batch));
    }
    context_changed(context, key, EVENT_SET, "spop");
    context->changes += count - 1;
    set_finish_removal(context, key, entry);
}

static void pop_one(struct command_context *context, const struct key *key,
                    struct table_entry *entry) {
    struct listpack_value member = set_random(entry->record, context->rng);
    char scratch[NUMBER_TEXT_MAX];
    struct bytes text = element_text(&member, scratch);
    if (!has_room_to_pop(context, text.len, 0, 1)) return;
    reply_bulk(context->reply, text);
    if (context->reply->lacking_bytes > 0) return;
    context_propagate(context, (struct bytes[]){BYTES_LITERAL("SREM"), key->name, text}, 3);
    set_remove(entry->record, text); // This frees the text.
    context_changed(context, key, EVENT_SET, "spop");
    set_finish_removal(context, key, entry);
}

void set_spop(struct command_context *context) {
    int64_t count = 1;
    bool has_count = context->argc > 2;
    if (context->argc > 3) {
        reply_syntax_error(context->reply);
        return;
    }
    if (has_count && !context_integer_in(context, 2, 0, INT64_MAX, &count,
                                         "ERR value is out of range, must be positive"))
        return;
    struct key key = context_key(context, 0);
    struct table_entry entry;
    if (!context_find_typed_for_write(context, &key, RECORD_SET, &entry)) return;
    if (!has_count) {
        if (entry.record == NULL) {
            reply_null(context->reply);
        } else {
            pop_one(context, &key, &entry);
        }
        return;
    }
    size_t size = entry.record == NULL ? 0 : set_count(entry.record);
    if (size == 0 || count == 0) {
        reply_set(context->reply, 0);
    } else if ((uint64_t)count >= size) {
        reply_set(context->reply, size);
        set_walk(entry.record, reply_member, context->reply);
        if (context->reply->lacking_bytes == 0) pop_all(context, &key, &entry);
    } else {
        pop_some(context, &key, &entry, (size_t)count);
    }
}

/* -- SRANDMEMBER -- */

struct repeated {
    struct reply_writer *reply;
    const struct record *record;
    const uint8_t **entries; /* Of a strip, so that a pick need not walk it. May be NULL. */
    size_t count;
};

static void reply_repeated_member(void *arg, struct rng *rng) {
    const struct repeated *repeated = arg;
    struct listpack_value member =
        repeated->entries != NULL ? strip_get(repeated->entries[rng_below(rng, repeated->count)])
                                  : set_random(repeated->record, rng);
    element_reply(repeated->reply, &member);
}

static bool walk_repeated(struct reply_walk *walk, const struct record *record,
                          struct reply_writer *reply, size_t max_bytes) {
    const uint8_t *entries[512];
    struct repeated repeated = {reply, record, NULL, set_count(record)};
    // One pick walks half of the strip on average.
    if (set_encoding_of(record) == SET_STRIP && walk->left > 2 &&
        repeated.count <= ARRAY_COUNT(entries)) {
        const uint8_t *entry = body_of(record).data;
        for (size_t i = 0; i < repeated.count; i++, entry = strip_next(entry))
            entries[i] = entry;
        repeated.entries = entries;
    }
    return repeated_picks_step(walk, reply, max_bytes, reply_repeated_member, &repeated);
}

void set_srandmember(struct command_context *context) {
    int64_t count = 1;
    bool has_count = context->argc > 2;
    if (context->argc > 3) {
        reply_syntax_error(context->reply);
        return;
    }
    if (has_count && !context_integer_in(context, 2, -INT64_MAX, INT64_MAX, &count, NULL)) return;
    struct key key = context_key(context, 0);
    bool failed;
    const struct record *record = context_find_typed(context, &key, RECORD_SET, &failed);
    if (failed) return;
    if (!has_count) {
        if (record == NULL) {
            reply_null(context->reply);
        } else {
            struct listpack_value member = set_random(record, context->rng);
            element_reply(context->reply, &member);
        }
    } else if (record == NULL || count == 0) {
        reply_empty_array(context->reply);
    } else if (count < 0) {
        reply_array(context->reply, (size_t)-count);
        repeated_picks_reply(context, &key, record, &(struct reply_walk){.step = walk_repeated},
                             (uint64_t)-count);
    } else {
        size_t size = set_count(record);
        size_t picked = (uint64_t)count < size ? (size_t)count : size;
        reply_array(context->reply, picked);
        set_pick_different(record, context->rng, picked, reply_member, context->reply);
    }
}
