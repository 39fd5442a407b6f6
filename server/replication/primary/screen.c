#include "server/replication/primary/screen.h"

#include <string.h>

#include "server/base/compiler.h"
#include "server/base/number.h"
#include "server/rdb/rdb_dialect.h"
#include "server/rdb/rdb_module.h"

/* Sets of kinds. */
enum {
    REDIS_8_8 = 1 << REPLICA_KIND_REDIS,
    REDIS = REDIS_8_8 | 1 << REPLICA_KIND_REDIS_8_0,
    VALKEY = 1 << REPLICA_KIND_VALKEY,
    DUNLIN = 1 << REPLICA_KIND_DUNLIN_0_1,
    ALL = REDIS | VALKEY | DUNLIN | 1 << REPLICA_KIND_OLD,
};

/* An option that only some kinds have. */
struct screen_option {
    const char *name;
    unsigned kinds;
};

struct screen_rule {
    const char *name;
    unsigned kinds;   /* Those that have the command. */
    uint32_t first;   /* The words from this index on may be options, */
    uint32_t last;    /* up to this one; 0: to the end. */
    uint32_t payload; /* Index of a DUMP payload; 0: none. */
    const struct screen_option *options;
    const char *lead; /* If not NULL, an option counts only after this word. */
};

static const struct screen_option set_options[] = {
    {"IFEQ", REDIS_8_8 | VALKEY | DUNLIN},
    {"IFNE", REDIS_8_8},
    {"IFDEQ", REDIS_8_8},
    {"IFDNE", REDIS_8_8},
    {NULL, 0},
};
static const struct screen_option bitop_options[] = {
    {"DIFF", REDIS_8_8}, {"DIFF1", REDIS_8_8}, {"ANDOR", REDIS_8_8}, {"ONE", REDIS_8_8}, {NULL, 0},
};
static const struct screen_option stream_options[] = {
    {"KEEPREF", REDIS_8_8}, {"DELREF", REDIS_8_8},   {"ACKED", REDIS_8_8},
    {"IDMP", REDIS_8_8},    {"IDMPAUTO", REDIS_8_8}, {NULL, 0},
};
static const struct screen_option aggregate_options[] = {{"COUNT", REDIS_8_8}, {NULL, 0}};
static const struct screen_option cluster_options[] = {{"FLUSHSLOT", VALKEY | DUNLIN}, {NULL, 0}};
static const struct screen_option geo_options[] = {{"BYPOLYGON", VALKEY | DUNLIN}, {NULL, 0}};
static const struct screen_option hsetex_options[] = {
    {"NX", VALKEY | DUNLIN}, {"XX", VALKEY | DUNLIN}, {NULL, 0}};

/* The writes that not all kinds have, from COMMAND DOCS of Redis 7.0, 8.0 and 8.8, Valkey 9.1 and
 * Dunlin 0.1. */
static const struct screen_rule rules[] = {
    {.name = "SET", .kinds = ALL, .first = 3, .options = set_options},
    {.name = "XADD", .kinds = ALL, .first = 2, .options = stream_options},
    {.name = "XTRIM", .kinds = ALL, .first = 2, .options = stream_options},
    {.name = "BITOP", .kinds = ALL, .first = 1, .last = 1, .options = bitop_options},
    {.name = "ZUNIONSTORE",
     .kinds = ALL,
     .first = 4,
     .options = aggregate_options,
     .lead = "AGGREGATE"},
    {.name = "ZINTERSTORE",
     .kinds = ALL,
     .first = 4,
     .options = aggregate_options,
     .lead = "AGGREGATE"},
    {.name = "GEOSEARCHSTORE", .kinds = ALL, .first = 3, .options = geo_options},
    {.name = "CLUSTER", .kinds = ALL, .first = 1, .last = 1, .options = cluster_options},
    {.name = "RESTORE", .kinds = ALL, .payload = 3},
    {.name = "RESTORE-ASKING", .kinds = ALL, .payload = 3},
    {.name = "FUNCTION", .kinds = ALL, .payload = 2, .lead = "RESTORE"},
    {.name = "HSETEX", .kinds = REDIS | VALKEY | DUNLIN, .first = 2, .options = hsetex_options},
    {.name = "HEXPIRE", .kinds = REDIS | VALKEY | DUNLIN},
    {.name = "HEXPIREAT", .kinds = REDIS | VALKEY | DUNLIN},
    {.name = "HPEXPIRE", .kinds = REDIS | VALKEY | DUNLIN},
    {.name = "HPEXPIREAT", .kinds = REDIS | VALKEY | DUNLIN},
    {.name = "HPERSIST", .kinds = REDIS | VALKEY | DUNLIN},
    {.name = "HGETEX", .kinds = REDIS | VALKEY | DUNLIN},
    {.name = "HGETDEL", .kinds = REDIS | VALKEY | DUNLIN},
    {.name = "MSETEX", .kinds = REDIS_8_8 | VALKEY | DUNLIN},
    {.name = "DELIFEQ", .kinds = VALKEY | DUNLIN},
    {.name = "VADD", .kinds = REDIS | DUNLIN},
    {.name = "VREM", .kinds = REDIS | DUNLIN},
    {.name = "VSETATTR", .kinds = REDIS | DUNLIN},
    {.name = "VRESTORE", .kinds = 0},
    {.name = "TRIMSLOTS", .kinds = REDIS_8_8 | DUNLIN},
    {.name = "DELEX", .kinds = REDIS_8_8},
    {.name = "INCREX", .kinds = REDIS_8_8},
    {.name = "XACKDEL", .kinds = REDIS_8_8},
    {.name = "XDELEX", .kinds = REDIS_8_8},
    {.name = "XNACK", .kinds = REDIS_8_8},
    {.name = "XCFGSET", .kinds = REDIS_8_8},
    {.name = "XIDMPRECORD", .kinds = REDIS_8_8},
    {.name = "ARSET", .kinds = REDIS_8_8},
    {.name = "ARMSET", .kinds = REDIS_8_8},
    {.name = "ARDEL", .kinds = REDIS_8_8},
    {.name = "ARDELRANGE", .kinds = REDIS_8_8},
    {.name = "ARINSERT", .kinds = REDIS_8_8},
    {.name = "ARRING", .kinds = REDIS_8_8},
    {.name = "ARSEEK", .kinds = REDIS_8_8},
};

