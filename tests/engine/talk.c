#include "tests/engine/talk.h"

#include "server/base/bytes.h"
#include "server/base/check.h"

/* Command lines with gaps, which fill_gap fills. There are few keys of each type, and sometimes a
 * key's name belongs to another type. */
static const char *const lines[] = {
    /* Strings. */
    "GET <string>",
    "SET <string> <value>",
    "SET <string> <number>",
    "SET <string> <value> PX <ms>",
    "SET <string> <value> NX GET",
    "SET <string> <value> KEEPTTL",
    "GETEX <string> PX <ms>",
    "GETEX <string> PERSIST",
    "GETDEL <string>",
    "INCRBY <string> <number>",
    "APPEND <string> <value>",
    "SETRANGE <string> <number> <value>",
    "STRLEN <string>",
    "MGET <string> <string> <string>",
    "MSET <string> <value> <string> <value>",
    "MSETNX <string> <value> <string> <value>",
    "SETBIT <string> <number> 1",
    "BITOP XOR <string> <string> <string>",
    "BITCOUNT <string>",
    "PFADD <sketch> <value> <value>",
    "PFCOUNT <sketch> <sketch>",
    "PFMERGE <sketch> <sketch>",
    /* Hashes, and fields with deadlines. */
    "HSET <hash> <field> <value>",
    "HSET <hash> <field> <value> <field> <value> <field> <value>",
    "HGET <hash> <field>",
    "HGETALL <hash>",
    "HDEL <hash> <field> <field>",
    "HINCRBY <hash> <field> <number>",
    "HLEN <hash>",
    "HRANDFIELD <hash> 3",
    "HPEXPIRE <hash> <ms> FIELDS 2 <field> <field>",
    "HPERSIST <hash> FIELDS 1 <field>",
    "HPTTL <hash> FIELDS 2 <field> <field>",
    "HGETEX <hash> PX <ms> FIELDS 1 <field>",
    "HSETEX <hash> PX <ms> FIELDS 1 <field> <value>",
    "HGETDEL <hash> FIELDS 1 <field>",
    /* Lists. */
    "RPUSH <list> <value>",
    "RPUSH <list> <value> <value> <value> <value> <value>",
    "LPUSH <list> <value> <value>",
    "LPOP <list>",
    "RPOP <list> 2",
    "LRANGE <list> 0 -1",
    "LMOVE <list> <list> LEFT RIGHT",
    "LMOVEM <list> <list> LEFT LEFT COUNT 3 OBO",
    "LMPOP 2 <list> <list> RIGHT COUNT 2",
    "LREM <list> 0 <value>",
    "LSET <list> <number> <value>",
    "LINSERT <list> BEFORE <value> <value>",
    "LTRIM <list> 0 8",
    "LPOS <list> <value>",
    /* Sets. */
    "SADD <set> <member>",
    "SADD <set> <number> <number> <number> <number>",
    "SADD <set> <member> <member> <member> <member>",
    "SREM <set> <member> <number>",
    "SMEMBERS <set>",
    "SPOP <set>",
    "SPOP <set> 3",
    "SRANDMEMBER <set> 4",
    "SMOVE <set> <set> <member>",
    "SINTER <set> <set>",
    "SUNIONCARD 2 <set> <set>",
    "SDIFFCARD 2 <set> <set> LIMIT 3",
    "SUNIONSTORE <set> <set> <set>",
    "SDIFFSTORE <set> <set> <set>",
    "SMISMEMBER <set> <member> <member>",
    /* Sorted sets. */
    "ZADD <zset> <number> <member>",
    "ZADD <zset> <number> <member> <number> <member> <number> <member> <number> <member>",
    "ZINCRBY <zset> <number> <member>",
    "ZREM <zset> <member> <member>",
    "ZRANGE <zset> 0 -1 WITHSCORES",
    "ZRANGEBYSCORE <zset> <number> +inf LIMIT 0 3",
    "ZRANGESTORE <zset> <zset> 0 4",
    "ZPOPMIN <zset> 2",
    "ZPOPMAX <zset>",
    "ZREMRANGEBYRANK <zset> 5 -1",
    "ZUNIONSTORE <zset> 2 <zset> <set>",
    "ZRANK <zset> <member>",
    /* Streams. */
    "XADD <stream> * <field> <value>",
    "XADD <stream> MAXLEN 12 * <field> <value> <field> <value>",
    "XLEN <stream>",
    "XRANGE <stream> - +",
    "XTRIM <stream> MAXLEN <number>",
    "XGROUP CREATE <stream> group 0 MKSTREAM",
    "XREADGROUP GROUP group <member> COUNT 2 STREAMS <stream> >",
    "XPENDING <stream> group",
    "XAUTOCLAIM <stream> group <member> 0 0 COUNT 2",
    /* Commands for keys of any type. */
    "DEL <any>",
    "UNLINK <any> <any>",
    "EXISTS <any> <any> <any>",
    "TYPE <any>",
    "PEXPIRE <any> <ms>",
    "PEXPIRE <any> <ms> GT",
    "PERSIST <any>",
    "PTTL <any>",
    "RENAME <any> <any>",
    "RENAMENX <any> <any>",
    "COPY <any> <any> REPLACE",
    "MOVE <any> 1",
    "MOVE <any> 1 REPLACE",
    "OBJECT ENCODING <any>",
    "DUMP <any>",
    "SORT <list> ALPHA STORE <list>",
    "GET <any>",
    "LPUSH <any> <value>",
    /* Scripts that keep to their keys, that use undeclared ones, and that read the whole database. */
    "EVAL \"return {redis.pcall('INCR', KEYS[1]), redis.call('EXISTS', KEYS[2])}\" 2 <string> "
    "<any>",
    "EVAL \"return redis.pcall('LMOVE', ARGV[1], ARGV[2], 'LEFT', 'RIGHT')\" 0 <list> <list>",
    "EVAL \"redis.call('SET', KEYS[1], ARGV[1]) return redis.call('DBSIZE')\" 1 <string> "
    "<value>",
    /* Readers of all slots. */
    "DBSIZE",
    "KEYS *",
    "SCAN 0 COUNT 1000",
    "RANDOMKEY",
};

