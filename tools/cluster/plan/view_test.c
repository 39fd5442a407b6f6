/* The output of map and top, and the figures for it. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "tools/cluster/plan/figures.h"
#include "tools/cluster/plan/info_text.h"
#include "tools/cluster/plan/slot_picture.h"
#include "tools/cluster/plan/slot_stats.h"
#include "tools/cluster/plan/top_table.h"

#define A "cb8071e5e643d78deff963479704fce2a2710a05"
#define B "fb4ba9dc7768cab12aa8383cc4f908d69a4b6de4"
#define C "7d400cf73c2e882c0eb89a044e28276e312b1794"

static struct node_list parse(const char *text) {
    struct node_list nodes;
    cr_assert_eq(node_list_parse(bytes_of_text(text), &nodes), STATUS_OK);
    return nodes;
}

static void expect(struct buffer *out, const char *text) {
    buffer_append_u8(out, 0);
    cr_assert_str_eq((const char *)out->data, text);
    buffer_deinit(out);
}

Test(figures, are_short) {
    struct buffer out = {0};
    const uint64_t counts[] = {0, 950, 1200, 402100, 1200000};
    for (size_t i = 0; i < ARRAY_COUNT(counts); i++) {
        figures_append_count(counts[i], &out);
        buffer_append_u8(&out, ' ');
    }
    figures_append_size(950, &out);
    buffer_append_u8(&out, ' ');
    figures_append_size(1536, &out);
    expect(&out, "0 950 1.2k 402.1k 1.2M 950B 1.5K");
}

Test(info_text, finds_lines_by_their_whole_name) {
    struct bytes info =
        BYTES_LITERAL("# Memory\r\nused_memory_rss:9\r\nused_memory:7\r\nratio:1.25\r\n"
                      "db0:keys=12,expires=1\r\ndb3:keys=30,expires=0\r\nlast:5");
    struct bytes value;
    cr_assert_eq(info_number(info, "used_memory"), 7);
    cr_assert_eq(info_number(info, "memory"), 0);
    cr_assert_eq(info_number(info, "ratio"), 1);
    cr_assert_eq(info_number(info, "last"), 5);
    cr_assert(info_find(info, "db3", &value) && bytes_equal_text(value, "keys=30,expires=0"));
    cr_assert_eq(info_key_count(info), 42);
    uint64_t number = 0;
    const struct bytes replication =
        BYTES_LITERAL("slave0:port=1,offset=70,lag=0\r\nslave1:port=2,offset=99,lag=0\r\n"
                      "master_repl_offset:90\r\n");
    cr_assert(info_read_replica_lag(replication, &number) && number == 20);
    cr_assert_not(info_read_replica_lag(BYTES_LITERAL("NOPERM no permissions"), &number));
    cr_assert_not(info_read_number(info, "memory", &number));
    cr_assert_eq(info_key_count(bytes_of(NULL, 0)), 0);
}

Test(slot_picture, shows_owners_shared_cells_and_replicas) {
    struct node_list nodes =
        parse(A " 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-5460\n" B
                " 10.0.0.2:7000@17000 master - 0 0 2 connected 5461-16383\n" C
                " 10.0.0.3:7000@17000 slave " A " 0 0 1 connected\n");
    struct slot_picture picture;
    struct buffer out = {0};
    slot_picture_init(&picture, &nodes);
    picture.shards[0].keys = 1500;
    slot_picture_draw(&picture, &(struct picture_size){.columns = 8, .rows = 2}, &out);
    expect(&out, "     0 AAAAAbBB\n"
                 "  8192 BBBBBBBB\n"
                 "\n"
                 "A 10.0.0.1:7000 cb80  5461 slots (33.3%)  1.5k keys  + 10.0.0.3:7000\n"
                 "B 10.0.0.2:7000 fb4b  10923 slots (66.7%)\n");
    slot_picture_deinit(&picture);
    node_list_deinit(&nodes);
}

Test(slot_picture, puts_trouble_before_letters) {
    struct node_list nodes =
        parse(A " 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-8191 [4096->-" B "]\n" B
                " 10.0.0.2:7000@17000 master - 0 0 2 connected 8191-12000\n");
    struct slot_picture picture;
    struct buffer out = {0};
    slot_picture_init(&picture, &nodes);
    slot_picture_draw(&picture, &(struct picture_size){.columns = 4, .rows = 2}, &out);
    cr_assert_eq(memcmp(out.data,
                        "     0 AA!*\n  8192 B..."
                        "\n",
                        24),
                 0, "%.*s", (int)out.len, (const char *)out.data);
    buffer_deinit(&out);
    slot_picture_deinit(&picture);
    node_list_deinit(&nodes);
}

Test(slot_picture, shades_by_weight) {
    struct node_list nodes =
        parse(A " 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-16383\n");
    static uint64_t weights[CLUSTER_SLOTS];
    struct slot_picture picture;
    struct buffer out = {0};
    weights[0] = 1000;
    weights[5000] = 1;
    weights[16383] = 500;
    slot_picture_init(&picture, &nodes);
    picture.weights = weights;
    picture.unit = "keys";
    slot_picture_draw(&picture, &(struct picture_size){.columns = 4, .rows = 1}, &out);
    cr_assert_eq(memcmp(out.data, "     0 9108 A", 13), 0);
    buffer_append_u8(&out, 0);
    cr_assert_not_null(strstr((const char *)out.data, "Hottest slots: 0 (A, 1.0k), 16383 ("));
    buffer_deinit(&out);
    slot_picture_deinit(&picture);
    node_list_deinit(&nodes);
}

Test(slot_picture, draws_a_file_that_escapes_names) {
    struct node_list nodes =
        parse(A " 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-16383\n");
    struct slot_picture picture;
    struct buffer out = {0};
    snprintf(nodes.items[0]->host, sizeof(nodes.items[0]->host), "<a&b>");
    slot_picture_init(&picture, &nodes);
    slot_picture_write_svg(&picture, &out);
    buffer_append_u8(&out, 0);
    const char *text = (const char *)out.data;
    cr_assert_eq(strncmp(text, "<svg ", 5), 0);
    cr_assert_not_null(strstr(text, "<title>0-127: &#60;a&#38;b&#62;:7000</title>"));
    cr_assert_null(strstr(text, "<a&b>"));
    cr_assert_not_null(strstr(text, "</svg>\n"));
    buffer_deinit(&out);
    slot_picture_deinit(&picture);
    node_list_deinit(&nodes);
}

static struct reply *read_reply(struct reply_reader *reader, const char *text) {
    struct reply *reply = NULL;
    reply_reader_feed(reader, bytes_of_text(text));
    cr_assert_eq(reply_reader_next(reader, &reply), STATUS_OK);
    return reply;
}

Test(slot_stats, adds_both_protocols_and_refuses_others) {
    static struct slot_stats stats;
    struct reply_reader *reader = reply_reader_create();
    struct reply *reply = read_reply(
        reader, "*1\r\n*2\r\n:7\r\n*8\r\n$9\r\nkey-count\r\n:2\r\n$8\r\ncpu-usec\r\n:30\r\n"
                "$16\r\nnetwork-bytes-in\r\n:5\r\n$17\r\nnetwork-bytes-out\r\n:6\r\n");
    cr_assert(slot_stats_add(&stats, reply));
    reply_destroy(reply);
    reply = read_reply(reader, "*1\r\n*2\r\n:7\r\n%1\r\n$9\r\nkey-count\r\n:1\r\n");
    cr_assert(slot_stats_add(&stats, reply));
    reply_destroy(reply);
    cr_assert(stats.has_traffic && stats.keys[7] == 3 && stats.busy_us[7] == 30);
    cr_assert_eq(stats.bytes[7], 11);
    const char *const wrong[] = {"*1\r\n*2\r\n:16384\r\n*0\r\n", "*1\r\n*1\r\n:1\r\n", "+OK\r\n",
                                 "*1\r\n*2\r\n:1\r\n*1\r\n$9\r\nkey-count\r\n"};
    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++) {
        reply = read_reply(reader, wrong[i]);
        cr_assert(!slot_stats_add(&stats, reply), "%zu", i);
        reply_destroy(reply);
    }
    reply_reader_destroy(reader);
}

/* ---- top ---- */

