/* Manifests of backups: written, read again, and refused when invalid. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "tools/cluster/plan/backup_audit.h"
#include "tools/cluster/plan/backup_manifest.h"

#define A "cb8071e5e643d78deff963479704fce2a2710a05"
#define B "fb4ba9dc7768cab12aa8383cc4f908d69a4b6de4"

static struct backup_manifest sample(void) {
    struct backup_manifest manifest = {.is_complete = true, .is_exact = true, .started_ms = 17};
    struct backup_file *file = backup_manifest_add(&manifest);
    *file =
        (struct backup_file){.port = 7000, .epoch = 3, .bytes = UINT64_C(1) << 40, .offset = 12};
    strcpy(file->name, "redis-node-a-7000-" A ".rdb");
    strcpy(file->node_id, A);
    memset(file->sha256, 'f', SHA256_TEXT_LEN);
    slot_set_add(&file->slots, 0);
    slot_set_add(&file->slots, CLUSTER_SLOTS - 1);
    strcpy(backup_manifest_add(&manifest)->name, "b.rdb");
    return manifest;
}

Test(backup_manifest, is_read_as_written) {
    struct backup_manifest manifest = sample();
    struct backup_manifest again;
    struct buffer text = {0};
    struct buffer error = {0};
    backup_manifest_write(&manifest, &text);
    cr_assert_eq(backup_manifest_read(buffer_view(&text), &again, &error), STATUS_OK, "%.*s",
                 (int)error.len, (char *)error.data);
    cr_assert(again.is_complete && again.is_exact && !again.is_one_moment);
    cr_assert_eq(again.started_ms, 17);
    cr_assert_eq(again.count, 2);
    cr_assert_eq(memcmp(&again.files[0], &manifest.files[0], sizeof(manifest.files[0])), 0);
    cr_assert_eq(backup_manifest_find(&again, A), &again.files[0]);
    cr_assert_null(backup_manifest_find(&again, B));
    backup_manifest_deinit(&manifest);
    backup_manifest_deinit(&again);
    buffer_deinit(&text);
}

static void replace(struct buffer *text, const char *from, const char *to) {
    buffer_append_u8(text, 0);
    char *at = strstr((char *)text->data, from);
    cr_assert_not_null(at);
    struct buffer changed = {0};
    buffer_append(&changed, text->data, (size_t)(at - (char *)text->data));
    buffer_append_text(&changed, to);
    buffer_append_text(&changed, at + strlen(from));
    buffer_deinit(text);
    *text = changed;
}

Test(backup_manifest, refuses_what_is_none) {
    static const struct {
        const char *from;
        const char *to;
        enum status status;
    } changes[] = {
        {"\"b.rdb\"", "\"../b.rdb\"", STATUS_BAD_FORMAT},
        {"\"b.rdb\"", "\"b\\u0000.rdb\"", STATUS_BAD_FORMAT},
        {"\"b.rdb\"", "7", STATUS_BAD_FORMAT},
        {"dunlin-backup", "tar", STATUS_BAD_FORMAT},
        {"\"version\":1", "\"version\":2", STATUS_UNSUPPORTED},
        {"[16383,16383]", "[16383,16384]", STATUS_BAD_FORMAT},
        {"[16383,16383]", "[9,8]", STATUS_BAD_FORMAT},
        {"[16383,16383]", "7", STATUS_BAD_FORMAT},
        {"{\"format\"", "[[[[[[[[[{\"format\"", STATUS_BAD_FORMAT},
        {"{\"format\"", "", STATUS_BAD_FORMAT},
    };
    for (size_t i = 0; i < ARRAY_COUNT(changes); i++) {
        struct backup_manifest manifest = sample();
        struct backup_manifest read;
        struct buffer text = {0};
        struct buffer error = {0};
        backup_manifest_write(&manifest, &text);
        replace(&text, changes[i].from, changes[i].to);
        cr_assert_eq(backup_manifest_read(buffer_view(&text), &read, &error), changes[i].status,
                     "%zu", i);
        cr_assert(error.len > 0 && read.count == 0 && read.files == NULL);
        backup_manifest_deinit(&manifest);
        buffer_deinit(&text);
        buffer_deinit(&error);
    }
}

Test(backup_nodes, name_the_primaries) {
    struct node_list nodes;
    struct backup_manifest read;
    struct buffer text = {0};
    struct buffer error = {0};
    cr_assert_eq(
        node_list_parse(BYTES_LITERAL(A " 10.0.0.1:7000@17000 myself,master - 0 0 3 connected "
                                        "0-99 [42->-" B "]\n" B " 10.0.0.2:7000@17000 slave " A
                                        " 0 0 3 connected\n"),
                        &nodes),
        STATUS_OK);
    backup_nodes_write(&nodes, 1, &text);
    cr_assert_eq(backup_nodes_read(buffer_view(&text), &read, &error), STATUS_OK);
    cr_assert_eq(read.count, 1);
    cr_assert(read.is_complete && !read.is_exact);
    cr_assert_str_eq(read.files[0].node_id, A);
    cr_assert(backup_file_is_of(&read.files[0], nodes.items[0]));
    nodes.items[0]->config_epoch++;
    cr_assert(!backup_file_is_of(&read.files[0], nodes.items[0]));
    buffer_append_u8(&text, 0);
    cr_assert_not_null(strstr((char *)text.data,
                              "\"cluster_errors\": 1,\n    \"migrating\": {\"42\": \"" B "\"}\n"));
    backup_manifest_deinit(&read);
    cr_assert_eq(backup_nodes_read(BYTES_LITERAL("[]"), &read, &error), STATUS_BAD_FORMAT);
    cr_assert_eq(backup_nodes_read(BYTES_LITERAL("[{\"replicate\":null}]"), &read, &error),
                 STATUS_BAD_FORMAT);
    node_list_deinit(&nodes);
    buffer_deinit(&text);
    buffer_deinit(&error);
}

/* Shard `index` has 100 slots. Its file has a key in each of `used` slots of shard `source`. */
static void add_shard(struct backup_manifest *manifest, const char *host, unsigned source,
                      unsigned used, const char *id) {
    unsigned index = (unsigned)manifest->count;
    struct backup_file *file = backup_manifest_add(manifest);
    snprintf(file->host, sizeof(file->host), "%s", host);
    snprintf(file->content.replication_id, sizeof(file->content.replication_id), "%s", id);
    file->port = 7000;
    file->content.is_read = true;
    *(source == index ? &file->content.key_count : &file->content.unowned_count) = used;
    for (unsigned i = 0; i < 100; i++) {
        slot_set_add(&file->slots, 100 * index + i);
        if (i < used) slot_set_add(&file->content.used_slots, 100 * source + i);
    }
}

