/* After random commands, the size that a type reports is exactly the memory that deleting the key frees. */
#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/dispatch/dispatch.h"
#include "server/keyspace/compaction.h"
#include "server/keyspace/key.h"
#include "server/keyspace/large_keys.h"
#include "server/types/registry.h"

enum { ROUNDS = 24, ARGUMENTS_MAX = 16, NAMES = 700 };
#ifdef DUNLIN_JEMALLOC
enum { LONG_BYTES = 40000 };
#else
enum { LONG_BYTES = 3000 }; /* Without size classes, a tree rounds the size of a large leaf. */
#endif

static struct data_type_options options = {
    .hash_max_listpack_entries = 16,
    .hash_max_listpack_value = 64,
    .set_max_intset_entries = 16,
    .set_max_listpack_entries = 16,
    .set_max_listpack_value = 64,
    .zset_max_listpack_entries = 16,
    .zset_max_listpack_value = 64,
    .list_max_listpack_size = 4,
    .stream_node_max_entries = 4,
    .stream_idmp_duration = 100,
    .stream_idmp_maxsize = 10,
    .proto_max_bulk_len = 1 << 20,
};

struct node {
    struct turn turn;
    struct exclusive *exclusive;
    struct command_modules modules;
    struct databases *databases;
    struct dispatch_worker *worker;
    struct session session;
    struct buffer out;
    struct rng rng;
};

static struct node node;

static void set_up(void) {
    mem_count_thread();
    node.exclusive = exclusive_create();
    node.databases = databases_create(
        &(struct databases_options){.count = 1, .seed = 1, .types = registry_types});
    node.modules.commands = command_table_create();
    registry_add_commands(node.modules.commands);
    node.modules.dispatcher =
        dispatcher_create(&(struct dispatch_options){.databases = node.databases,
                                                     .exclusive = node.exclusive,
                                                     .types = &options,
                                                     .modules = &node.modules});
    exclusive_add_turn(node.exclusive, &node.turn);
    node.worker = dispatch_worker_create(node.modules.dispatcher, &node.turn);
    session_init(&node.session, 1, &node.out);
    session_trust(&node.session);
    turn_begin(&node.turn);
    dispatch_batch_begin(node.worker);
    rng_seed(&node.rng, 1);
}

static void tear_down(void) {
    turn_end(&node.turn);
    session_deinit(&node.session);
    dispatch_worker_destroy(node.worker);
    dispatcher_destroy(node.modules.dispatcher);
    databases_destroy(node.databases);
    command_table_destroy(node.modules.commands);
    exclusive_destroy(node.exclusive);
    buffer_deinit(&node.out);
}

TestSuite(memory, .init = set_up, .fini = tear_down);

/* In a template, # is a number below NAMES, % one below 4, and ~ a text that is usually short. */
static void expand(char symbol, struct buffer *out) {
    if (symbol == '#' || symbol == '%')
        return buffer_append_i64(out, (int64_t)rng_below(&node.rng, symbol == '#' ? NAMES : 4));
    if (symbol != '~') return buffer_append_u8(out, (uint8_t)symbol);
    uint64_t kind = rng_below(&node.rng, 200);
    size_t len = rng_below(&node.rng, kind == 0 ? LONG_BYTES : kind < 20 ? 400 : 40);
    memset(buffer_reserve(out, len + 1), 'x', len);
    out->len += len;
}

static void run(const char *template) {
    struct buffer words[ARGUMENTS_MAX] = {0};
    struct bytes argv[ARGUMENTS_MAX];
    uint32_t argc = 0;
    for (const char *at = template;; at++) {
        if (*at != ' ' && *at != '\0') {
            expand(*at, &words[argc]);
            continue;
        }
        argv[argc] = buffer_view(&words[argc]);
        argc++;
        if (*at == '\0') break;
    }
    cr_assert_eq(dispatch_run(node.worker, &node.session, argv, argc), DISPATCH_DONE);
    cr_assert_not(bytes_start_with(buffer_view(&node.out), "-ERR unknown") ||
                      bytes_start_with(buffer_view(&node.out), "-ERR wrong"),
                  "%s", template);
    buffer_clear(&node.out);
    for (uint32_t i = 0; i < argc; i++)
        buffer_deinit(&words[i]);
}