#define INFO(keys, offset)                                                                         \
    "used_memory:1048576\r\ninstantaneous_ops_per_sec:1500\r\nconnected_clients:3\r\n"             \
    "maxmemory:4194304\r\nevicted_keys:30\r\nuptime_in_seconds:10\r\n"                             \
    "instantaneous_input_kbps:2.50\r\ninstantaneous_output_kbps:0.00\r\nkeyspace_hits:30\r\n"      \
    "keyspace_misses:10\r\nmaster_repl_offset:" offset "\r\nslave_repl_offset:" offset             \
    "\r\ndb0:keys=" keys ",expires=0\r\n"
#define COMMANDS                                                                                   \
    "cmdstat_info:calls=9,usec=9000\r\ncmdstat_cluster|nodes:calls=1,usec=700\r\n"                 \
    "cmdstat_get:calls=40,usec=100,usec_per_call=2.5\r\ncmdstat_set:calls=10,usec=150,x=1\r\n"

static struct top_sample sample_of(const struct node_list *nodes, const struct top_sample *before) {
    struct top_sample sample;
    top_sample_init(&sample, nodes);
    top_node_read(&sample.nodes[0], BYTES_LITERAL(INFO("7", "1000")), BYTES_LITERAL(COMMANDS));
    top_node_read(&sample.nodes[2], BYTES_LITERAL(INFO("1200", "400")), BYTES_LITERAL(COMMANDS));
    top_sample_finish(&sample, before);
    return sample;
}