static bool is(const struct screen_word *word, const char *text) {
    return word->len <= SCREEN_HEAD_BYTES &&
           bytes_equal_text_nocase(bytes_of(word->head, word->len), text);
}

static bool can_read_payload(const struct screen_word *payload, enum replica_kind kind) {
    static const unsigned newest_of_redis[] = {
        [REPLICA_KIND_OLD] = 10,    [REPLICA_KIND_REDIS_8_0] = 12,  [REPLICA_KIND_REDIS] = 14,
        [REPLICA_KIND_VALKEY] = 11, [REPLICA_KIND_DUNLIN_0_1] = 12,
    };
    if (payload->len <= SCREEN_TAIL_BYTES) return true; // No server has accepted it.
    if (payload->head[0] == RDB_TYPE_MODULE && ((REDIS | DUNLIN) >> kind & 1) == 0) return false;
    unsigned version = payload->tail[0] | (unsigned)payload->tail[1] << 8;
    if (version == rdb_dialect_version(RDB_DIALECT_VALKEY))
        return ((VALKEY | DUNLIN) >> kind & 1) != 0;
    return version <= newest_of_redis[kind];
}

/* XADD's options end at the id, after which fields may have any name. */
static bool is_entry_id(const struct screen *screen) {
    static const char *const leads[] = {"MAXLEN", "MINID", "LIMIT", "=", "~", "IDMP", "IDMPAUTO"};
    uint8_t first = screen->word.len > 0 ? screen->word.head[0] : 0;
    if (strcmp(screen->rule->name, "XADD") != 0 || (first != '*' && (first < '0' || first > '9')))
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
        strcmp(screen->rule->name, "HSETEX") == 0 && screen->word.len <= SCREEN_HEAD_BYTES &&
        number_parse_u64(bytes_of(screen->word.head, screen->word.len), &count))
        screen->fields_end = screen->index + 2 * count;
    return screen->index <= screen->fields_end;
}

/* Dunlin 0.2 has all that the rules name. */
static bool allows_word(struct screen *screen, enum replica_kind kind) {
    if (screen->index == 0) {
        screen->fields_end = 0;
        screen->rule = NULL;
        for (size_t i = 0; screen->rule == NULL && i < ARRAY_COUNT(rules); i++) {
            if (is(&screen->word, rules[i].name)) screen->rule = &rules[i];
        }
        return screen->rule == NULL || kind == REPLICA_KIND_DUNLIN_0_2 ||
               (screen->rule->kinds >> kind & 1) != 0;
    }
    if (kind == REPLICA_KIND_DUNLIN_0_2) return true;
    const struct screen_rule *rule = screen->rule;
    if (rule == NULL || (rule->lead != NULL && !is(&screen->previous, rule->lead))) return true;
    if (screen->index == rule->payload) return can_read_payload(&screen->word, kind);
    if (rule->options == NULL || screen->index < rule->first) return true;
    if (is_among_fields(screen)) return true;
    if (screen->fields_end != 0) return kind == REPLICA_KIND_REDIS;
    if ((rule->last != 0 && screen->index > rule->last) || is_entry_id(screen)) {
        screen->rule = NULL;
        return true;
    }
    for (const struct screen_option *option = rule->options; option->name != NULL; option++) {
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
        bool is_payload = screen->rule != NULL && screen->index == screen->rule->payload;
        return is_payload && (features_of_payload(word) & ~screen->features) != 0
                   ? screen->rule->name
                   : NULL;
    }
    if (screen->find_lacking == NULL || word->len > SCREEN_HEAD_BYTES ||
        memchr(word->head, '.', word->len) == NULL)
        return NULL;
    return screen->find_lacking(bytes_of(word->head, word->len), screen->features);
}

static void end_word(struct screen *screen, enum replica_kind kind) {
    screen->refused = allows_word(screen, kind) ? refuse_for_module(screen) : screen->rule->name;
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
            if (screen->index == 0 || screen->rule != NULL)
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
