/* VRANGE. */
#include "server/types/vectorset/vectorset_internal.h"

struct bound {
    uint8_t kind; /* '[' includes the name, '(' does not; '-' and '+' have none. */
    struct bytes name;
};

static bool parse_bound(struct bytes text, struct bound *out) {
    if (text.len == 0) return false;
    *out = (struct bound){text.data[0], bytes_from(text, 1)};
    return text.len == 1 ? out->kind == '-' || out->kind == '+'
                         : out->kind == '[' || out->kind == '(';
}

/* `side` is 1 for the lower bound and -1 for the upper one. */
static bool is_within(struct bytes name, const struct bound *bound, int side) {
    if (bound->name.len == 0) return true;
    int order = bytes_compare(name, bound->name);
    return order == 0 ? bound->kind == '[' : (order > 0) == (side > 0);
}

static void reply_names(struct reply_writer *reply, const struct vectorset *set, struct bound low,
                        struct bound high, size_t wanted) {
    size_t mark = reply_begin(reply);
    size_t count = 0;
    struct name_cursor cursor;
    bool has_names = name_index_seek(set->names, low.name, &cursor);
    while (has_names && count < wanted) {
        const struct record *member = name_index_next(&cursor);
        if (member == NULL || !is_within(record_key(member), &high, -1)) break;
        if (count == 0 && !is_within(record_key(member), &low, 1)) continue;
        reply_bulk(reply, record_key(member));
        count++;
    }
    reply_end_array(reply, mark, count);
}

/* False after an error reply. */
static bool parse_bounds(struct command_context *context, struct bound *low, struct bound *high) {
    if (!parse_bound(context->argv[2], low)) {
        reply_error(context->reply, "ERR invalid start range format");
    } else if (!parse_bound(context->argv[3], high)) {
        reply_error(context->reply, "ERR invalid end range format");
    } else if (low->kind == '+' || high->kind == '-') {
        reply_error(context->reply,
                    "ERR '-' can only be used as first argument, '+' only as second");
    } else {
        return true;
    }
    return false;
}

void vectorset_vrange(struct command_context *context) {
    if (context->argc > 5) {
        context_arity_error(context);
        return;
    }
    int64_t wanted = -1;
    struct bound low;
    struct bound high;
    if (context->argc == 5 && !context_integer(context, 4, &wanted, "ERR invalid COUNT value"))
        return;
    if (!parse_bounds(context, &low, &high)) return;
    struct key key = context_key(context, 0);
    bool failed;
    const struct record *record = context_find_typed(context, &key, RECORD_VECTORSET, &failed);
    if (failed) return;
    if (record == NULL || wanted == 0) {
        reply_empty_array(context->reply);
        return;
    }
    const struct vectorset *set = vectorset_of(record);
    if (wanted < 0 || wanted > set->graph.count) wanted = set->graph.count;
    reply_names(context->reply, set, low, high, (size_t)wanted);
}
