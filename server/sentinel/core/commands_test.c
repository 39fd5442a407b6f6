/* What clients read: specification 10. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/sentinel/core/fixture_internal.h"

#define PRIMARY                                                                                    \
    "run_id:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\r\nrole:master\r\n"                           \
    "slave0:ip=127.0.0.1,port=7001\r\nmaster_repl_offset:99\r\nmaster_failover_state:no-"          \
    "failover\r\n"
#define REPLICA                                                                                    \
    "run_id:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb\r\nrole:slave\r\nmaster_host:127.0.0.1\r\n"   \
    "master_port:7000\r\nmaster_link_status:up\r\nslave_repl_offset:99\r\n"

static void start(struct fixture *fixture) {
    cr_assert(fixture_start(fixture, "sentinel myid " FIXTURE_ID "\n"
                                     "sentinel monitor mymaster 127.0.0.1 7000 1\n"));
    fixture_say(fixture, 7000, PRIMARY);
    fixture_say(fixture, 7001, REPLICA);
    fixture_run(fixture, 1000);
}

Test(sentinel_commands, errors_have_their_texts) {
    static const struct {
        const char *command;
        const char *answer;
    } cases[] = {
        {"MASTER nosuch", "-ERR No such master with that name\r\n"},
        {"get-master-addr-by-name nosuch", "*-1\r\n"},
        {"nosuch", "-ERR unknown subcommand 'nosuch'. Try SENTINEL HELP.\r\n"},
        {"SET mymaster", "-ERR wrong number of arguments for 'sentinel|set' command\r\n"},
        {"SET mymaster quorum x", "-ERR Invalid argument 'x' for SENTINEL SET 'quorum'\r\n"},
        {"SET mymaster x 1", "-ERR Unknown option or number of arguments for SENTINEL SET 'x'\r\n"},
        {"SET mymaster notification-script /bin/true",
         "-ERR Reconfiguration of scripts path is denied for security reasons. Check the "
         "deny-scripts-reconfig configuration directive in your Sentinel configuration\r\n"},
        {"MONITOR a 127.0.0.1 x 1", "-ERR Invalid port\r\n"},
        {"MONITOR a 127.0.0.1 1 x", "-ERR Invalid quorum\r\n"},
        {"MONITOR a 127.0.0.1 1 0", "-ERR Quorum must be 1 or greater.\r\n"},
        {"MONITOR a host 1 1", "-ERR Invalid IP address or hostname specified\r\n"},
        {"MONITOR mymaster 127.0.0.1 1 1", "-ERR Duplicate master name.\r\n"},
        {"MONITOR a 127.0.0.1 99999 1", "-ERR Invalid port number.\r\n"},
        {"MONITOR \"a b\" 127.0.0.1 1 1",
         "-ERR Invalid master name, only letters, digits and .-_ are allowed\r\n"},
        {"CONFIG GET", "-ERR wrong number of arguments for 'sentinel|config' command\r\n"},
        {"CONFIG SET nosuch 1", "-ERR Invalid argument 'nosuch' to SENTINEL CONFIG SET\r\n"},
        {"CONFIG SET loglevel", "-ERR Missing argument 'loglevel' value\r\n"},
        {"CONFIG SET loglevel x", "-ERR Invalid value 'x' to SENTINEL CONFIG SET 'loglevel'\r\n"},
        {"CONFIG SET announce-port 1 announce-port 2",
         "-ERR Duplicate argument 'announce-port' to SENTINEL CONFIG SET\r\n"},
        {"DEBUG x 1", "-ERR Unknown option or number of arguments for SENTINEL DEBUG 'x'\r\n"},
        {"DEBUG info-period 0", "-ERR Invalid argument '0' for SENTINEL DEBUG 'info-period'\r\n"},
        {"SIMULATE-FAILURE x", "-ERR Unknown failure simulation specified\r\n"},
    };
    struct fixture fixture;
    start(&fixture);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        cr_expect_str_eq(fixture_command(&fixture, cases[i].command), cases[i].answer);
    fixture_end(&fixture);
}

Test(sentinel_commands, a_refused_set_changes_nothing) {
    struct fixture fixture;
    start(&fixture);
    (void)fixture_command(&fixture, "SET mymaster quorum 3 failover-timeout 0");
    cr_expect_not_null(strstr(fixture_file(&fixture), "monitor mymaster 127.0.0.1 7000 1\n"));
    cr_expect_str_eq(fixture_command(&fixture, "SET mymaster quorum 3 auth-pass secret"),
                     "+OK\r\n");
    cr_expect_not_null(strstr(fixture_file(&fixture), "monitor mymaster 127.0.0.1 7000 3\n"));
    const char *events = fixture_events(&fixture);
    cr_expect_not_null(strstr(events, "+set master mymaster 127.0.0.1 7000 auth-pass ******\n"));
    fixture_end(&fixture);
}

/* Clients read the address by position. */
Test(sentinel_commands, a_primary_is_told_in_the_known_order) {
    static const char *const names[] = {
        "name",
        "ip",
        "port",
        "runid",
        "flags",
        "link-pending-commands",
        "link-refcount",
        "last-ping-sent",
        "last-ok-ping-reply",
        "last-ping-reply",
        "down-after-milliseconds",
        "info-refresh",
        "role-reported",
        "role-reported-time",
        "config-epoch",
        "num-slaves",
        "num-other-sentinels",
        "quorum",
        "failover-timeout",
        "parallel-syncs",
    };
    struct fixture fixture;
    start(&fixture);
    const char *answer = fixture_command(&fixture, "PRIMARY mymaster");
    cr_expect_eq(strncmp(answer, "*40\r\n$4\r\nname\r\n$8\r\nmymaster\r\n$2\r\nip\r\n", 36), 0);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        char field[64];
        snprintf(field, sizeof(field), "$%zu\r\n%s\r\n", strlen(names[i]), names[i]);
        answer = strstr(answer, field);
        cr_assert_not_null(answer, "%s", names[i]);
    }
    fixture_end(&fixture);
}

