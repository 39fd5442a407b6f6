#include "server/types/multi_pop.h"

#include "server/base/number.h"
#include "server/dispatch/session/blocking.h"

struct options {
    bool is_far_end;
    int64_t count; /* At least 1. */
};

/* Reads `numkeys key ... NEAR|FAR [COUNT n]`, `argument` being numkeys. False after an error, which
 * has been replied. */
static bool parse_options(struct command_context *context, const struct pop_type *type,
                          uint32_t argument, struct options *out) {
    int64_t key_count = 0;
    if (!context_integer_in(context, argument, 1, INT64_MAX, &key_count,
                            "ERR numkeys should be greater than 0"))
        return false;
    if (key_count > (int64_t)context->argc - argument - 2) {
        reply_syntax_error(context->reply);
        return false;
    }
    *out = (struct options){.count = -1};
    uint32_t at = argument + 1 + (uint32_t)key_count;
    out->is_far_end = context_argument_is(context, at, type->far_end);
    if (!out->is_far_end && !context_argument_is(context, at, type->near_end)) {
        reply_syntax_error(context->reply);
        return false;
    }
    for (at++; at < context->argc; at += 2) {
        if (out->count != -1 || !context_argument_is(context, at, "COUNT") ||
            at + 1 >= context->argc) {
            reply_syntax_error(context->reply);
            return false;
        }
        if (!context_integer_in(context, at + 1, 1, INT64_MAX, &out->count,
                                "ERR count should be greater than 0"))
            return false;
    }
    if (out->count == -1) out->count = 1;
    return true;
}

/* Finds the first of the command's keys that exists, for a change. False when none does, or when
 * one before it holds another type: that error has been replied (*out_failed). */
static bool find_first(struct command_context *context, const struct pop_type *type,
                       struct key *out_key, struct table_entry *out_entry, bool *out_failed) {
    *out_failed = false;
    for (uint32_t i = 0; i < context->key_count; i++) {
        *out_key = context_key(context, i);
        if (!context_find_typed_for_write(context, out_key, type->type, out_entry)) {
            *out_failed = true;
            return false;
        }
        if (out_entry->record != NULL) return true;
    }
    return false;
}

/* Pops several elements. Replicas get a plain pop of as many as there were. */
static void pop_several(struct command_context *context, const struct pop_type *type,
                        const struct key *key, struct table_entry *entry,
                        const struct options *options) {
    uint64_t size = type->count(entry->record);
    const struct pop pop = {
        .is_far_end = options->is_far_end,
        .count = (uint64_t)options->count < size ? (uint64_t)options->count : size,
    };
    char number[NUMBER_TEXT_MAX];
    const struct bytes effect[] = {pop.is_far_end ? type->pop_far : type->pop_near, key->name,
                                   bytes_of(number, number_format_u64(pop.count, number))};
    reply_array(context->reply, 2);
    reply_bulk(context->reply, key->name);
    reply_array(context->reply, pop.count);
    type->take(context, key, entry, &pop);
    if (context->changes > 0) context_propagate(context, effect, 3);
}

static void pop_single(struct command_context *context, const struct pop_type *type,
                       const struct key *key, struct table_entry *entry, bool is_far_end) {
    const struct bytes effect[] = {is_far_end ? type->pop_far : type->pop_near, key->name};
    reply_array(context->reply, type->single_reply_len);
    reply_bulk(context->reply, key->name);
    type->take(context, key, entry, &(struct pop){is_far_end, .is_single = true, .count = 1});
    if (context->changes > 0) context_propagate(context, effect, 2);
}

/* Waits until one of the keys has elements; where the client may not wait, it gets a null. */
static void wait_for_keys(struct command_context *context, const struct pop_type *type,
                          int64_t timeout_ms) {
    const struct block_request request = {
        .key_count = context->key_count, .timeout_ms = timeout_ms, .type = type->type};
    if (!context_block(context, &request)) reply_null_array(context->reply);
}

void multi_pop(struct command_context *context, const struct pop_type *type) {
    struct options options;
    struct key key;
    struct table_entry entry;
    bool failed;
    if (!parse_options(context, type, 1, &options)) return;
    if (find_first(context, type, &key, &entry, &failed)) {
        pop_several(context, type, &key, &entry, &options);
    } else if (!failed) {
        reply_null_array(context->reply);
    }
}

void blocking_multi_pop(struct command_context *context, const struct pop_type *type) {
    struct options options;
    struct key key;
    struct table_entry entry;
    int64_t timeout_ms;
    bool failed;
    if (!context_timeout_seconds(context, 1, &timeout_ms) ||
        !parse_options(context, type, 2, &options))
        return;
    if (find_first(context, type, &key, &entry, &failed)) {
        pop_several(context, type, &key, &entry, &options);
    } else if (!failed) {
        wait_for_keys(context, type, timeout_ms);
    }
}

void blocking_pop(struct command_context *context, const struct pop_type *type, bool is_far_end) {
    struct key key;
    struct table_entry entry;
    int64_t timeout_ms;
    bool failed;
    if (!context_timeout_seconds(context, context->argc - 1, &timeout_ms)) return;
    if (find_first(context, type, &key, &entry, &failed)) {
        pop_single(context, type, &key, &entry, is_far_end);
    } else if (!failed) {
        wait_for_keys(context, type, timeout_ms);
    }
}
