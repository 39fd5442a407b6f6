/* Who belongs to a shard: replicas of replicas, nodes of others, nodes that were named by mistake;
 * and who may take over when little is known. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/sentinel/core/fixture_internal.h"

#define LEADS(id, more) "run_id:" id "\r\nrole:master\r\nmaster_repl_offset:99\r\n" more
#define FOLLOWS(id, port, more)                                                                    \
    "run_id:" id "\r\nrole:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:" port "\r\n" more
#define UP "master_link_status:up\r\nslave_repl_offset:90\r\n"
#define CUT(seconds)                                                                               \
    "master_link_status:down\r\nmaster_link_down_since_seconds:" seconds                           \
    "\r\nslave_repl_offset:90\r\ndb0:keys=5,expires=0\r\n"
#define LISTS(port) "slave0:ip=127.0.0.1,port=" port ",state=online,offset=90,lag=0\r\n"
#define ALSO(port) "slave1:ip=127.0.0.1,port=" port ",state=online,offset=90,lag=0\r\n"

static void start(struct fixture *fixture, const char *more) {
    char lines[512];
    snprintf(lines, sizeof(lines),
             "sentinel monitor m 127.0.0.1 7000 1\nsentinel down-after-milliseconds m 1000\n"
             "sentinel failover-timeout m 3000\n%s",
             more);
    cr_assert(fixture_start(fixture, lines));
}

static bool has(const char *text, const char *part) {
    return strstr(text, part) != NULL;
}

/* 7000 <- 7001 <- 7002 */
static void start_chain(struct fixture *fixture) {
    start(fixture, "");
    fixture_say(fixture, 7000, LEADS("a", LISTS("7001")));
    fixture_say(fixture, 7001, FOLLOWS("b", "7000", UP LISTS("7002")));
    fixture_say(fixture, 7002, FOLLOWS("c", "7001", UP));
    fixture_run(fixture, 15000);
}

Test(sentinel_members, a_replica_of_a_replica_is_known_and_left_alone) {
    struct fixture fixture;
    start_chain(&fixture);
    cr_expect(has(fixture_command(&fixture, "REPLICAS m"), "127.0.0.1:7002"));
    cr_expect_not(has(fixture_file(&fixture), "7002"), "others would turn it to the primary");
    fixture_run(&fixture, 30000);
    cr_expect_not(has(fixture_sent(&fixture), "SLAVEOF"));
    fixture_end(&fixture);
}

Test(sentinel_members, a_chain_stays_one_when_its_head_takes_over) {
    struct fixture fixture;
    start_chain(&fixture);
    fixture_say(&fixture, 7000, NULL);
    fixture_run(&fixture, 3000);
    fixture_say(&fixture, 7001, LEADS("b", LISTS("7002")));
    fixture_run(&fixture, 3000);
    const char *sent = fixture_sent(&fixture);
    cr_expect(has(sent, "7001 SLAVEOF NO ONE\n"), "it was linked to the primary");
    cr_expect(has(fixture_events(&fixture), "+switch-master m 127.0.0.1 7000 127.0.0.1 7001\n"));
    fixture_end(&fixture);
}

/* The only one that is left. */
Test(sentinel_members, a_replica_of_a_replica_can_take_over) {
    struct fixture fixture;
    start_chain(&fixture);
    fixture_say(&fixture, 7000, NULL);
    fixture_say(&fixture, 7001, NULL);
    fixture_say(&fixture, 7002, FOLLOWS("c", "7001", CUT("1")));
    fixture_run(&fixture, 20000);
    cr_expect(has(fixture_sent(&fixture), "7002 SLAVEOF NO ONE\n"));
    fixture_end(&fixture);
}

/* The address of a replica that is gone belongs to another fleet now, which this sentinel doesn't
 * watch: to a replica there, or to a primary. */
Test(sentinel_members, nodes_of_other_fleets_are_left_alone) {
    static const char *const strangers[] = {
        FOLLOWS("x", "9000", UP "db0:keys=900,expires=0\r\n"),
        LEADS("x", LISTS("9001") "db0:keys=900,expires=0\r\n"),
    };
    for (size_t i = 0; i < 2; i++) {
        struct fixture fixture;
        start(&fixture, "sentinel known-replica m 127.0.0.1 7001\n");
        fixture_say(&fixture, 7000, LEADS("a", ""));
        fixture_say(&fixture, 7001, strangers[i]);
        fixture_run(&fixture, 2000);
        const char *candidates = fixture_command(&fixture, "CANDIDATES m");
        cr_expect(has(candidates, "belongs-to-others"), "%s", candidates);
        fixture_run(&fixture, 30000);
        const char *sent = fixture_sent(&fixture);
        cr_expect_not(has(sent, "SLAVEOF"), "%zu", i);
        cr_expect_not(has(sent, "7001 PUBLISH"), "its sentinels would hear of us");
        const char *events = fixture_events(&fixture);
        cr_expect(has(events, "+reconf-withheld") && has(events, "#it belongs to another fleet\n"));
        cr_expect_str_eq(fixture_command(&fixture, "REPLICAS m"), "*0\r\n");
        fixture_end(&fixture);
    }
}