Test(sentinel_commands, a_failover_tells_its_steps) {
    static const char *const steps[] = {
        "+new-epoch 1\n",
        "+try-failover master mymaster 127.0.0.1 7000\n",
        "+vote-for-leader " FIXTURE_ID " 1\n",
        "+elected-leader master mymaster 127.0.0.1 7000\n",
        "+failover-state-select-slave master mymaster 127.0.0.1 7000\n",
        "+selected-slave slave 127.0.0.1:7001 127.0.0.1 7001 @ mymaster 127.0.0.1 7000\n",
        "+failover-state-send-slaveof-noone slave 127.0.0.1:7001 ",
        "+failover-state-wait-promotion slave 127.0.0.1:7001 ",
        ("-role-change slave 127.0.0.1:7001 127.0.0.1 7001 @ mymaster 127.0.0.1 7000 new reported "
         "role is master\n"),
        "+promoted-slave slave 127.0.0.1:7001 ",
        "+failover-state-reconf-slaves master mymaster 127.0.0.1 7000\n",
        "+failover-end master mymaster 127.0.0.1 7000\n",
        "+switch-master mymaster 127.0.0.1 7000 127.0.0.1 7001\n",
        "+slave slave 127.0.0.1:7000 127.0.0.1 7000 @ mymaster 127.0.0.1 7001\n",
    };
    struct fixture fixture;
    start(&fixture);
    cr_expect_str_eq(fixture_command(&fixture, "FAILOVER mymaster"), "+OK\r\n");
    cr_expect_str_eq(fixture_command(&fixture, "FAILOVER mymaster"),
                     "-INPROG Failover already in progress\r\n");
    fixture_run(&fixture, 500);
    cr_expect_not_null(strstr(fixture_sent(&fixture),
                              "7001 MULTI\n7001 SLAVEOF NO ONE\n7001 CONFIG REWRITE\n"
                              "7001 CLIENT KILL TYPE normal\n7001 CLIENT KILL TYPE "
                              "pubsub\n7001 EXEC\n"));
    fixture_say(&fixture, 7001, "role:master\r\nmaster_repl_offset:99\r\n");
    fixture_run(&fixture, 500);
    const char *events = fixture_events(&fixture);
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        const char *found = strstr(events, steps[i]);
        cr_assert_not_null(found, "%s is missing in\n%s", steps[i], events);
        events = found;
    }
    cr_expect_str_eq(fixture_command(&fixture, "GET-PRIMARY-ADDR-BY-NAME mymaster"),
                     "*2\r\n$9\r\n127.0.0.1\r\n$4\r\n7001\r\n");
    cr_expect_not_null(strstr(fixture_command(&fixture, "FAILOVER-STATUS mymaster"),
                              "127.0.0.1:7000 -> 127.0.0.1:7001"));
    fixture_end(&fixture);
}

