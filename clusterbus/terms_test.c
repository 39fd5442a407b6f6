/* Whose data is later, and what follows from it (terms.c). */
#include <criterion/criterion.h>

#include "clusterbus/fixture_internal.h"

#define A40 "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define B40 "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define C40 "cccccccccccccccccccccccccccccccccccccccc"
#define D40 "dddddddddddddddddddddddddddddddddddddddd"

/* Myself is a, with the replica d. It had term 300 from offset 50 on, and took over at offset 200. */
static const char *const successor =
    FIXTURE_LINE(A40, "7000", "myself,master - 0 0 4 connected 0-5460")
        FIXTURE_LINE(B40, "7001", "master - 0 0 2 connected 5461-10922")
            FIXTURE_LINE(C40, "7002", "master - 0 0 3 connected 10923-16383")
                FIXTURE_LINE(D40, "7003",
                             "slave " A40
                             " 0 0 4 connected") "vars currentEpoch 4 lastVoteEpoch 0 termOffset "
                                                 "50 term 300 termOffset 200 term 1024\n";

static const struct bytes none = {NULL, 0};

static void restart_from_dump(struct fixture *f, uint64_t offset, uint32_t acks_wanted) {
    fixture_start_fresh(f, successor);
    f->facts.repl_offset = offset;
    f->facts.acks_wanted = acks_wanted;
    fixture_load(f, BUS_LOADED_SNAPSHOT);
}

/* Lets time pass, while d answers that it has such data, and has not synchronised with me. */
static void live_with_replica_at(struct fixture *f, uint32_t term, uint64_t offset) {
    struct wire_header header;
    for (uint64_t ms = 0; ms < FIXTURE_NT; ms += BUS_TICK_MS) {
        fixture_header(f, 'd', WIRE_PONG, &header);
        header.message_flags[1] = WIRE_TELLS_TERM;
        header.term = term;
        header.term_offset = offset;
        fixture_say(f, BUS_LINK_NONE, &header, none);
        fixture_live(f, BUS_TICK_MS, "d");
    }
}

/* The high half of the term ids of my shard. */
static uint64_t my_shard(void) {
    struct fixture f;
    restart_from_dump(&f, 250, 1);
    uint64_t id = bus_log_position(f.bus).term_id;
    cr_assert_eq((uint32_t)id, 1024u);
    fixture_end(&f);
    return id - 1024;
}

static void restart_from_log(struct fixture *f, uint64_t term_id, uint64_t offset) {
    fixture_start_fresh(f, successor);
    f->facts.repl_offset = 0;
    f->facts.acks_wanted = 1;
    fixture_load_log(f, (struct bus_log_position){term_id, offset});
}

/* The header of my answer to a ping. */
static struct wire_header my_header(struct fixture *f) {
    struct wire_header ping;
    struct wire_message pong;
    fixture_header(f, 'c', WIRE_PING, &ping);
    fixture_say(f, BUS_LINK_NONE, &ping, none);
    cr_assert(fixture_sent(f, 'c', WIRE_PONG, &pong));
    return pong.header;
}

Test(terms, a_restarted_primary_waits_for_later_data_whatever_the_offsets) {
    static const struct {
        uint64_t loaded;
        uint32_t its_term;
        uint64_t its_offset;
        bool waits;
    } cases[] = {
        {100, 300, 150, true},  /* The dump is from before my election. */
        {100, 300, 100, false}, /* The same data. */
        {100, 1, 900, false},   /* An abandoned history. */
        {250, 300, 900, false}, /* My predecessor went on alone. */
        {250, 1024, 251, true}, /* The usual case. */
        {20, 300, 60, true},    /* The dump is older than all terms that I remember. */
        {250, 0, 251, true},    /* Without a term, offsets decide. */
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct fixture f;
        restart_from_dump(&f, cases[i].loaded, 0);
        live_with_replica_at(&f, cases[i].its_term, cases[i].its_offset);
        cr_assert_eq(bus_awaits_successor(f.bus), cases[i].waits, "case %zu", i);
        fixture_end(&f);
    }
}

Test(terms, a_primary_compares_its_log_by_the_position_at_its_end) {
    static const struct {
        uint64_t log_term;
        uint64_t its_offset;
        bool waits;
    } cases[] = {{1024, 251, true}, {1024, 250, false}, {1025, 900, false}, {0, 250, true}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct fixture f;
        restart_from_log(&f, my_shard() + cases[i].log_term, 250);
        cr_assert_eq(bus_log_position(f.bus).offset, cases[i].log_term != 0 ? 250u : 0u);
        live_with_replica_at(&f, 1024, cases[i].its_offset);
        cr_assert_eq(bus_awaits_successor(f.bus), cases[i].waits, "case %zu", i);
        fixture_end(&f);
    }
}