#define AT(path) "config_file:" path "\r\n"
#define KEYS "db0:keys=900,expires=0\r\n"
#define LOADED(count) "rdb_last_load_keys_loaded:" count "\r\n"

/* The sentinel restarts too, and the primary has a new history by then. */
Test(sentinel_members, a_new_process_is_taken_back_unless_it_is_another_server) {
    static const struct {
        const char *info;
        bool is_taken;
    } processes[] = {
        {LEADS("x", AT("/other")), true},
        {LEADS("x", AT("/other") "loading:1\r\n"), false},
        {LEADS("x", AT("/other") KEYS), false},
        {LEADS("x", AT("/other") "master_replid2:1111\r\n" KEYS), true},
        {LEADS("x", AT("/other") "aof_start_replid:1111\r\n" KEYS), true},
        {LEADS("x", AT("/b") "aof_enabled:1\r\n" KEYS), true},
        {LEADS("x", AT("/b") LOADED("0") KEYS), true},
        {LEADS("x", AT("/b") LOADED("900") "master_replid2:9999\r\n" KEYS), true},
        {LEADS("x", AT("/b") LOADED("900") KEYS LISTS("9001")), false},
        {FOLLOWS("x", "9000", AT("/b") UP "master_replid:9999\r\n" KEYS), false},
        {FOLLOWS("x", "9000", AT("/other") CUT("1") "master_replid:9999\r\n"), false},
        {FOLLOWS("x", "9000", AT("/b") CUT("1") "master_replid:9999\r\n"), true},
        {FOLLOWS("x", "9000", AT("/b") CUT("1") "master_replid:1111\r\n"), true},
    };
    for (size_t i = 0; i < ARRAY_COUNT(processes); i++) {
        struct fixture fixture;
        char file[1024];
        start(&fixture, "");
        fixture_say(&fixture, 7000, LEADS("a", AT("/a") LISTS("7001") "master_replid:1111\r\n"));
        fixture_say(&fixture, 7001, FOLLOWS("b", "7000", AT("/b") UP));
        fixture_run(&fixture, 2000);
        snprintf(file, sizeof(file), "%s", fixture_file(&fixture));
        fixture_end(&fixture);
        cr_assert(fixture_start(&fixture, file));
        cr_expect_str_eq(fixture_file(&fixture), file);
        fixture_say(&fixture, 7000, LEADS("c", AT("/a") "master_replid:2222\r\n"));
        fixture_say(&fixture, 7001, processes[i].info);
        fixture_run(&fixture, 30000);
        cr_expect_eq(has(fixture_sent(&fixture), "7001 SLAVEOF"), processes[i].is_taken, "%zu", i);
        fixture_end(&fixture);
    }
}

#define ON(host) "installation_id:" host "\r\n"

/* 7000 <- 7001, which have the history 1111. */
static void start_pair(struct fixture *fixture) {
    start(fixture, "");
    fixture_say(fixture, 7000, LEADS("a", AT("/a") ON("1") LISTS("7001") "master_replid:1111\r\n"));
    fixture_say(fixture, 7001, FOLLOWS("b", "7000", AT("/a") ON("2") UP "master_replid:1111\r\n"));
    fixture_run(fixture, 12000);
}

/* 7000 comes back as `info`. NULL: it stays down. */
static void replace_first(struct fixture *fixture, const char *info) {
    fixture_say(fixture, 7000, NULL);
    fixture_say(fixture, 7001,
                FOLLOWS("b", "7000", AT("/a") ON("2") CUT("1") "master_replid:1111\r\n"));
    fixture_run(fixture, 100);
    fixture_say(fixture, 7000, info);
    for (int i = 0; i < 100 && !has(fixture_sent(fixture), "7001 SLAVEOF NO ONE"); i++)
        fixture_run(fixture, 100);
    fixture_say(fixture, 7001, LEADS("b", AT("/a") ON("2") KEYS "master_replid2:1111\r\n"));
    fixture_run(fixture, 2000);
    cr_assert(has(fixture_events(fixture), "+switch-master m 127.0.0.1 7000 127.0.0.1 7001\n"));
}