Test(sentinel_commands, info_has_its_lines) {
    struct fixture fixture;
    struct buffer info = {0};
    start(&fixture);
    sentinel_write_info(fixture.sentinel, fixture.now, &info);
    cr_expect(bytes_equal_text(
        buffer_view(&info),
        "sentinel_masters:1\r\nsentinel_tilt:0\r\nsentinel_tilt_since_seconds:-1\r\n"
        "sentinel_total_tilt:0\r\n"
        "sentinel_running_scripts:0\r\nsentinel_scripts_queue_length:0\r\n"
        "sentinel_simulate_failure_flags:0\r\n"
        "master0:name=mymaster,status=ok,address=127.0.0.1:7000,slaves=1,sentinels=1\r\n"));
    buffer_deinit(&info);
    fixture_end(&fixture);
}

/* A peer that watches both is asked over one connection, which lasts as long as one of them. */
Test(sentinel_links, shards_share_the_link_to_a_peer) {
#define PEER "00000000000000000000000000000000000000aa"
    struct fixture fixture;
    start(&fixture);
    fixture_say(&fixture, 26380, "");
    (void)fixture_command(&fixture, "MONITOR other 127.0.0.1 7000 1");
    static const char *const hellos[] = {"127.0.0.1,26380," PEER ",0,mymaster,127.0.0.1,7000,0",
                                         "127.0.0.1,26380," PEER ",0,other,127.0.0.1,7000,0"};
    for (size_t i = 0; i < 2; i++)
        fixture_step(&fixture, &(struct sentinel_input){.type = SENTINEL_INPUT_HELLO,
                                                        .payload = bytes_of_text(hellos[i])});
    fixture_run(&fixture, 2000);
    const char *shared = "$13\r\nlink-refcount\r\n$1\r\n2\r\n";
    const char *peers = fixture_command(&fixture, "SENTINELS other");
    cr_expect_not_null(strstr(peers, shared), "%s", peers);
    cr_expect_str_eq(fixture_command(&fixture, "REMOVE mymaster"), "+OK\r\n");
    fixture_run(&fixture, 2000);
    cr_expect_null(strstr(fixture_command(&fixture, "SENTINELS other"), shared));
    cr_expect_str_eq(
        fixture_command(&fixture, "CKQUORUM other"),
        "+OK 2 usable Sentinels. Quorum and failover authorization can be reached\r\n");
    fixture_end(&fixture);
}

/* Its own messages come back to it; others with its id come from a copied file. */
Test(sentinel_links, a_copied_id_is_noticed) {
    static const char *const hellos[] = {
        "127.0.0.1,26379," FIXTURE_ID ",0,mymaster,127.0.0.1,7000,0",
        "10.0.0.7,26379," FIXTURE_ID ",0,mymaster,127.0.0.1,7000,0"};
    struct fixture fixture;
    start(&fixture);
    for (size_t i = 0; i < 4; i++) {
        fixture_step(&fixture, &(struct sentinel_input){.type = SENTINEL_INPUT_HELLO,
                                                        .payload = bytes_of_text(hellos[i / 2])});
        const char *found =
            strstr(fixture_events(&fixture), "+sentinel-duplicate-id 10.0.0.7 26379 ");
        cr_expect_eq(found != NULL, i == 2, "%zu", i);
    }
    fixture_end(&fixture);
}

/* 7001 was a replica of mymaster. Now another shard's primary has the address, then its replica. */
Test(sentinel_roles, nodes_of_other_shards_are_left_alone) {
    static const struct {
        const char *at_7001;
        const char *at_7002;
    } cases[] = {
        {"run_id:c\r\nrole:master\r\nslave0:ip=127.0.0.1,port=7002\r\n",
         "run_id:d\r\nrole:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:7001\r\n"},
        {"run_id:d\r\nrole:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:7002\r\n",
         "run_id:c\r\nrole:master\r\nslave0:ip=127.0.0.1,port=7001\r\n"},
    };
    for (size_t i = 0; i < 2; i++) {
        struct fixture fixture;
        char lines[256];
        snprintf(lines, sizeof(lines),
                 "sentinel monitor mymaster 127.0.0.1 7000 1\n"
                 "sentinel known-replica mymaster 127.0.0.1 7001\n"
                 "sentinel failover-timeout mymaster 1000\n"
                 "sentinel monitor other 127.0.0.1 %d 1\n",
                 i == 0 ? 7001 : 7002);
        cr_assert(fixture_start(&fixture, lines));
        fixture_say(&fixture, 7000, "run_id:a\r\nrole:master\r\n");
        fixture_say(&fixture, 7001, cases[i].at_7001);
        fixture_say(&fixture, 7002, cases[i].at_7002);
        fixture_run(&fixture, 30000);
        cr_expect_null(strstr(fixture_sent(&fixture), "SLAVEOF"), "%zu", i);
        cr_expect_not_null(strstr(fixture_events(&fixture), "#it belongs to other\n"));
        cr_expect_str_eq(fixture_command(&fixture, "REPLICAS mymaster"), "*0\r\n");
        fixture_end(&fixture);
    }
}