#define PAUSE "redis.call('EXISTS', '" TALK_SLOW_KEY "') "
#define MOVED "'" TALK_TIME_MOVED "'"

/* Commands on keys of their own. The scripts that declare none lock slots as they go, and answer
 * TALK_TIME_MOVED if another client has acted on a later time before them. */
static const char *const clock_lines[] = {
    "MSETEX 2 twin:0 1 twin:1 1 PX 2",
    "GET twin:1",
    "PTTL twin:1",
    "XADD log:1 MAXLEN 3 * f v",
    ("EVAL \"local a = redis.call('PTTL', 'twin:0') " PAUSE
     "local b = redis.call('PTTL', 'twin:1') return a ~= b and " MOVED " or b\" 0"),
    ("EVAL \"" PAUSE "return redis.call('PTTL', 'twin:1') > 2 and " MOVED "\" 0"),
    ("EVAL \"local function add(key) return redis.call('XADD', key, 'MAXLEN', 3, '*', 'f', 'v')"
     ":match('%d+') end local a = add('log:0') " PAUSE "return a ~= add('log:1') and " MOVED
     "\" 0"),
};

/* Reads that share their slot once enough of them have come. */
static const char *const sharing_lines[] = {
    "GET string:0",
    "GET <string>",
    "GETRANGE string:0 0 <number>",
    "PTTL string:0",
    "HMGET hash:0 <field> <field>",
    "HLEN hash:0",
    "LLEN list:0",
    "SISMEMBER set:0 <member>",
    "ZSCORE zset:0 <member>",
    "MGET string:0 <string> twin:0",
    "EXISTS hash:0 <any>",
};

/* Commands on many slots. Any two of them have some slots in common. */
static const char *const wide_lines[] = {
    "MGET <string> <many>",
    "MGET <many> <string>",
    "EXISTS <many> <any>",
    "TOUCH <any> <many>",
    "MSET <pairs> <string> <value>",
    "MSETNX <pairs>",
    "DEL <many> <any>",
    "PEXPIRE <wide> <ms>",
    "SET <wide> <value>",
    "SUNION <set> <absent> <set>",
    ("EVAL \"return {redis.pcall('INCR', KEYS[1]), redis.call('GET', KEYS[71])}\" 71 <string> "
     "<many>"),
};