Test(sentinel_members, a_process_that_gets_the_writes_of_the_shard_is_demoted) {
    static const struct {
        const char *info;
        bool is_demoted[2]; /* If it starts before the failover, and after it. */
    } processes[] = {
        {LEADS("x", AT("/a") ON("3") LOADED("0") KEYS), {true, true}},
        {LEADS("x", AT("/other") ON("3") LOADED("0") KEYS), {true, false}},
        {LEADS("x", AT("/other") LOADED("0") KEYS), {true, false}},
        {LEADS("x", AT("/a") ON("3") LOADED("0") KEYS LISTS("9001")), {true, false}},
        {LEADS("x", AT("/a") ON("3") LOADED("900") KEYS), {true, true}},
        {LEADS("x", AT("/a") ON("3") LOADED("900") KEYS LISTS("9001")), {false, false}},
        {LEADS("x", AT("/other") LOADED("900") KEYS), {false, false}},
    };
    for (size_t i = 0; i < 2 * ARRAY_COUNT(processes); i++) {
        struct fixture fixture;
        size_t is_late = i % 2;
        start_pair(&fixture);
        replace_first(&fixture, is_late ? NULL : processes[i / 2].info);
        fixture_say(&fixture, 7000, processes[i / 2].info);
        fixture_run(&fixture, 15000);
        bool is_demoted = processes[i / 2].is_demoted[is_late];
        cr_expect_eq(has(fixture_sent(&fixture), "7000 SLAVEOF"), is_demoted, "%zu", i);
        cr_expect_eq(has(fixture_command(&fixture, "REPLICAS m"), ":7000"), is_demoted, "%zu", i);
        fixture_end(&fixture);
    }
}

Test(sentinel_members, a_recreated_replica_that_has_taken_writes_stays_a_member) {
    struct fixture fixture;
    start_pair(&fixture);
    replace_first(&fixture, NULL);
    fixture_say(&fixture, 7000, FOLLOWS("c", "7001", AT("/a") ON("1") UP));
    fixture_run(&fixture, 3000);
    fixture_say(&fixture, 7000, NULL);
    fixture_run(&fixture, 3000);
    fixture_sent(&fixture);
    fixture_say(&fixture, 7000, LEADS("x", AT("/a") ON("3") LOADED("0") KEYS));
    fixture_run(&fixture, 30000);
    cr_expect(has(fixture_sent(&fixture), "7000 SLAVEOF 127.0.0.1 7001\n"));
    fixture_end(&fixture);
}

/* Both have moved without a restart, so each address reports the run id that the other one had. */
Test(sentinel_members, processes_that_swap_their_addresses_stay_known) {
    struct fixture fixture;
    start_pair(&fixture);
    fixture_say(&fixture, 7000, NULL);
    fixture_say(&fixture, 7001, NULL);
    fixture_run(&fixture, 500);
    fixture_say(&fixture, 7001, LEADS("a", AT("/a") ON("1") KEYS "master_replid:1111\r\n"));
    fixture_say(&fixture, 7000,
                FOLLOWS("b", "7000", AT("/a") ON("2") CUT("1") "master_replid:1111\r\n"));
    fixture_run(&fixture, 30000);
    cr_expect(has(fixture_command(&fixture, "GET-MASTER-ADDR-BY-NAME m"), "7001"));
    const char *sent = fixture_sent(&fixture);
    cr_expect(has(sent, "7000 SLAVEOF 127.0.0.1 7001\n") && !has(sent, "7001 SLAVEOF 127"));
    fixture_end(&fixture);
}