/* Deletes the key, and returns its size. `moves`: all its blocks are moved first. */
static size_t check_and_delete(const char *name, bool moves) {
    struct key key;
    key_init(&key, node.databases, 0, bytes_of_text(name));
    exclusive_begin(node.exclusive, &node.turn);
    struct keyspace *keyspace = databases_whole(node.databases, 0);
    struct compaction compaction;
    (void)compaction_init(&compaction); // With moves_all it needs no help from the allocator.
    compaction.mover.moves_all = true;
    while (moves && !compaction_step(&compaction, node.databases, keyspace, key.slot)) {
    }
    struct table_entry entry = keyspace_find_entry(keyspace, &key);
    size_t bytes = 0;
    if (entry.record != NULL) {
        bytes = key_memory_used(node.databases, entry.record);
        struct record *record = keyspace_detach(keyspace, &key, &entry);
        int64_t before = mem_thread_bytes();
        keyspace_destroy_record(node.databases, record, false);
        cr_expect_eq((int64_t)bytes, before - mem_thread_bytes(),
                     "%s has %zu bytes, but freed %lld", name, bytes,
                     (long long)(before - mem_thread_bytes()));
    }
    exclusive_end(node.exclusive, &node.turn);
    return bytes;
}

static void check(const char *const *templates, size_t count) {
    size_t largest = 0;
    for (unsigned round = 1; round <= ROUNDS; round++) {
        options.list_compress_depth = round % 3;
        for (unsigned i = 0; i < 5 * round * round; i++)
            run(templates[rng_below(&node.rng, count)]);
        run("COPY k copy");
        size_t bytes = check_and_delete("k", round % 2 == 0);
        largest = bytes > largest ? bytes : largest;
        check_and_delete("copy", false);
    }
    cr_expect_gt(largest, 4096);
}

#define CHECK(...)                                                                                 \
    check((const char *const[]){__VA_ARGS__}, ARRAY_COUNT(((const char *const[]){__VA_ARGS__})))

Test(memory, hash) {
    CHECK("HSET k f# v~", "HSET k #~ # f# #", "HDEL k f# f#", "HINCRBY k n# #",
          "HEXPIRE k 1000 FIELDS 1 f#", "HPERSIST k FIELDS 1 f#",
          "HSETEX k EX 1000 FIELDS 1 f# v~");
}

Test(memory, set) {
    CHECK("SADD k # m# m#~", "SREM k # m#", "SPOP k", "SADD k #");
}

Test(memory, sorted_set) {
    CHECK("ZADD k # m# # m#~", "ZADD k # a# # b#", "ZREM k m# a#", "ZINCRBY k # m#", "ZPOPMIN k",
          "ZREMRANGEBYRANK k 5% 5%");
}

Test(memory, list) {
    CHECK("RPUSH k v~ #", "LPUSH k v~ #", "LPOP k", "RPOP k", "LSET k # v~",
          "LINSERT k BEFORE # v~", "LREM k 0 #", "LMOVE k k LEFT RIGHT");
}

Test(memory, stream) {
    CHECK("XADD k #-* f v~", "XADD k * f v~", "XADD k IDMP p%% m# * f v", "XTRIM k MAXLEN 1#",
          "XGROUP CREATE k g% 0", "XREADGROUP GROUP g% c%% COUNT # STREAMS k >",
          "XAUTOCLAIM k g% c%% 0 0 COUNT 1%", "XGROUP DELCONSUMER k g% c#",
          "XGROUP DELCONSUMER k g% c%1", "XGROUP DESTROY k g%%", "XGROUP DESTROY k g#",
          "XACK k g% #-0", "XDEL k #-0", "XREADGROUP GROUP g% c% COUNT 3 CLAIM 0 STREAMS k >");
}

Test(memory, array) {
    CHECK("ARSET k #% v~", "ARSET k #% # # #", "ARDEL k #%", "ARDELRANGE k 1# 1#");
}

Test(memory, vector_set) {
    CHECK("VADD k VALUES 3 # # 1 m#", "VADD k VALUES 3 # 1 # m#", "VREM k m#",
          "VSETATTR k m# {\"a\":\"~\"}");
}

Test(memory, json) {
    CHECK("JSON.SET k $ {\"a\":[]} NX", "JSON.SET k $.f# \"~\"", "JSON.DEL k $.f#",
          "JSON.ARRAPPEND k $.a # \"~\"", "JSON.ARRPOP k $.a #");
}

Test(memory, bloom_filter) {
    CHECK("BF.INSERT k CAPACITY 10 ERROR 0.01 EXPANSION 2 ITEMS a#~ b#");
}

Test(memory, suggestions) {
    CHECK("FT.SUGADD k a#b# 1 PAYLOAD p~", "FT.SUGADD k a# 1", "FT.SUGDEL k a#");
}