static const char *const rare_lines[] = {
    "SELECT 0",
    "SELECT 1",
    "SELECT 0",
    "SWAPDB 0 1",
    "FLUSHDB",
    "FLUSHALL ASYNC",
    ("EVAL \"redis.call('INCR', KEYS[1]) return redis.call('RPUSH', KEYS[2], ARGV[1])\" 2 <string> "
     "<list> <value>"),
    "EVAL \"for i = 1, 10 do redis.call('HSET', KEYS[1], i, ARGV[1]) end\" 1 <hash> <value>",
    "EVAL \"return redis.call('SPOP', KEYS[1])\" 1 <set>",
};

/* Values that are so large that a snapshot writes them in steps, and that replies read in several
 * turns. */
static const char *const huge_lines[] = {
    "SETRANGE <string> 70000 <value>",
    "EVAL \"for i = 1, 3000 do redis.call('HSET', KEYS[1], i, ARGV[1] .. i * 1000000000) end\" 1 "
    "<hash> "
    "<value>",
    "EVAL \"for i = 1, 3000 do redis.call('RPUSH', KEYS[1], ARGV[1] .. i * 10000000000000) end\" 1 "
    "<list> <value>",
    "EVAL \"for i = 1, 3000 do redis.call('SADD', KEYS[1], ARGV[1] .. i * 10000000000000) end\" 1 "
    "<set> "
    "<value>",
    "EVAL \"for i = 1, 3000 do redis.call('ZADD', KEYS[1], i, ARGV[1] .. i * 1000000000) end\" 1 "
    "<zset> "
    "<value>",
};

static const char *const waiting_lines[] = {
    "BLPOP <list> <list> <seconds>",
    "BRPOP <list> <seconds>",
    "BRPOP <list> <absent> <seconds>",
    "BLMOVE <list> <list> RIGHT LEFT <seconds>",
    "BLMOVEM <list> <list> RIGHT LEFT <seconds> EXACTLY 3 BULK",
    "BLMPOP <seconds> 2 <list> <list> LEFT COUNT 2",
    "BZPOPMIN <zset> <zset> <seconds>",
    "BZMPOP <seconds> 1 <zset> MAX",
    "XREAD BLOCK <wait-ms> STREAMS <stream> $",
    "XREADGROUP GROUP group <member> BLOCK <wait-ms> STREAMS <stream> >",
};

static const char *const types[] = {"string", "sketch", "hash", "list", "set", "zset", "stream"};

enum {
    KEYS_A_TYPE = 4,
    MEMBERS = 14,
    MANY_KEYS = 70,
    WIDE_EVERY = 30,
    RARE_EVERY = 150,
    HUGE_EVERY = 250,
    WAIT_EVERY = 15,
    SHARING_EVERY = 4,
    CLOCK_EVERY = 50,
    TRANSACTION_EVERY = 20,
    QUEUE_MAX = 6,
    LONG_WAIT_MS = 5000,
};

static uint64_t below(struct talk *talk, uint64_t bound) {
    return rng_below(&talk->rng, bound);
}

static void append_key(struct talk *talk, struct buffer *out, const char *type) {
    buffer_append_format(out, "%s:%u", type, (unsigned)below(talk, KEYS_A_TYPE));
}

static void append_value(struct talk *talk, struct buffer *out) {
    buffer_append_format(out, "v%u", (unsigned)below(talk, MEMBERS));
    for (uint64_t more = below(talk, 8) == 0 ? below(talk, 60) : 0; more > 0; more--)
        buffer_append_u8(out, 'x');
}

/* Either short, so that it ends while others are busy, or long, so that it ends when nothing else
 * happens any more. */
static unsigned wait_ms(struct talk *talk) {
    return below(talk, 2) == 0 ? 1 + (unsigned)below(talk, 20) : LONG_WAIT_MS;
}

/* MANY_KEYS different names, with a value after each if `has_values`. */
static void append_many(struct talk *talk, struct buffer *out, const char *prefix,
                        bool has_values) {
    unsigned first = (unsigned)below(talk, TALK_WIDE_KEYS);
    for (unsigned i = 0; i < MANY_KEYS; i++) {
        buffer_append_format(out, " %s:%u", prefix, (first + i) % TALK_WIDE_KEYS);
        if (has_values) buffer_append_format(out, " v%u", first);
    }
}