/* Peer a has swapped its address with this sentinel, and b with c. All old addresses still answer. */
Test(sentinel_members, sentinels_that_swap_their_addresses_are_found_again) {
#define PEER(letter) "000000000000000000000000000000000000000" letter
    static const char *const hellos[] = {"127.0.0.1,7010," PEER("a") ",0,m,127.0.0.1,7000,0",
                                         "127.0.0.1,7012," PEER("b") ",0,m,127.0.0.1,7000,0",
                                         "127.0.0.1,7011," PEER("c") ",0,m,127.0.0.1,7000,0"};
    struct fixture fixture;
    start(&fixture, "sentinel known-sentinel m 127.0.0.1 26379 " PEER(
                        "a") "\n"
                             "sentinel known-sentinel m 127.0.0.1 7011 " PEER(
                                 "b") "\n"
                                      "sentinel known-sentinel m 127.0.0.1 7012 " PEER("c") "\n");
    static const uint16_t ports[] = {7000, 7010, 7011, 7012, 26379};
    for (size_t i = 0; i < ARRAY_COUNT(ports); i++)
        fixture_say(&fixture, ports[i], LEADS("a", ""));
    for (size_t i = 0; i < 2 * ARRAY_COUNT(hellos); i++) {
        fixture_run(&fixture, 500);
        fixture_step(&fixture, &(struct sentinel_input){.type = SENTINEL_INPUT_HELLO,
                                                        .payload = bytes_of_text(hellos[i % 3])});
    }
    const char *file = fixture_file(&fixture);
    cr_expect(has(file, "7010 " PEER("a")) && has(file, "7012 " PEER("b")) &&
                  has(file, "7011 " PEER("c")),
              "%s", file);
    fixture_end(&fixture);
}

Test(sentinel_members, a_primary_that_is_known_under_two_addresses_never_follows_itself) {
    struct fixture fixture;
    start(&fixture, "sentinel known-replica m 127.0.0.1 7001\n");
    fixture_say(&fixture, 7000, LEADS("a", AT("/a") KEYS));
    fixture_say(&fixture, 7001, LEADS("a", AT("/a") KEYS));
    fixture_run(&fixture, 30000);
    cr_expect_not(has(fixture_sent(&fixture), "SLAVEOF"));
    cr_expect_str_eq(fixture_command(&fixture, "REPLICAS m"), "*0\r\n");
    fixture_end(&fixture);
}

/* This sentinel and its server have started from fresh files, at an address that the others don't know. */
Test(sentinel_members, a_majority_can_name_a_primary_that_no_server_reports) {
    struct fixture fixture;
    start(&fixture, "");
    fixture_say(&fixture, 7000, LEADS("a", AT("/a")));
    fixture_say(&fixture, 7001, LEADS("b", AT("/a") KEYS));
    fixture_run(&fixture, 200);
    for (int i = 0; i < 2; i++) {
        char text[128];
        snprintf(text, sizeof(text), "127.0.0.1,2638%d,%039d%c,3,m,127.0.0.1,7001,3", i, 0,
                 'a' + i);
        fixture_step(&fixture, &(struct sentinel_input){.type = SENTINEL_INPUT_HELLO,
                                                        .payload = bytes_of_text(text)});
        cr_expect_eq(has(fixture_events(&fixture), "+switch-master"), i == 1);
    }
    fixture_end(&fixture);
}

#define DETACHED(id, offset)                                                                       \
    LEADS("b", AT("/a") ON("2") "master_replid:3333\r\nmaster_replid2:" id                         \
                                "\r\nsecond_repl_offset:" offset "\r\ndb0:keys=901,expires=0\r\n")
#define RESTARTED(id)                                                                              \
    LEADS("c", AT("/a") ON("1") LOADED("900") KEYS                                                 \
          "master_replid:" id "\r\nmaster_replid2:1111\r\nsecond_repl_offset:91\r\n")

Test(sentinel_members, a_detached_replica_does_not_replace_a_primary_that_has_restarted) {
    static const struct {
        const char *primary; /* From its second INFO on. */
        const char *replica[2];
    } cases[] = {
        {RESTARTED("2222"), {DETACHED("2222", "95"), DETACHED("2222", "95")}},
        {RESTARTED("4444"), {DETACHED("4444", "95"), DETACHED("4444", "95")}},
        {RESTARTED("2222"), {DETACHED("1111", "91"), DETACHED("1111", "91")}},
        {RESTARTED("2222"), {DETACHED("1111", "95"), DETACHED("1111", "95")}},
        {RESTARTED("2222"), {DETACHED("2222", "95"), DETACHED("9999", "95")}},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct fixture fixture;
        start_pair(&fixture);
        fixture_say(&fixture, 7000, NULL);
        fixture_say(&fixture, 7001, FOLLOWS("b", "7000", CUT("1") "master_replid:1111\r\n"));
        fixture_run(&fixture, 100);
        fixture_say(&fixture, 7000, RESTARTED("2222"));
        for (int step = 0; step < 120 && !has(fixture_events(&fixture), "+reboot"); step++)
            fixture_run(&fixture, 100);
        fixture_say(&fixture, 7000, cases[i].primary);
        for (size_t step = 0; step < 2; step++) {
            fixture_say(&fixture, 7001, cases[i].replica[step]);
            fixture_run(&fixture, 3000);
        }
        fixture_run(&fixture, 20000);
        cr_expect_not(has(fixture_events(&fixture), "+sdown master"), "%zu", i);
        cr_expect(has(fixture_sent(&fixture), "7001 SLAVEOF 127.0.0.1 7000\n"), "%zu", i);
        fixture_end(&fixture);
    }
}