Test(top_table, orders_primaries_and_keeps_replicas_with_them) {
    struct node_list nodes =
        parse(A " 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-5460\n" B
                " 10.0.0.2:7000@17000 master - 0 0 2 connected 5461-16383 [5461->-" A "]\n" C
                " 10.0.0.3:7000@17000 slave " A " 0 0 1 connected\n");
    struct top_sample sample = sample_of(&nodes, &(struct top_sample){0});
    struct buffer out = {0};
    top_sample_draw(&sample, &(struct top_look){.order = TOP_BY_KEYS, .clock = "12:01:33"}, &out);
    expect(&out,
           "cluster  2 masters  1 replicas  16384/16384 slots  7 keys  1.0M  1.5k ops/s  1 "
           "SILENT  12:01:33\n"
           "NODE                 R SLOTS    KEYS     MEM  MEM% EVICT/s   OPS/s  HIT%   CLI LAT(us) "
           "    LAG    IN/s   OUT/s\n"
           "10.0.0.1:7000 cb80   M  5461       7    1.0M  25.0       3    1.5k  75.0     3     5.0 "
           "      -    2.5K      0B\n"
           "  10.0.0.3:7000 7d40 r     -    1.2k    1.0M  25.0       3    1.5k  75.0     3     5.0 "
           "   600B    2.5K      0B\n"
           "10.0.0.2:7000 fb4b   M 10923  does not answer\n");
    top_sample_draw(&sample, &(struct top_look){.shards_max = 1, .clock = ""}, &out);
    buffer_append_u8(&out, 0);
    cr_assert_not_null(strstr(
        (char *)out.data, "OUT/s\n10.0.0.2:7000 fb4b   M 10923  does not answer\n1 of 2 shards"));
    buffer_clear(&out);
    top_sample_draw(&sample, &(struct top_look){.columns = 10, .clock = ""}, &out);
    cr_assert_eq(out.len, 6 * 11);
    buffer_deinit(&out);
    top_sample_deinit(&sample);
    node_list_deinit(&nodes);
}

