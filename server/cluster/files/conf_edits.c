#include "server/cluster/files/conf_edits.h"

#include "clusterbus/core/conf_words.h"
#include "server/base/compiler.h"
#include "server/base/crc.h"
#include "server/base/number.h"

/* A line, split around its address. Without an address, `id` is the whole line. */
struct parts {
    struct bytes id; /* Including the space after it. */
    struct bytes address;
    struct bytes rest; /* Including the end of the line. */
};

static struct parts take_parts(struct bytes *text) {
    struct bytes left = *text;
    size_t len = conf_take_until(&left, '\n').len;
    struct bytes line = bytes_of(text->data, text->len - left.len);
    *text = left;
    size_t from = 0;
    while (from < len && line.data[from] != ' ')
        from++;
    if (from < len) from++;
    size_t to = from;
    bool has_port = false;
    for (; to < len && line.data[to] != ' ' && line.data[to] != ','; to++)
        has_port |= line.data[to] == ':';
    if (!has_port) return (struct parts){.id = line};
    return (struct parts){bytes_of(line.data, from), bytes_of(line.data + from, to - from),
                          bytes_from(line, to)};
}

uint64_t conf_checksum(struct bytes conf) {
    uint64_t addresses = 0;
    uint64_t others = 0;
    while (conf.len > 0) {
        struct parts parts = take_parts(&conf);
        others = crc64(crc64(others, parts.id), parts.rest);
        addresses = crc64(addresses, parts.address);
    }
    return (others & CONF_CHECKSUM_BUT_ADDRESSES) | addresses >> 32;
}

/* Searches from `next`, since both texts list their nodes in nearly the same order. */
static struct bytes address_in(struct bytes conf, struct bytes *next, const struct parts *of) {
    for (int round = 0; round < 2; round++) {
        while (next->len > 0) {
            struct parts parts = take_parts(next);
            if (parts.address.len > 0 && bytes_equal(parts.id, of->id)) return parts.address;
        }
        *next = conf;
    }
    return of->address;
}

void conf_take_addresses(struct bytes state, struct bytes conf, struct buffer *out) {
    struct bytes next = conf;
    while (state.len > 0) {
        struct parts parts = take_parts(&state);
        buffer_append_bytes(out, parts.id);
        if (parts.address.len > 0) buffer_append_bytes(out, address_in(conf, &next, &parts));
        buffer_append_bytes(out, parts.rest);
    }
}

/* Returns the id of the node that wrote the text; empty: no line is marked "myself". */
static struct bytes myself_in(struct bytes conf) {
    while (conf.len > 0) {
        struct bytes line = conf_take_line(&conf);
        struct bytes id = conf_take_word(&line);
        conf_take_word(&line);
        struct bytes flags = conf_take_word(&line);
        while (flags.len > 0)
            if (bytes_equal_text(conf_take_until(&flags, ','), "myself")) return id;
    }
    return (struct bytes){NULL, 0};
}

static uint64_t variable_in(struct bytes conf, const char *name) {
    uint64_t value = 0;
    while (conf.len > 0) {
        struct bytes line = conf_take_line(&conf);
        if (!bytes_equal_text(conf_take_word(&line), "vars")) continue;
        while (line.len > 0) {
            bool is_it = bytes_equal_text(conf_take_word(&line), name);
            struct bytes text = conf_take_word(&line);
            if (is_it) number_parse_u64(text, &value);
        }
    }
    return value;
}

bool conf_keep_epochs(struct bytes state, struct buffer *conf) {
    static const char *const names[] = {"currentEpoch", "lastVoteEpoch"};
    struct bytes me = myself_in(state);
    bool is_raised = false;
    if (me.len == 0 || !bytes_equal(me, myself_in(buffer_view(conf)))) return false;
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        uint64_t epoch = variable_in(state, names[i]);
        if (epoch <= variable_in(buffer_view(conf), names[i])) continue;
        // If a variable appears twice, the last value counts.
        buffer_append_format(conf, "\nvars %s %llu\n", names[i], (unsigned long long)epoch);
        is_raised = true;
    }
    return is_raised;
}