Test(sentinel_members, the_most_recent_histories_are_remembered) {
    struct fixture fixture;
    char info[128];
    start(&fixture, "sentinel rename-command m dunlin-known-histories \",a b,\"\n"
                    "sentinel rename-command m dunlin-known-127.0.0.1:7000 1,x\n");
    cr_expect_not(has(fixture_file(&fixture), "dunlin-known"), "damaged records are dropped");
    for (int id = 100; id < 120; id++) {
        snprintf(info, sizeof(info), LEADS("a", "master_replid:%d\r\n"), id);
        fixture_say(&fixture, 7000, info);
        fixture_run(&fixture, 11000);
    }
    const char *file = fixture_file(&fixture);
    cr_expect(has(file, "dunlin-known-histories 104,105,") && has(file, ",119\n"), "%s", file);
    fixture_end(&fixture);
}

/* With a replica that nobody knows yet. What it has of the shard's data tells where it belongs. */
Test(sentinel_members, an_old_primary_is_known_by_its_data) {
    struct fixture fixture;
    start(&fixture, "sentinel known-replica m 127.0.0.1 7001\n");
    fixture_say(&fixture, 7000, LEADS("a", "master_replid:2222\r\nmaster_replid2:1111\r\n"));
    fixture_say(&fixture, 7001,
                LEADS("x", LISTS("9001") "master_replid:3333\r\nmaster_replid2:1111\r\n"));
    fixture_run(&fixture, 30000);
    cr_expect(has(fixture_sent(&fixture), "7001 SLAVEOF 127.0.0.1 7000\n"));
    fixture_end(&fixture);
}

/* So it is when an operator has turned it elsewhere. */
Test(sentinel_members, a_replica_that_was_ours_is_taken_back) {
    struct fixture fixture;
    start(&fixture, "");
    fixture_say(&fixture, 7000, LEADS("a", LISTS("7001")));
    fixture_say(&fixture, 7001, FOLLOWS("b", "7000", UP));
    fixture_run(&fixture, 12000);
    fixture_say(&fixture, 7000, LEADS("a", ""));
    fixture_say(&fixture, 7001, FOLLOWS("b", "9000", UP));
    fixture_run(&fixture, 40000);
    cr_expect(has(fixture_sent(&fixture), "7001 SLAVEOF 127.0.0.1 7000\n"));
    fixture_end(&fixture);
}

/* A container that was started anew, without a word of replication in its configuration. */
Test(sentinel_members, a_new_process_at_an_old_address_is_turned_to_the_primary) {
    struct fixture fixture;
    start(&fixture, "sentinel known-replica m 127.0.0.1 7001\n");
    fixture_say(&fixture, 7000, LEADS("a", ""));
    fixture_say(&fixture, 7001, LEADS("new", ""));
    fixture_run(&fixture, 30000);
    cr_expect(has(fixture_sent(&fixture), "7001 SLAVEOF 127.0.0.1 7000\n"));
    fixture_end(&fixture);
}

Test(sentinel_members, a_replica_that_was_named_by_mistake_gives_way) {
    struct fixture fixture;
    start(&fixture, "");
    fixture_say(&fixture, 7000, FOLLOWS("b", "7001", UP));
    fixture_say(&fixture, 7001, LEADS("a", LISTS("7000") ALSO("7002")));
    fixture_say(&fixture, 7002, FOLLOWS("c", "7001", UP));
    fixture_run(&fixture, 15000);
    cr_expect(has(fixture_events(&fixture), "+switch-master m 127.0.0.1 7000 127.0.0.1 7001\n"));
    fixture_run(&fixture, 15000);
    cr_expect(has(fixture_command(&fixture, "REPLICAS m"), "127.0.0.1:7002"));
    fixture_end(&fixture);
}

