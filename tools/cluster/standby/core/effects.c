#include "tools/cluster/standby/core/effects.h"

#include "server/base/number.h"
#include "server/base/slot_label.h"
#include "tools/cluster/plan/slot_set.h"

struct line {
    struct effects *effects;
    const struct bytes *argv;
    uint32_t argc;
    struct bytes wire; /* The encoding of just these words, or empty. */
    unsigned slot;     /* Of the first key. */
    bool has_several_slots;
};

static bool is(const struct line *line, uint32_t index, const char *word) {
    return index < line->argc && line->argv[index].len == strlen(word) &&
           bytes_equal_text_nocase(line->argv[index], word);
}

static uint16_t slot_at(const struct line *line, size_t index) {
    return slot_of_key(&line->effects->unsharded, line->effects->db, line->argv[index]);
}

static void note_key(void *arg, size_t index) {
    struct line *line = arg;
    unsigned slot = slot_at(line, index);
    if (line->slot == CLUSTER_SLOTS) line->slot = slot;
    line->has_several_slots |= slot != line->slot;
}

static void doubt_key(void *arg, size_t index) {
    const struct line *line = arg;
    slot_set_add(&line->effects->doubtful, slot_at(line, index));
}

static void doubt_number(const struct line *line, uint32_t index) {
    uint64_t slot;
    if (index < line->argc && number_parse_u64(line->argv[index], &slot) && slot < CLUSTER_SLOTS)
        slot_set_add(&line->effects->doubtful, (unsigned)slot);
}

static void add(const struct line *line) {
    struct effects *effects = line->effects;
    struct effect effect = {
        .begin = effects->text.len, .db = effects->db, .slot = (uint16_t)line->slot};
    if (effects->redis_version.len > 0 && line->argv[0].len > 5 &&
        bytes_equal_text_nocase(bytes_of(line->argv[0].data, 5), "JSON."))
        request_append(&effects->text,
                       (struct bytes[]){BYTES_LITERAL("ORIGIN"), effects->redis_version}, 2);
    if (line->wire.len > 0 && line->wire.data[0] == '*')
        buffer_append_bytes(&effects->text, line->wire);
    else
        request_append(&effects->text, line->argv, line->argc);
    effect.len = effects->text.len - effect.begin;
    buffer_append(&effects->list, &effect, sizeof(effect));
}

/* False: the command is not the sum of one for each key. */
static bool split(const struct line *line) {
    uint32_t step = is(line, 0, "DEL") || is(line, 0, "UNLINK")    ? 1
                    : is(line, 0, "MSET") || is(line, 0, "MSETNX") ? 2
                                                                   : 0;
    for (uint32_t i = 1; step > 0 && i + step <= line->argc; i += step) {
        const struct bytes argv[] = {step == 1 ? line->argv[0] : BYTES_LITERAL("SET"),
                                     line->argv[i], line->argv[i + step - 1]};
        add(&(struct line){
            .effects = line->effects, .argv = argv, .argc = 1 + step, .slot = slot_at(line, i)});
    }
    return step > 0;
}

/* The traces that slot moves leave in a stream. */
static void read_cluster(const struct line *line) {
    enum slot_label label;
    struct slot_set slots;
    if (is(line, 1, "FLUSHSLOT") || is(line, 3, "MIGRATING") || is(line, 3, "IMPORTING"))
        doubt_number(line, 2);
    if (line->argc == 5 && is(line, 2, "TAKEN") &&
        slot_label_parse(line->argv[4], &label, &slots) &&
        (label == SLOT_LABEL_IMPORTING || label == SLOT_LABEL_DISCARDABLE))
        slot_set_add_all(&line->effects->doubtful, &slots);
}