Test(backup_audit, tells_another_shard_from_an_empty_one) {
    static const struct {
        const char *name;
        const char *host; /* Of the first file, which came through the entry address. */
        const char *id;
        unsigned source, used, used_by_second;
        bool is_foreign;
    } cases[] = {
        {"its own keys", "nodes.test", A, 0, 50, 50, false},
        {"an empty shard", "nodes.test", A, 0, 0, 50, false},
        {"a few unowned keys", "10.0.0.1", A, 1, 2, 50, false},
        {"the second shard", "10.0.0.1", B, 1, 50, 50, true},
        {"the second shard, with one key", "10.0.0.1", B, 1, 1, 1, true},
        {"the second shard, empty", "10.0.0.1", B, 1, 0, 0, true},
        {"the second shard, without an id", "10.0.0.1", "", 1, 1, 1, true},
        {"a shard of another cluster", "10.0.0.1", A, 1, 50, 50, true},
        {"only other keys, through a name", "nodes.test", A, 1, 2, 50, true},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct backup_manifest manifest = {.is_exact = true, .entry.port = 7000};
        const struct backup_file *source;
        snprintf(manifest.entry.host, sizeof(manifest.entry.host), "%s", cases[i].host);
        add_shard(&manifest, cases[i].host, cases[i].source, cases[i].used, cases[i].id);
        add_shard(&manifest, "10.0.0.2", 1, cases[i].used_by_second, B);
        cr_expect_eq(backup_file_is_foreign(&manifest, &manifest.files[0], &source),
                     cases[i].is_foreign, "%s", cases[i].name);
        cr_expect_not(backup_file_is_foreign(&manifest, &manifest.files[1], &source), "%s",
                      cases[i].name);
        backup_manifest_deinit(&manifest);
    }
}

Test(backup_audit, accepts_primaries_that_were_started_from_one_dump) {
    static const char *const hosts[] = {"10.0.0.1", "10.0.0.2", "10.0.0.3"};
    static const char *const ids[] = {A, B, "c"};
    for (size_t entry = 0; entry < ARRAY_COUNT(hosts); entry++) {
        struct backup_manifest manifest = {.is_exact = true, .entry.port = 7000};
        const struct backup_file *source;
        snprintf(manifest.entry.host, sizeof(manifest.entry.host), "%s", hosts[entry]);
        for (size_t i = 0; i < ARRAY_COUNT(hosts); i++)
            add_shard(&manifest, hosts[i], 0, 50, ids[i]);
        for (size_t i = 0; i < ARRAY_COUNT(hosts); i++)
            cr_expect_not(backup_file_is_foreign(&manifest, &manifest.files[i], &source));
        strcpy(manifest.files[1].content.replication_id, A);
        cr_expect(backup_file_is_foreign(&manifest, &manifest.files[1], &source));
        backup_manifest_deinit(&manifest);
    }
}