Test(terms, an_outdated_log_is_not_served_while_a_replica_is_silent) {
    const uint64_t other_shard = my_shard() ^ UINT64_C(1) << 32;
    const uint64_t term_ids[] = {my_shard() + 1024, my_shard() + 300, other_shard + 1024};
    for (size_t i = 0; i < sizeof(term_ids) / sizeof(term_ids[0]); i++) {
        struct fixture f;
        restart_from_log(&f, term_ids[i], 250);
        live_with_replica_at(&f, 1024, 251);
        fixture_live(&f, FIXTURE_NT * 20, "d");
        cr_assert_eq(bus_awaits_successor(f.bus), i > 0, "case %zu", i);
        fixture_end(&f);
    }
}

Test(terms, a_restarted_primary_begins_a_term_when_it_serves) {
    struct fixture f;
    restart_from_dump(&f, 100, 0);
    struct wire_header header = my_header(&f);
    cr_assert(header.message_flags[1] == WIRE_TELLS_TERM && header.term == 300);
    live_with_replica_at(&f, 300, 100);
    cr_assert(bus_is_ok(f.bus));
    header = my_header(&f);
    cr_assert(header.message_flags[1] & WIRE_LEADS_TERM);
    cr_assert(header.term == 1025 && header.term_offset == 100);
    fixture_end(&f);
}

Test(terms, with_confirmed_writes_a_dump_is_not_served_while_a_replica_is_silent) {
    struct fixture f;
    restart_from_dump(&f, 250, 1);
    live_with_replica_at(&f, 1024, 251);
    fixture_live(&f, FIXTURE_NT * 20, "d");
    cr_assert(bus_awaits_successor(f.bus));
    fixture_die(&f, 'd');
    fixture_tick(&f);
    cr_assert(bus_awaits_successor(f.bus), "a refused connection proves nothing");
    struct node_id id = fixture_id('d');
    fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FORGET,
                                             .node = bytes_of(id.text, NODE_ID_LENGTH)});
    fixture_tick(&f);
    cr_assert(!bus_awaits_successor(f.bus));
    fixture_end(&f);
}

Test(terms, the_winner_of_an_election_begins_a_term_of_its_epoch) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_hear_primary(&f);
    f.facts.repl_offset = 77;
    fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FAILOVER_TAKEOVER});
    struct wire_header header = my_header(&f);
    cr_assert(header.term == header.config_epoch * 256 && header.term_offset == 77);
    fixture_end(&f);
}

Test(terms, a_linked_replica_acknowledges_nothing_until_it_has_heard_the_term) {
    struct fixture f;
    struct wire_header ping;
    fixture_start(&f, fixture_replica);
    fixture_cut(&f, 'b');
    fixture_hear_primary(&f);
    f.facts.repl_offset = 77;
    cr_assert_eq(bus_acknowledged_stream(f.bus), UINT64_MAX, "nobody waits for replicas");
    f.facts.acks_wanted = 1;
    cr_assert_lt(my_header(&f).term, 513u);
    cr_assert_lt(bus_acknowledged_stream(f.bus), f.facts.stream_number);
    cr_assert_neq(bus_log_position(f.bus).offset, BUS_OFFSET_OF_SERVER);
    fixture_header(&f, 'b', WIRE_PING, &ping);
    ping.message_flags[1] = WIRE_TELLS_TERM | WIRE_LEADS_TERM;
    ping.term = 513;
    ping.term_offset = 70;
    fixture_say(&f, fixture_accept(&f), &ping, none);
    struct wire_header header = my_header(&f);
    cr_assert(header.term == 513 && header.term_offset == 77);
    cr_assert_eq(bus_acknowledged_stream(f.bus), f.facts.stream_number);
    cr_assert_eq((uint32_t)bus_log_position(f.bus).term_id, 513u);
    cr_assert_eq(bus_log_position(f.bus).offset, BUS_OFFSET_OF_SERVER);

    f.facts.data_are_incomplete = true;
    cr_assert_eq(my_header(&f).term_offset, 0u);
    f.facts.is_loading = true;
    cr_assert_eq(my_header(&f).term_offset, 77u, "the snapshot has what was deleted for it");
    f.facts.data_are_incomplete = f.facts.is_loading = false;

    /* The next process of the primary counts its offsets from zero. */
    fixture_cut(&f, 'b');
    f.facts.stream_number++;
    f.facts.repl_offset = 0;
    header = my_header(&f);
    cr_assert(header.term == 513 && header.term_offset == 77, "it has at least what it had");
    cr_assert_lt(bus_acknowledged_stream(f.bus), f.facts.stream_number);
    ping.term = 514;
    ping.term_offset = 0;
    fixture_say(&f, fixture_accept(&f), &ping, none);
    header = my_header(&f);
    cr_assert(header.term == 514 && header.term_offset > 0, "0 would mean that it has nothing");
    fixture_end(&f);
}