static void read_keyless(struct line *line) {
    struct effects *effects = line->effects;
    struct slot_set slots;
    uint64_t db;
    if (line->argc == 2 && is(line, 0, "SELECT") && number_parse_u64(line->argv[1], &db)) {
        effects->db = (uint32_t)db;
    } else if (is(line, 0, "REPLCONF")) {
        if (line->argc > 4 && is(line, 3, "MOVED")) doubt_key(line, 4);
        if (is(line, 3, "OPENS")) doubt_number(line, 4);
    } else if (is(line, 0, "CLUSTER")) {
        read_cluster(line);
    } else if (line->argc > 3 && is(line, 0, "TRIMSLOTS") &&
               slot_set_read_words(line->argv, line->argc, 3, &slots)) {
        slot_set_add_all(&effects->doubtful, &slots);
    } else if (is(line, 0, "FLUSHDB") && unsharded_has(&effects->unsharded, effects->db)) {
        slot_set_add(&effects->doubtful, slot_of_database(effects->db));
    } else if (!is(line, 0, "PING") && !is(line, 0, "PUBLISH") && !is(line, 0, "FUNCTION") &&
               !is(line, 0, "SCRIPT") && !is(line, 0, "STANDBY")) {
        slot_set_fill(&effects->doubtful); // A flush, or a command that the standby lacks.
    }
}

/* In another database a key may have another slot. */
static void doubt_other_databases(const struct line *line) {
    struct effects *effects = line->effects;
    slot_set_add(&effects->doubtful, slot_of_name(line->argv[is(line, 0, "COPY") ? 2 : 1]));
    for (uint32_t db = 0; db < effects->unsharded.end; db++)
        if (unsharded_has(&effects->unsharded, db))
            slot_set_add(&effects->doubtful, slot_of_database(db));
}

static void read_command(struct line *line) {
    enum { PRIVATE_PREFIX = 4 };
    struct effects *effects = line->effects;
    if (line->argc > PRIVATE_PREFIX && is(line, 0, "REPLCONF") && is(line, 3, "DUNLIN")) {
        line->argv += PRIVATE_PREFIX;
        line->argc -= PRIVATE_PREFIX;
        line->wire.len = 0;
    }
    if (!command_keys_visit(effects->keys, line->argc, line->argv, note_key, line))
        return read_keyless(line);
    if (is(line, 0, "SPUBLISH") || (line->has_several_slots && split(line))) return;
    bool leaves_database = !unsharded_is_empty(&effects->unsharded) &&
                           (is(line, 0, "MOVE") || (is(line, 0, "COPY") && line->argc > 4));
    if (leaves_database) doubt_other_databases(line);
    if (line->has_several_slots || leaves_database || is(line, 0, "RESTORE-ASKING") ||
        is(line, 0, "EVAL"))
        command_keys_visit(effects->keys, line->argc, line->argv, doubt_key, line);
    else
        add(line);
}

size_t effects_read(struct effects *effects, struct bytes stream, uint32_t db) {
    static const struct request_limits limits = {UINT64_MAX / 4, true};
    size_t whole_len = 0;
    size_t whole_list = 0;
    bool is_in_transaction = false;
    buffer_clear(&effects->text);
    buffer_clear(&effects->list);
    effects->doubtful = (struct slot_set){0};
    effects->db = db;
    for (size_t at = 0, len, need; at < stream.len; at += len) {
        enum request_result result =
            request_parse(&effects->request, bytes_from(stream, at), &limits, &len, &need);
        if (result == REQUEST_INVALID) slot_set_fill(&effects->doubtful);
        if (result != REQUEST_COMPLETE) break;
        struct line line = {effects,
                            effects->request.argv,
                            effects->request.argc,
                            bytes_of(stream.data + at, len),
                            CLUSTER_SLOTS,
                            false};
        if (is(&line, 0, "MULTI") || is(&line, 0, "EXEC"))
            is_in_transaction = is(&line, 0, "MULTI");
        else if (line.argc > 0)
            read_command(&line);
        if (is_in_transaction) continue;
        whole_len = at + len;
        whole_list = effects->list.len;
        db = effects->db;
    }
    effects->list.len = whole_list;
    effects->db = db;
    return whole_len;
}

void effects_deinit(struct effects *effects) {
    buffer_deinit(&effects->text);
    buffer_deinit(&effects->list);
    request_deinit(&effects->request);
}

void effects_select(struct buffer *out, uint64_t *selected, uint64_t db) {
    char digits[NUMBER_TEXT_MAX];
    if (*selected == db) return;
    *selected = db;
    request_append(out,
                   (const struct bytes[]){BYTES_LITERAL("SELECT"),
                                          bytes_of(digits, number_format_u64(db, digits))},
                   2);
}