/* Two sentinels were started with different nodes. */
Test(sentinel_members, a_peer_knows_the_real_primary) {
    struct fixture fixture;
    start(&fixture, "");
    fixture_say(&fixture, 7000, FOLLOWS("b", "7001", UP));
    fixture_say(&fixture, 7001, LEADS("a", LISTS("7000")));
    fixture_run(&fixture, 200);
    const char *hello =
        "127.0.0.1,26380,00000000000000000000000000000000000000aa,0,m,127.0.0.1,%s,0";
    char text[128];
    for (int i = 0; i < 2; i++) { // The first is as wrong as we are.
        snprintf(text, sizeof(text), hello, i == 0 ? "7005" : "7001");
        fixture_step(&fixture, &(struct sentinel_input){.type = SENTINEL_INPUT_HELLO,
                                                        .payload = bytes_of_text(text)});
        const char *wanted = "+switch-master m 127.0.0.1 7000 127.0.0.1 7001\n";
        cr_expect_eq(has(fixture_events(&fixture), wanted), i == 1);
    }
    fixture_end(&fixture);
}

/* Operators reset sentinels when something is wrong, which is the worst moment. */
Test(sentinel_members, a_reset_without_a_primary_keeps_who_is_there) {
    struct fixture fixture;
    start(&fixture, "sentinel known-replica m 127.0.0.1 7002\n");
    fixture_say(&fixture, 7000, LEADS("a", LISTS("7001")));
    fixture_say(&fixture, 7001, FOLLOWS("b", "7000", UP));
    fixture_run(&fixture, 5000);
    fixture_say(&fixture, 7000, NULL);
    fixture_run(&fixture, 1500);
    cr_expect_str_eq(fixture_command(&fixture, "RESET m"), ":1\r\n");
    const char *replicas = fixture_command(&fixture, "REPLICAS m");
    cr_expect(has(replicas, "127.0.0.1:7001") && !has(replicas, "127.0.0.1:7002"), "%s", replicas);
    fixture_run(&fixture, 10000);
    cr_expect(has(fixture_sent(&fixture), "7001 SLAVEOF NO ONE\n"));
    fixture_end(&fixture);
}

/* Everything was down, the sentinels, too: nobody knows since when there is no primary. */
Test(sentinel_members, the_replica_that_saw_the_primary_last_takes_over) {
    struct fixture fixture;
    start(&fixture, "sentinel known-replica m 127.0.0.1 7001\n"
                    "sentinel known-replica m 127.0.0.1 7002\n");
    fixture_say(&fixture, 7001, FOLLOWS("b", "7000", CUT("9000")));
    fixture_say(&fixture, 7002, FOLLOWS("c", "7000", CUT("600")));
    fixture_run(&fixture, 1500);
    const char *candidates = fixture_command(&fixture, "CANDIDATES m");
    cr_expect(has(candidates, "7001\r\n$18\r\nlink-down-too-long"), "%s", candidates);
    fixture_run(&fixture, 10000);
    cr_expect(has(fixture_sent(&fixture), "7002 SLAVEOF NO ONE\n"));
    fixture_end(&fixture);
}

/* Both nodes were killed before there was any key. */
Test(sentinel_members, an_empty_replica_replaces_an_empty_primary) {
    static const struct {
        const char *keys;
        bool takes_over;
    } cases[] = {{"", true}, {"db0:keys=7,expires=0\r\n", false}};
    for (size_t i = 0; i < 2; i++) {
        struct fixture fixture;
        char primary[256];
        snprintf(primary, sizeof(primary), LEADS("a", LISTS("7001") "%s"), cases[i].keys);
        start(&fixture, "");
        fixture_say(&fixture, 7000, primary);
        fixture_say(&fixture, 7001, FOLLOWS("b", "7000", UP));
        fixture_run(&fixture, 3000);
        fixture_say(&fixture, 7000, NULL);
        fixture_say(&fixture, 7001,
                    FOLLOWS("new", "7000", "master_link_status:down\r\nslave_repl_offset:0\r\n"));
        fixture_run(&fixture, 10000);
        bool is_promoted = has(fixture_sent(&fixture), "7001 SLAVEOF NO ONE\n");
        cr_expect_eq(is_promoted, cases[i].takes_over, "%zu", i);
        if (!is_promoted) { // Who has nothing better says so.
            cr_expect(has(fixture_command(&fixture, "FAILOVER m"), "-NOGOODSLAVE"));
            cr_expect_str_eq(fixture_command(&fixture, "FAILOVER m FORCE"), "+OK\r\n");
            fixture_run(&fixture, 2000);
            cr_expect(has(fixture_sent(&fixture), "7001 SLAVEOF NO ONE\n"));
        }
        fixture_end(&fixture);
    }
}