static size_t count_of(const char *text, const char *what) {
    size_t count = 0;
    for (; (text = strstr(text, what)) != NULL; text++)
        count++;
    return count;
}

/* Sentinels that others make up, events, scripts that wait. */
Test(sentinel_bounds, what_others_bring_about_is_bounded) {
    struct fixture fixture;
    cr_assert(fixture_start(&fixture, "sentinel myid " FIXTURE_ID "\n"
                                      "sentinel monitor m 127.0.0.1 0 1\n"
                                      "sentinel notification-script m /bin/notify\n"));
    for (unsigned i = 0; i < 1100; i++) {
        char hello[128];
        int len =
            snprintf(hello, sizeof(hello), "10.0.0.1,%u,%040x,0,m,127.0.0.1,1,0", 1000 + i, i + 9);
        fixture_step(&fixture, &(struct sentinel_input){.type = SENTINEL_INPUT_HELLO,
                                                        .payload = bytes_of(hello, (size_t)len)});
    }
    for (unsigned i = 0; i < 300; i++)
        (void)fixture_command(&fixture, "SET m quorum 2");
    cr_expect_eq(count_of(fixture_command(&fixture, "SENTINELS m"), "last-hello-message"), 1000);
    cr_expect_eq(count_of(fixture_command(&fixture, "PENDING-SCRIPTS"), "scheduled"), 256);
    cr_expect_eq(strncmp(fixture_command(&fixture, "EVENTS"), "*1024\r\n", 7), 0);
    fixture_end(&fixture);
}

Test(sentinel_scripts, a_script_that_asks_for_it_is_run_again) {
    struct fixture fixture;
    start(&fixture);
    (void)fixture_command(&fixture, "CONFIG GET *");
    fixture_end(&fixture);
    cr_assert(fixture_start(&fixture, "sentinel myid " FIXTURE_ID "\n"
                                      "sentinel monitor m 127.0.0.1 7000 1\n"
                                      "sentinel notification-script m /bin/notify\n"));
    fixture_run(&fixture, 100);
    const char *line = "script /bin/notify +monitor master m 127.0.0.1 7000 quorum 1\n";
    cr_assert_not_null(strstr(fixture_events(&fixture), line));
    struct sentinel_input ended = {.type = SENTINEL_INPUT_SCRIPT_ENDED, .exit_status = 1};
    ended.script = fixture.script;
    fixture_step(&fixture, &ended);
    fixture_run(&fixture, 20000);
    cr_expect_null(strstr(fixture_events(&fixture), line), "not before 30 s");
    fixture_run(&fixture, 11000);
    cr_expect_not_null(strstr(fixture_events(&fixture), line));
    fixture_end(&fixture);
}

/* 18.5b: intervals are measured by a clock that nobody sets. */
Test(sentinel_tilt, the_wall_clock_may_jump) {
    struct fixture fixture;
    start(&fixture);
    for (int i = 0; i < 2; i++) {
        fixture.now.wall_ms += i == 0 ? 3600000 : (uint64_t)-7200000;
        fixture_run(&fixture, 2000);
    }
    const char *events = fixture_events(&fixture);
    cr_expect_null(strstr(events, "+tilt"));
    cr_expect_null(strstr(events, "+sdown"));
    fixture_end(&fixture);
}

/* Three seconds without a tick: what it believes about others may be wrong. */
Test(sentinel_tilt, a_sentinel_that_stood_still_only_watches) {
    struct fixture fixture;
    start(&fixture);
    (void)fixture_command(&fixture, "SET mymaster down-after-milliseconds 1000");
    fixture.now.mono_ms += 3000;
    fixture_say(&fixture, 7000, NULL);
    fixture_run(&fixture, 20000);
    const char *events = fixture_events(&fixture);
    cr_expect_not_null(strstr(events, "+tilt #tilt mode entered\n"));
    cr_expect_null(strstr(events, "+sdown"));
    fixture_run(&fixture, 15000);
    events = fixture_events(&fixture);
    cr_expect_not_null(strstr(events, "-tilt #tilt mode exited\n+sdown"), "%s", events);
    fixture_end(&fixture);
}