Test(top_table, long_names_fit_into_80_columns) {
    struct node_list nodes =
        parse(A " 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-5460\n" B
                " 10.0.0.2:7000@17000 master - 0 0 2 connected 5461-16383\n" C
                " 10.0.0.3:7000@17000 slave " A " 0 0 1 connected\n");
    struct top_sample sample = sample_of(&nodes, &(struct top_sample){0});
    for (size_t i = 0; i < sample.count; i++) {
        snprintf(sample.nodes[i].name, TOP_NAME_MAX, "sessions-of-the-shop-dunlin-1%zu.prod.svc",
                 i);
        snprintf(sample.nodes[i].zone, NODE_ZONE_MAX, "europe-west4-%c", (int)('a' + i));
    }
    struct buffer out = {0};
    top_sample_draw(&sample, &(struct top_look){.columns = 80, .clock = "12:01:33"}, &out);
    expect(&out,
           "cluster  2 masters  1 replicas  16384/16384 slots\n"
           "7 keys  1.0M  1.5k ops/s  1 SILENT  12:01:33\n"
           "NODE                    ZONE       R SLOTS    KEYS     MEM  MEM% EVICT/s   OPS/s\n"
           "sessio~p-dunlin-10 cb80 eur~est4-a M  5461       7    1.0M  25.0       3    1.5k\n"
           "  sessi~-dunlin-12 7d40 eur~est4-c r     -    1.2k    1.0M  25.0       3    1.5k\n"
           "sessio~p-dunlin-11 fb4b eur~est4-b M 10923  does not answer\n");
    buffer_deinit(&out);
    top_sample_deinit(&sample);
    node_list_deinit(&nodes);
}

Test(top_table, rates_are_those_since_the_last_sample) {
    struct node_list nodes = parse(A " 10.0.0.1:7000@17000 myself,master - 0 0 1 connected\n" B
                                     " 10.0.0.2:7000@17000 master - 0 0 2 connected\n" C
                                     " 10.0.0.3:7000@17000 slave " A " 0 0 1 connected\n");
    struct top_sample before = sample_of(&nodes, &(struct top_sample){0});
    struct top_sample quiet = sample_of(&nodes, &before);
    cr_assert(quiet.nodes[0].hit_percent < 0 && quiet.nodes[0].latency_us < 0);
    before.nodes[0].calls = 1000000; /* It has started anew since. */
    struct top_sample restarted = sample_of(&nodes, &before);
    cr_assert_float_eq(restarted.nodes[0].latency_us, 5, 0.01);
    top_sample_deinit(&before);
    top_sample_deinit(&quiet);
    top_sample_deinit(&restarted);
    node_list_deinit(&nodes);
}

#define STANDBY(lag)                                                                               \
    BYTES_LITERAL("standby_role:standby\r\nstandby_incomplete_slots:2\r\nstandby_lag_seconds:" lag \
                  "\r\n")

Test(top_table, a_standby_shows_the_lag_of_its_primaries) {
    struct node_list nodes =
        parse(A " 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-5460\n" B
                " 10.0.0.2:7000@17000 master - 0 0 2 connected 5461-16383\n" C
                " 10.0.0.3:7000@17000 slave " A " 0 0 1 connected\n");
    struct top_sample sample;
    top_sample_init(&sample, &nodes);
    top_node_read(&sample.nodes[0], STANDBY("0.312"), BYTES_LITERAL(COMMANDS));
    top_node_read(&sample.nodes[1], STANDBY("5400"), BYTES_LITERAL(COMMANDS));
    top_node_read(&sample.nodes[2], STANDBY("9000"), BYTES_LITERAL(COMMANDS));
    top_sample_finish(&sample, &(struct top_sample){0});
    struct buffer out = {0};
    top_sample_draw(&sample, &(struct top_look){.clock = ""}, &out);
    buffer_append_u8(&out, 0);
    cr_assert_not_null(strstr((char *)out.data, "\nstandby  lag 1.5h  4 slots INCOMPLETE\nNODE"));
    cr_assert_not_null(strstr((char *)out.data, " 0.3s "));
    cr_assert_null(strstr((char *)out.data, "2.5h"));
    buffer_deinit(&out);
    top_sample_deinit(&sample);
    node_list_deinit(&nodes);
}
