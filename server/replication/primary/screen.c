#include "server/replication/primary/screen.h"

#include <string.h>

#include "server/base/compiler.h"
#include "server/base/number.h"
#include "server/rdb/rdb_dialect.h"
#include "server/rdb/rdb_module.h"

static bool is(const struct screen_word *word, const char *text) {
    return word->len <= SCREEN_HEAD_BYTES &&
           bytes_equal_text_nocase(bytes_of(word->head, word->len), text);
}

static bool can_read_payload(const struct screen_word *payload, enum replica_kind kind) {
    static const unsigned newest_of_redis[] = {
        [REPLICA_KIND_OLD] = 10,
        [REPLICA_KIND_REDIS_8_0] = 12,
        [REPLICA_KIND_REDIS] = 14,
        [REPLICA_KIND_VALKEY] = 11,
    };
    if (payload->len <= SCREEN_TAIL_BYTES) return true; // No server has accepted it.
    if (payload->head[0] == RDB_TYPE_MODULE && (IN_REDIS_8_0 >> kind & 1) == 0) return false;
    unsigned version = payload->tail[0] | (unsigned)payload->tail[1] << 8;
    if (version == rdb_dialect_version(RDB_DIALECT_VALKEY)) return kind == REPLICA_KIND_VALKEY;
    return version <= newest_of_redis[kind];
}

/* XADD's options end at the id, after which fields may have any name. */
static bool is_entry_id(const struct screen *screen) {
    static const char *const leads[] = {"MAXLEN", "MINID", "LIMIT", "=", "~", "IDMP", "IDMPAUTO"};
    uint8_t first = screen->word.len > 0 ? screen->word.head[0] : 0;
    if (screen->row->replicas.end != OPTIONS_TO_ENTRY_ID ||
        (first != '*' && (first < '0' || first > '9')))
        return false;
    for (size_t i = 0; screen->index > 2 && i < ARRAY_COUNT(leads); i++) {
        if (is(&screen->previous, leads[i])) return false;
    }
    return true;
}

/* HSETEX has FIELDS, a number, and so many pairs. Only Redis 8.8 takes options after them. */
static bool is_among_fields(struct screen *screen) {
    uint64_t count = 0;
    if (screen->fields_end == 0 && screen->index > 2 && is(&screen->previous, "FIELDS") &&
        screen->row->replicas.end == OPTIONS_TO_FIELDS && screen->word.len <= SCREEN_HEAD_BYTES &&
        number_parse_u64(bytes_of(screen->word.head, screen->word.len), &count))
        screen->fields_end = screen->index + 2 * count;
    return screen->index <= screen->fields_end;
}

/* NULL: every kind runs the command, whatever its arguments. */
static const struct command *find_restricted(const struct screen *screen) {
    if (screen->word.len > SCREEN_HEAD_BYTES) return NULL;
    const struct command *row = command_table_find_declared(
        screen->commands, bytes_of(screen->word.head, screen->word.len));
    if (row == NULL) return NULL;
    const struct replica_support *rule = &row->replicas;
    return rule->kinds != 0 || rule->payload != 0 || rule->options != NULL ? row : NULL;
}

static bool allows_word(struct screen *screen, enum replica_kind kind) {
    if (screen->index == 0) {
        screen->fields_end = 0;
        screen->row = find_restricted(screen);
    }
    if (screen->row == NULL) return true;
    const struct replica_support *rule = &screen->row->replicas;
    if (screen->index == 0) return rule->kinds == 0 || (rule->kinds >> kind & 1) != 0;
    if (rule->lead != NULL && !is(&screen->previous, rule->lead)) return true;
    if (screen->index == rule->payload) return can_read_payload(&screen->word, kind);
    if (rule->options == NULL || screen->index < rule->first) return true;
    if (is_among_fields(screen)) return true;
    if (screen->fields_end != 0) return (IN_REDIS_8_8 >> kind & 1) != 0;
    if ((rule->end == OPTIONS_ONLY_FIRST && screen->index > rule->first) || is_entry_id(screen)) {
        screen->row = NULL;
        return true;
    }
    for (const struct newer_option *option = rule->options; option->name != NULL; option++) {
        if (is(&screen->word, option->name)) return (option->kinds >> kind & 1) != 0;
    }
    return true;
}