Test(sentinel_members, the_topology_warns) {
    static const struct {
        const char *info;
        const char *warning;
    } cases[] = {
        {LEADS("a", ""), "min-replicas-to-write is not set"},
        {LEADS("a", "min_slaves_good_slaves:1\r\ncluster_enabled:1\r\n"), "a node of a cluster"},
        {LEADS("a", "min_slaves_good_slaves:1\r\ncluster_enabled:0\r\n"),
         "$8\r\nwarnings\r\n*0\r\n"},
    };
    for (size_t i = 0; i < 3; i++) {
        struct fixture fixture;
        start(&fixture, "");
        fixture_say(&fixture, 7000, cases[i].info);
        fixture_run(&fixture, 1000);
        const char *topology = fixture_command(&fixture, "TOPOLOGY m");
        cr_expect(has(topology, cases[i].warning), "%s", topology);
        fixture_end(&fixture);
    }
}

Test(sentinel_members, a_primary_that_can_not_hand_over_stays_one) {
    struct fixture fixture;
    start(&fixture, "");
    fixture_say(&fixture, 7000, LEADS("a", LISTS("7001") "master_failover_state:no-failover\r\n"));
    fixture_say(&fixture, 7001, FOLLOWS("b", "7000", UP));
    fixture_run(&fixture, 2000);
    cr_expect_str_eq(fixture_command(&fixture, "FAILOVER m COORDINATED TIMEOUT 2000"), "+OK\r\n");
    fixture_run(&fixture, 1500);
    const char *sent = fixture_sent(&fixture);
    cr_expect(has(sent, "7000 FAILOVER TO 127.0.0.1 7001 TIMEOUT"), "%s", sent);
    cr_expect_not(has(sent, "ABORT"));
    fixture_run(&fixture, 1500);
    cr_expect(has(fixture_sent(&fixture), "7000 FAILOVER ABORT\n7000 CLIENT UNPAUSE\n"));
    fixture_end(&fixture);
}

/* A client that the old primary has sent to the new one must not be disconnected there again. */
Test(sentinel_members, a_new_primary_is_named_after_it_has_disconnected_its_clients) {
    struct fixture fixture;
    start(&fixture, "");
    fixture_say(&fixture, 7000, LEADS("a", LISTS("7001") "master_failover_state:no-failover\r\n"));
    fixture_say(&fixture, 7001, FOLLOWS("b", "7000", UP));
    fixture_run(&fixture, 2000);
    cr_assert_str_eq(fixture_command(&fixture, "FAILOVER m COORDINATED TIMEOUT 9000"), "+OK\r\n");
    fixture_say(&fixture, 7000, FOLLOWS("a", "7001", UP));
    fixture_say(&fixture, 7001, LEADS("b", LISTS("7000")));
    fixture.unanswered = "7001 CLIENT KILL";
    fixture_run(&fixture, 500);
    const char *sent = fixture_sent(&fixture);
    cr_expect(has(sent, "7001 CONFIG REWRITE\n7001 CLIENT KILL TYPE normal\n"
                        "7001 CLIENT KILL TYPE pubsub\n"));
    cr_expect_not(has(sent, "7000 CLIENT KILL") || has(sent, "UNPAUSE"), "%s", sent);
    cr_expect(has(fixture_command(&fixture, "GET-MASTER-ADDR-BY-NAME m"), "7000"));
    fixture_run(&fixture, 500);
    cr_expect_not(has(fixture_sent(&fixture), "KILL"), "once on a connection");

    // The reply is lost with the connection, so the next connection asks again.
    fixture.unanswered = NULL;
    fixture_say(&fixture, 7001, NULL);
    fixture_run(&fixture, 100);
    fixture_say(&fixture, 7001, LEADS("b", LISTS("7000")));
    fixture_run(&fixture, 1500);
    sent = strstr(fixture_sent(&fixture), "7001 CLIENT KILL TYPE pubsub\n");
    cr_assert_not_null(sent);
    cr_expect(has(sent, "7000 CLIENT KILL TYPE pubsub\n7000 CLIENT UNPAUSE\n"), "%s", sent);
    cr_expect(has(fixture_command(&fixture, "GET-MASTER-ADDR-BY-NAME m"), "7001"));
    fixture_end(&fixture);
}