static void fill_gap(struct talk *talk, struct buffer *out, struct bytes gap) {
    if (bytes_equal_text(gap, "value")) {
        append_value(talk, out);
    } else if (bytes_equal_text(gap, "field") || bytes_equal_text(gap, "member")) {
        buffer_append_format(out, "m%u", (unsigned)below(talk, MEMBERS));
    } else if (bytes_equal_text(gap, "number")) {
        buffer_append_format(out, "%u", (unsigned)below(talk, MEMBERS));
    } else if (bytes_equal_text(gap, "ms")) {
        buffer_append_format(out, "%u", 1 + (unsigned)below(talk, 20));
    } else if (bytes_equal_text(gap, "wait-ms")) {
        buffer_append_format(out, "%u", wait_ms(talk));
    } else if (bytes_equal_text(gap, "seconds")) {
        buffer_append_format(out, "%.3f", wait_ms(talk) / 1000.0);
    } else if (bytes_equal_text(gap, "wide")) {
        buffer_append_format(out, "wide:%u", (unsigned)below(talk, TALK_WIDE_KEYS));
    } else if (bytes_equal_text(gap, "many") || bytes_equal_text(gap, "pairs")) {
        append_many(talk, out, "wide", bytes_equal_text(gap, "pairs"));
    } else if (bytes_equal_text(gap, "absent")) {
        append_many(talk, out, "absent", false);
    } else if (bytes_equal_text(gap, "any")) {
        append_key(talk, out, types[below(talk, ARRAY_COUNT(types))]);
    } else {
        char type[16];
        bytes_to_text(gap, type, sizeof(type));
        append_key(talk, out, type);
    }
}

static void say(struct talk *talk, const char *line, struct words *out) {
    struct buffer text = {0};
    while (*line != '\0') {
        const char *end = *line == '<' ? strchr(line, '>') : NULL;
        if (end == NULL) {
            buffer_append_u8(&text, (uint8_t)*line++);
        } else {
            fill_gap(talk, &text, bytes_of(line + 1, (size_t)(end - line - 1)));
            line = end + 1;
        }
    }
    ASSERT(words_split(out, buffer_view(&text), 3 * MANY_KEYS) == STATUS_OK);
    buffer_deinit(&text);
}

#define SAY_ONE_OF(talk, from, out) say(talk, (from)[below(talk, ARRAY_COUNT(from))], out)

/* Alone, or in a transaction. */
static void say_command(struct talk *talk, struct words *out) {
    if (below(talk, WIDE_EVERY) == 0) {
        SAY_ONE_OF(talk, wide_lines, out);
    } else {
        SAY_ONE_OF(talk, lines, out);
    }
}

/* Between two transactions. */
static void say_freely(struct talk *talk, struct words *out) {
    if (below(talk, TRANSACTION_EVERY) == 0) {
        talk->is_watching = below(talk, 2) == 0;
        talk->queue_left = 2 + (uint32_t)below(talk, QUEUE_MAX);
        say(talk, talk->is_watching ? "WATCH <any> <any>" : "MULTI", out);
    } else if (talk->can_wait && below(talk, WAIT_EVERY) == 0) {
        SAY_ONE_OF(talk, waiting_lines, out);
    } else if (below(talk, HUGE_EVERY) == 0) {
        SAY_ONE_OF(talk, huge_lines, out);
    } else if (below(talk, RARE_EVERY) == 0) {
        SAY_ONE_OF(talk, rare_lines, out);
    } else {
        say_command(talk, out);
    }
}

void talk_init(struct talk *talk, uint64_t seed, uint32_t length, bool can_wait) {
    *talk = (struct talk){.left = length, .can_wait = can_wait};
    rng_seed(&talk->rng, seed);
}

void talk_restart(struct talk *talk) {
    talk->queue_left = 0;
    talk->is_watching = false;
}

bool talk_next(struct talk *talk, struct words *out) {
    if (talk->left == 0 && talk->queue_left == 0) return false;
    if (talk->queue_left == 0 && below(talk, SHARING_EVERY) == 0) {
        SAY_ONE_OF(talk, sharing_lines, out); // In addition to its other commands.
        return true;
    }
    if (talk->queue_left == 0 && below(talk, CLOCK_EVERY) == 0) {
        SAY_ONE_OF(talk, clock_lines, out);
        return true;
    }
    if (talk->left > 0) talk->left--;
    if (talk->is_watching) {
        talk->is_watching = false;
        say(talk, "MULTI", out);
    } else if (talk->queue_left == 0) {
        say_freely(talk, out);
    } else if (--talk->queue_left == 0) {
        say(talk, below(talk, 4) == 0 ? "EXEC XX <any>" : "EXEC", out);
    } else {
        say_command(talk, out);
    }
    return true;
}
