/* Which replica is chosen, and why others are not. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/sentinel/core/fixture_internal.h"

#define PRIMARY                                                                                    \
    "run_id:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\r\nrole:master\r\n"                           \
    "slave0:ip=127.0.0.1,port=7001\r\nslave1:ip=127.0.0.1,port=7002\r\nmaster_repl_offset:99\r\n"
#define REPLICA(id, more)                                                                          \
    "run_id:" id "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb\r\nrole:slave\r\n"                       \
    "master_host:127.0.0.1\r\nmaster_port:7000\r\n" more
#define LINKED "master_link_status:up\r\n"
#define NO_DISK "aof_last_write_status:err\r\n"
#define CUT "master_link_status:down\r\n"

static void start(struct fixture *fixture, const char *first, const char *second) {
    cr_assert(fixture_start(fixture, "sentinel monitor m 127.0.0.1 7000 1\n"
                                     "sentinel down-after-milliseconds m 1000\n"));
    fixture_say(fixture, 7000, PRIMARY);
    fixture_say(fixture, 7001, first);
    fixture_say(fixture, 7002, second);
    fixture_run(fixture, 3000);
    (void)fixture_events(fixture);
}

Test(sentinel_selection, priority_then_offset_then_run_id) {
    static const struct {
        const char *first;
        const char *second;
        const char *chosen;
    } cases[] = {
        {REPLICA("0", LINKED "slave_repl_offset:90\r\nslave_priority:100\r\n"),
         REPLICA("1", LINKED "slave_repl_offset:50\r\nslave_priority:10\r\n"), "127.0.0.1:7002"},
        {REPLICA("0", LINKED "slave_repl_offset:90\r\n"),
         REPLICA("1", LINKED "slave_repl_offset:91\r\n"), "127.0.0.1:7002"},
        {REPLICA("1", LINKED "slave_repl_offset:90\r\n"),
         REPLICA("0", LINKED "slave_repl_offset:90\r\n"), "127.0.0.1:7002"},
        {REPLICA("0", LINKED "slave_repl_offset:90\r\nslave_priority:0\r\n"),
         REPLICA("1", LINKED "slave_repl_offset:5\r\nslave_priority:900\r\n"), "127.0.0.1:7002"},
        // A failed disk outweighs the priority, but not more data.
        {REPLICA("0", LINKED NO_DISK "slave_repl_offset:90\r\nslave_priority:10\r\n"),
         REPLICA("1", LINKED "slave_repl_offset:90\r\n"), "127.0.0.1:7002"},
        {REPLICA("0", LINKED "slave_repl_offset:90\r\n"),
         REPLICA("1", LINKED NO_DISK "slave_repl_offset:91\r\n"), "127.0.0.1:7002"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct fixture fixture;
        char selected[64];
        snprintf(selected, sizeof(selected), "+selected-slave slave %s ", cases[i].chosen);
        start(&fixture, cases[i].first, cases[i].second);
        cr_expect_str_eq(fixture_command(&fixture, "FAILOVER m"), "+OK\r\n");
        cr_expect_not_null(strstr(fixture_events(&fixture), selected), "case %zu", i);
        fixture_end(&fixture);
    }
}

Test(sentinel_selection, each_replica_tells_why_it_is_not_fit) {
    static const struct {
        const char *info;
        const char *problem;
    } cases[] = {
        {REPLICA("0", LINKED "slave_repl_offset:90\r\nslave_priority:0\r\n"), "priority-0"},
        {REPLICA("0", LINKED "slave_repl_offset:90\r\nloading:1\r\n"), "loading"},
        {REPLICA("0", CUT "slave_repl_offset:1\r\nmaster_link_down_since_seconds:-1\r\n"),
         "never-synchronised"},
        {REPLICA("0", CUT "slave_repl_offset:90\r\nmaster_link_down_since_seconds:60\r\n"),
         "link-down-too-long"},
        {REPLICA("0", CUT "slave_repl_offset:1\r\ndb0:keys=5,expires=0\r\n"), "ok"},
        {NULL, "s_down"},
        {REPLICA("0", LINKED "slave_repl_offset:90\r\n"), "ok"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct fixture fixture;
        start(&fixture, cases[i].info, REPLICA("1", LINKED "slave_repl_offset:5\r\n"));
        const char *answer = fixture_command(&fixture, "CANDIDATES m");
        cr_expect_not_null(strstr(answer, cases[i].problem), "%s: %s", cases[i].problem, answer);
        fixture_end(&fixture);
    }
}

Test(sentinel_selection, nobody_is_chosen_when_nobody_is_fit) {
    struct fixture fixture;
    start(&fixture, REPLICA("0", LINKED "slave_repl_offset:90\r\nslave_priority:0\r\n"),
          REPLICA("1", CUT "slave_repl_offset:1\r\n"));
    cr_expect_str_eq(fixture_command(&fixture, "FAILOVER m"),
                     "-NOGOODSLAVE No suitable replica to promote (127.0.0.1:7001 priority-0; "
                     "127.0.0.1:7002 never-synchronised)\r\n");
    fixture_say(&fixture, 7000, NULL);
    fixture_run(&fixture, 20000);
    const char *events = fixture_events(&fixture);
    cr_expect_null(strstr(events, "+selected-slave"));
    fixture_end(&fixture);
}