/* Otherwise it would apply nothing of the new primary's stream until the failover timeout. */
Test(sentinel_members, an_old_primary_that_was_disconnected_is_unpaused_when_it_is_back) {
    struct fixture fixture;
    start(&fixture, "");
    fixture_say(&fixture, 7000, LEADS("a", LISTS("7001") "master_failover_state:no-failover\r\n"));
    fixture_say(&fixture, 7001, FOLLOWS("b", "7000", UP));
    fixture_run(&fixture, 2000);
    cr_assert_str_eq(fixture_command(&fixture, "FAILOVER m COORDINATED TIMEOUT 60000"), "+OK\r\n");
    fixture_say(&fixture, 7001, LEADS("b", LISTS("7000")));
    for (int round = 0; round < 2; round++) {
        fixture_say(&fixture, 7000, NULL);
        fixture_run(&fixture, 2000);
        cr_assert(has(fixture_command(&fixture, "GET-MASTER-ADDR-BY-NAME m"), "7001"));
        fixture_sent(&fixture);
        fixture_say(&fixture, 7000, FOLLOWS("a", "7001", UP));
        fixture_run(&fixture, 2000);
        const char *sent = fixture_sent(&fixture);
        bool is_released = has(sent, "7000 CLIENT KILL TYPE pubsub\n7000 CLIENT UNPAUSE\n");
        cr_expect_eq(is_released, round == 0, "until it has answered: %s", sent);
    }
    fixture_end(&fixture);
}

/* The votes came too late: the primary answers again. */
Test(sentinel_members, a_primary_that_is_back_in_time_stays) {
    struct fixture fixture;
    start(&fixture, "");
    fixture_say(&fixture, 7000, LEADS("a", LISTS("7001")));
    fixture_say(&fixture, 7001, FOLLOWS("b", "7000", UP));
    fixture_run(&fixture, 3000);
    fixture_say(&fixture, 7000, NULL);
    fixture.saves_wait = true; // The candidate's vote for itself is not on the disk yet.
    fixture_run(&fixture, 3000);
    cr_assert(has(fixture_events(&fixture), "+try-failover"));
    fixture_say(&fixture, 7000, LEADS("a", LISTS("7001")));
    fixture_run(&fixture, 1500);
    fixture.saves_wait = false;
    fixture_saved(&fixture, true);
    fixture_run(&fixture, 3000);
    cr_expect(has(fixture_events(&fixture), "-failover-abort-not-needed"));
    cr_expect_not(has(fixture_sent(&fixture), "SLAVEOF"));
    fixture_end(&fixture);
}

/* 18.3o: one replica can't follow the new primary. */
Test(sentinel_members, a_failover_ends_without_those_who_are_too_slow) {
    struct fixture fixture;
    start(&fixture, "");
    fixture_say(&fixture, 7000, LEADS("a", LISTS("7001") ALSO("7002")));
    fixture_say(&fixture, 7001, FOLLOWS("b", "7000", UP));
    fixture_say(&fixture, 7002, FOLLOWS("c", "7000", UP "slave_priority:0\r\n"));
    fixture_run(&fixture, 12000);
    cr_expect_str_eq(fixture_command(&fixture, "FAILOVER m"), "+OK\r\n");
    fixture_run(&fixture, 1500);
    fixture_say(&fixture, 7001, LEADS("b", ""));
    fixture_run(&fixture, 1000);
    const char *state = fixture_command(&fixture, "FAILOVER-STATUS m");
    cr_expect(has(state, "reconf_slaves"), "%s", state);
    fixture_run(&fixture, 4000);
    const char *events = fixture_events(&fixture);
    cr_expect(has(events, "+failover-end-for-timeout"));
    cr_expect(has(events, "+switch-master m 127.0.0.1 7000 127.0.0.1 7001\n"));
    fixture_end(&fixture);
}

/* A primary with too many clients closes each connection at once. */
Test(sentinel_members, a_primary_is_not_dialled_in_a_loop) {
    struct fixture fixture;
    start(&fixture, "sentinel fast-failover m yes\n");
    fixture_say(&fixture, 7000, LEADS("a", ""));
    fixture_run(&fixture, 1000);
    uint64_t first = 0;
    uint64_t last = 0;
    for (size_t i = 0; i < FIXTURE_LINKS; i++) {
        if (fixture.links[i].number > first) first = fixture.links[i].number;
    }
    for (int round = 0; round < 200; round++) { // All in one moment.
        for (size_t i = 0; i < FIXTURE_LINKS; i++) {
            last = fixture.links[i].number > last ? fixture.links[i].number : last;
            fixture_step(&fixture, &(struct sentinel_input){.type = SENTINEL_INPUT_LINK_DOWN,
                                                            .link = fixture.links[i].number});
        }
    }
    cr_expect_leq(last - first, 2, "%llu", (unsigned long long)(last - first));
    fixture_end(&fixture);
}
