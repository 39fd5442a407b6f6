#include "server/snapshot/skipped_keys.h"

#include <string.h>

#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/name_set.h"
#include "server/base/number.h"
#include "server/dispatch/dispatch.h"
#include "server/keyspace/keyspace.h"
#include "server/rdb/rdb_dump.h"
#include "server/snapshot/module_data.h"
#include "server/snapshot/snapshot_internal.h"

struct database_names {
    struct database_names *next;
    unsigned db;
    struct name_set names;
};

struct skipped_keys {
    struct database_names *databases; /* Those that have had such a key. */
    unsigned db; /* Of the next command. A session follows a queued SELECT only at EXEC. */
    uint64_t command_count; /* Commands that were left out. */
};

/* -- the set -- */

struct skipped_keys *skipped_keys_create(void) {
    return mem_alloc_zero(sizeof(struct skipped_keys));
}

static void clear(struct skipped_keys *keys) {
    while (keys->databases != NULL) {
        struct database_names *first = keys->databases;
        keys->databases = first->next;
        name_set_clear(&first->names);
        mem_free(first);
    }
}

/* NULL: the database has had no such key. */
static struct name_set *names_of(const struct skipped_keys *keys, unsigned db) {
    for (struct database_names *each = keys->databases; each != NULL; each = each->next) {
        if (each->db == db) return &each->names;
    }
    return NULL;
}

void skipped_keys_destroy(struct skipped_keys *keys) {
    if (keys != NULL) clear(keys);
    mem_free(keys);
}

void skipped_keys_add(struct skipped_keys *keys, unsigned db, struct bytes name) {
    if (names_of(keys, db) == NULL) {
        struct database_names *added = mem_alloc(sizeof(*added));
        *added = (struct database_names){.next = keys->databases, .db = db};
        keys->databases = added;
    }
    name_set_add(names_of(keys, db), name);
}

void skipped_keys_adopt_take(const struct snapshotter *snapshotter, struct skipped_keys *keys) {
    clear(snapshotter->skipped_keys);
    if (keys != NULL) *snapshotter->skipped_keys = *keys;
    mem_free(keys);
}

bool skipped_keys_exist(const struct snapshotter *snapshotter) {
    return snapshotter->skipped_keys->databases != NULL;
}

/* -- commands -- */

static bool is_named(const struct command *row, const char *name) {
    return strcmp(row->name, name) == 0;
}

static bool parse_db(struct bytes text, unsigned *out) {
    uint64_t db = 0;
    if (!number_parse_u64(text, &db) || db >= DATABASE_MAX) return false;
    *out = (unsigned)db;
    return true;
}

/* True: the payload of this RESTORE is a module's value that can't be read, and its key is left out. */
static bool skip_payload(const struct snapshotter *snapshotter, struct bytes name,
                         struct bytes payload) {
    struct rdb_dump dump;
    if (payload.len == 0 || payload.data[0] != RDB_TYPE_MODULE ||
        rdb_dump_open(payload, &dump) != STATUS_OK || dump.content.len == 0)
        return false;
    struct skipped_keys *keys = snapshotter->skipped_keys;
    struct module_data data = {.logs_keys = keys->command_count < MODULE_DATA_LISTED_MAX,
                               .skipped_keys = keys,
                               .db = keys->db,
                               .lock = MUTEX_INITIALIZER(LOCK_LEAF)};
    struct rdb_reader reader;
    rdb_reader_init_memory(&reader, bytes_from(dump.content, 1));
    enum status status = module_data_examine_value(&data, snapshotter, &reader, name);
    rdb_reader_deinit(&reader);
    return status == STATUS_OK && data.tally.keys > 0;
}

/* Follows a write whose first key is left out. Returns the index of the argument that names the key to
 * delete instead; 0: the command is not left out. */
static uint32_t follow_skipped(struct skipped_keys *keys, const struct command *row,
                               const struct bytes *argv, uint32_t argc) {
    // JSON.MSET may write other keys, too.
    if ((row->flags & COMMAND_MODULE) != 0) return is_named(row, "json.mset") && argc > 4 ? 0 : 1;
    if (row->group == GROUP_MODULE || strstr(row->name, "expire") != NULL ||
        is_named(row, "persist"))
        return 1;
    bool is_rename = is_named(row, "rename") || is_named(row, "renamenx");
    if (!is_rename && !(is_named(row, "copy") && argc <= 4)) return 0;
    if (is_rename) name_set_remove(names_of(keys, keys->db), argv[1]);
    skipped_keys_add(keys, keys->db, argv[2]);
    return 2;
}

/* The keys of a write that runs are gone afterwards, or have a value here. */
static void follow_other(struct skipped_keys *keys, const struct command *row,
                         const struct bytes *argv, uint32_t argc) {
    struct name_set *names = names_of(keys, keys->db);
    unsigned a = 0;
    unsigned b = 0;
    if (is_named(row, "flushall")) {
        clear(keys);
    } else if (names != NULL && is_named(row, "flushdb")) {
        name_set_clear(names);
    } else if (is_named(row, "swapdb") && parse_db(argv[1], &a) && parse_db(argv[2], &b)) {
        for (struct database_names *each = keys->databases; each != NULL; each = each->next)
            each->db = each->db == a ? b : each->db == b ? a : each->db;
    } else if (names != NULL) {
        uint32_t *positions = mem_alloc(argc * sizeof(*positions));
        int count = command_keys(row, argv, argc, positions, NULL, argc);
        for (int i = 0; i < count && (uint32_t)i < argc; i++)
            name_set_remove(names, argv[positions[i]]);
        mem_free(positions);
    }
}

bool skipped_keys_filter(const struct snapshotter *snapshotter, const struct session *session,
                         const struct bytes *argv, uint32_t argc,
                         struct bytes out_deletion[SKIPPED_KEYS_DELETION_ARGC]) {
    struct skipped_keys *keys = snapshotter->skipped_keys;
    bool may_skip = module_data_may_skip(snapshotter);
    if (LIKELY(!may_skip && keys->databases == NULL)) return false;
    if (session->transaction == NULL) keys->db = session->db;
    const struct command *row =
        command_table_find_logged(snapshotter->options.modules->commands, argv[0]);
    if (row == NULL || !command_arity_fits(row, argv, argc)) return false;
    if (is_named(row, "select")) parse_db(argv[1], &keys->db);
    if ((row->flags & COMMAND_WRITE) == 0) return false;
    const struct name_set *names = names_of(keys, keys->db);
    uint32_t index = 0;
    if (is_named(row, "restore") || is_named(row, "restore-asking")) {
        index = may_skip && skip_payload(snapshotter, argv[1], argv[3]);
    } else if (names != NULL && argc > 1 && name_set_has(names, argv[1])) {
        index = follow_skipped(keys, row, argv, argc);
    }
    if (index == 0) {
        follow_other(keys, row, argv, argc);
        return false;
    }
    uint64_t count = ++keys->command_count;
    if ((count & (count - 1)) == 0) // At each power of two.
        log_warning("skip-module-data left out the command %s, whose key is left out; %llu so far",
                    row->name, (unsigned long long)count);
    out_deletion[0] = BYTES_LITERAL("DEL");
    out_deletion[1] = argv[index];
    return true;
}