/* Keeps what of these bytes of the word belongs to its head or its tail. */
static void keep_ends(struct screen *screen, struct bytes part) {
    struct screen_word *word = &screen->word;
    uint64_t at = word->len - screen->left;
    if (at < SCREEN_HEAD_BYTES)
        memcpy(word->head + at, part.data,
               part.len < SCREEN_HEAD_BYTES - at ? part.len : SCREEN_HEAD_BYTES - at);
    size_t kept = part.len < SCREEN_TAIL_BYTES ? part.len : SCREEN_TAIL_BYTES;
    memmove(word->tail, word->tail + kept, SCREEN_TAIL_BYTES - kept);
    memcpy(word->tail + SCREEN_TAIL_BYTES - kept, part.data + part.len - kept, kept);
}

/* A payload begins with its RDB type, and a module's with an id of 64 bits behind a length byte. */
static unsigned features_of_payload(const struct screen_word *payload) {
    enum { ID_BEGIN = 2, ID_END = 10 };
    if (payload->len < ID_END || payload->head[0] != RDB_TYPE_MODULE) return 0;
    uint64_t id = 0;
    for (size_t i = ID_BEGIN; i < ID_END; i++)
        id = id << 8 | payload->head[i];
    char type[RDB_MODULE_NAME_SIZE];
    rdb_module_name(id, type);
    return rdb_module_feature(bytes_of_text(type)) & RDB_FEATURES_OF_MODULES;
}

/* The command's name, if this word shows that it needs a module that the replica may lack. */
static const char *refuse_for_module(const struct screen *screen) {
    const struct screen_word *word = &screen->word;
    if (screen->index > 0) {
        bool is_payload = screen->row != NULL && screen->index == screen->row->replicas.payload;
        return is_payload && (features_of_payload(word) & ~screen->features) != 0
                   ? screen->row->name
                   : NULL;
    }
    if (screen->find_lacking == NULL || word->len > SCREEN_HEAD_BYTES ||
        memchr(word->head, '.', word->len) == NULL)
        return NULL;
    return screen->find_lacking(bytes_of(word->head, word->len), screen->features);
}

static void end_word(struct screen *screen, enum replica_kind kind) {
    screen->refused = allows_word(screen, kind) ? refuse_for_module(screen) : screen->row->name;
    screen->previous = screen->word;
    screen->index++;
    screen->state = SCREEN_AT_LINE; // The line end after the word is read as an empty line.
}

static void end_line(struct screen *screen, enum replica_kind kind) {
    screen->state = SCREEN_AT_LINE;
    if (screen->line_type == '*') screen->index = 0;
    if (screen->line_type != '$') return;
    screen->left = screen->word.len = screen->number;
    screen->state = SCREEN_IN_WORD;
    if (screen->left == 0) end_word(screen, kind);
}

bool screen_feed(struct screen *screen, enum replica_kind kind, struct bytes bytes) {
    for (size_t at = 0; at < bytes.len && screen->refused == NULL && kind != REPLICA_KIND_DUNLIN;) {
        if (screen->state == SCREEN_IN_WORD) {
            size_t len = bytes.len - at < screen->left ? bytes.len - at : (size_t)screen->left;
            if (screen->index == 0 || screen->row != NULL)
                keep_ends(screen, bytes_of(bytes.data + at, len));
            at += len;
            screen->left -= len;
            if (screen->left == 0) end_word(screen, kind);
            continue;
        }
        uint8_t byte = bytes.data[at++];
        if (screen->state == SCREEN_AT_LINE) {
            screen->line_type = byte;
            screen->number = 0;
            screen->state = SCREEN_IN_LINE;
        }
        if (byte >= '0' && byte <= '9') screen->number = screen->number * 10 + (byte - '0');
        if (byte == '\n') end_line(screen, kind);
    }
    return screen->refused == NULL;
}
