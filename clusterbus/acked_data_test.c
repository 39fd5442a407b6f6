/* Leases, and who may not take over (acked_data.c). */
#include <criterion/criterion.h>

#include "clusterbus/fixture_internal.h"

#define A40 "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define B40 "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define C40 "cccccccccccccccccccccccccccccccccccccccc"
#define D40 "dddddddddddddddddddddddddddddddddddddddd"
#define E40 "eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee"
#define F40 "ffffffffffffffffffffffffffffffffffffffff"

/* Myself is a, a replica of b as e is; c and d are primaries. */
static const char *const two_replicas =
    FIXTURE_LINE(A40, "7000", "myself,slave " B40 " 0 0 1 connected")
        FIXTURE_LINE(B40, "7001", "master - 0 0 1 connected 0-5460")
            FIXTURE_LINE(C40, "7002", "master - 0 0 2 connected 5461-10922")
                FIXTURE_LINE(D40, "7003", "master - 0 0 3 connected 10923-16383")
                    FIXTURE_LINE(E40, "7004",
                                 "slave " B40
                                 " 0 0 1 connected") "vars currentEpoch 3 lastVoteEpoch 0\n";

/* Myself is a, with the replica d; b and c are primaries with the replicas e and f. */
static const char *const three_pairs =
    FIXTURE_LINE(A40, "7000", "myself,master - 0 0 1 connected 0-5460")
        FIXTURE_LINE(B40, "7001", "master - 0 0 2 connected 5461-10922")
            FIXTURE_LINE(C40, "7002", "master - 0 0 3 connected 10923-16383")
                FIXTURE_LINE(D40, "7003", "slave " A40 " 0 0 1 connected")
                    FIXTURE_LINE(E40, "7004", "slave " B40 " 0 0 2 connected")
                        FIXTURE_LINE(F40, "7005",
                                     "slave " C40
                                     " 0 0 3 connected") "vars currentEpoch 3 lastVoteEpoch 0\n";

static uint64_t lease_ms(const struct fixture *f) {
    uint64_t end_ms = bus_lease_end_mono_ms(f->bus);
    return end_ms > f->now.mono_ms ? end_ms - f->now.mono_ms : 0;
}

/* A PONG whose gossip says so. */
static void suspect(struct fixture *f, char sender, char about) {
    struct wire_header header;
    struct wire_gossip entry = {.id = fixture_id(about),
                                .port = (uint16_t)(7000 + about - 'a'),
                                .bus_port = (uint16_t)(17000 + about - 'a'),
                                .flags = BUS_NODE_PRIMARY | BUS_NODE_SUSPECTED,
                                .ip = "127.0.0.1"};
    uint8_t payload[WIRE_GOSSIP_SIZE];
    wire_put_gossip(payload, &entry);
    fixture_header(f, sender, WIRE_PONG, &header);
    header.gossip_count = 1;
    fixture_say(f, BUS_LINK_NONE, &header, bytes_of(payload, sizeof(payload)));
}

/* Whether the answer to a ping of `to` says that `about` is suspected. */
static bool suspects(struct fixture *f, char to, char about) {
    struct wire_header ping;
    struct wire_message pong;
    struct wire_gossip entry;
    struct node_id id = fixture_id(about);
    fixture_header(f, to, WIRE_PING, &ping);
    fixture_say(f, BUS_LINK_NONE, &ping, bytes_of(NULL, 0));
    cr_assert(fixture_sent(f, to, WIRE_PONG, &pong));
    for (uint16_t i = 0; i < pong.header.gossip_count; i++) {
        wire_gossip_at(&pong, i, &entry);
        if (node_id_equal(&entry.id, &id)) return entry.flags & BUS_NODE_SUSPECTED;
    }
    return false;
}

Test(lease, answers_of_a_majority_renew_it) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_live(&f, FIXTURE_NT * 3, "");
    cr_assert_gt(lease_ms(&f), FIXTURE_NT / 4);
    fixture_live(&f, FIXTURE_NT * 3, "c");
    cr_assert_gt(lease_ms(&f), 0u, "b and I are a majority");
    fixture_end(&f);
}

/* In a large cluster somebody has always heard of everybody a moment ago. */
Test(lease, it_does_not_lapse_while_others_tell_that_the_voters_are_well) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    f.facts.acks_wanted = 1;
    fixture_live(&f, FIXTURE_NT * 3, "");
    for (unsigned ms = 0; ms < FIXTURE_NT * 20; ms += 100) {
        fixture_live(&f, 100, "");
        cr_assert_gt(lease_ms(&f), 0u, "after %u ms", ms);
    }
    fixture_end(&f);
}

/* A voter that suspects me may still hear me, when I do not hear it. */
Test(lease, an_answer_that_says_that_i_am_suspected_does_not_renew_it) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    f.facts.acks_wanted = 1;
    fixture_live(&f, FIXTURE_NT * 3, "c");
    cr_assert_gt(lease_ms(&f), 0u);
    for (unsigned ms = 0; ms < FIXTURE_NT; ms += 100) {
        fixture_tick(&f);
        suspect(&f, 'b', 'a');
    }
    cr_assert_eq(lease_ms(&f), 0u);
    fixture_live(&f, FIXTURE_NT, "c");
    cr_assert_gt(lease_ms(&f), 0u);
    fixture_end(&f);
}

/* The others may count what it said for two node timeouts. */
Test(lease, a_voter_admits_its_suspicion_until_all_others_know_that_it_is_over) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_live(&f, FIXTURE_NT * 3, "");
    fixture_live(&f, FIXTURE_NT * 2, "b");
    cr_assert(suspects(&f, 'b', 'b'));
    fixture_live(&f, FIXTURE_NT / 2, "c");
    cr_assert(suspects(&f, 'b', 'b'), "c may not know yet");
    cr_assert(!suspects(&f, 'c', 'b'), "c is told");
    fixture_live(&f, FIXTURE_NT / 2, "");
    cr_assert(!suspects(&f, 'b', 'b'));
    fixture_end(&f);
}

/* The others count from the last ping that they have received. */
Test(lease, it_ends_within_the_node_timeout_after_the_last_answer) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_live(&f, FIXTURE_NT * 3, "");
    fixture_advance(&f, FIXTURE_NT);
    cr_assert_eq(lease_ms(&f), 0u);
    fixture_end(&f);
}

/* It may have been replaced, and the news of it may still be on its way. */
Test(lease, a_primary_that_stood_still_waits_for_news_first) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_live(&f, FIXTURE_NT * 3, "");
    f.now.mono_ms += FIXTURE_NT * 2;
    cr_assert_eq(lease_ms(&f), 0u);
    fixture_live(&f, 300, "");
    cr_assert_eq(lease_ms(&f), 0u, "all have answered, but not every packet was read");
    fixture_live(&f, FIXTURE_NT * 2, "");
    cr_assert_gt(lease_ms(&f), 0u);
    fixture_end(&f);
}

/* A replica may have begun to follow me, and its role is not known yet. */
Test(lease, a_primary_that_knows_of_no_replica_needs_one_too) {
    struct fixture f;
    struct node_id id = fixture_id('d');
    fixture_start(&f, fixture_three_primaries);
    fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FORGET,
                                             .node = bytes_of(id.text, NODE_ID_LENGTH)});
    fixture_live(&f, FIXTURE_NT * 3, "");
    cr_assert_gt(lease_ms(&f), 0u);
    fixture_advance(&f, FIXTURE_NT);
    cr_assert_eq(lease_ms(&f), 0u);
    fixture_end(&f);
}

Test(lease, without_other_voters_nobody_can_take_over) {
    struct fixture f;
    fixture_start(&f, FIXTURE_LINE(A40, "7000", "myself,master - 0 0 1 connected 0-16383")
                          FIXTURE_LINE(B40, "7001",
                                       "slave " A40
                                       " 0 0 1 connected") "vars currentEpoch 1 lastVoteEpoch 0\n");
    cr_assert_eq(bus_lease_end_mono_ms(f.bus), UINT64_MAX);
    fixture_end(&f);
}

/* The replica that this node has voted for may lead the shard on the other side of a partition, where
 * it and the third primary are a majority. */
Test(lease, an_old_primary_proves_nothing_until_its_election_is_decided) {
    struct fixture f;
    struct wire_header ping;
    struct bytes none = {NULL, 0};
    fixture_start(&f, fixture_three_primaries);
    f.facts.acks_wanted = 1;
    fixture_live(&f, FIXTURE_NT * 3, "");
    fixture_say_fail(&f, 'c', 'b');
    fixture_live(&f, FIXTURE_NT, "b");
    cr_assert(fixture_ask_for_vote(&f, 'e', 4, 0));
    fixture_live(&f, FIXTURE_NT * 5, "ce");
    cr_assert_eq(lease_ms(&f), 0u);
    fixture_header(&f, 'b', WIRE_PING, &ping);
    fixture_say(&f, BUS_LINK_NONE, &ping, none);
    cr_assert(fixture_sent(&f, 'b', WIRE_FAIL, NULL), "b must know that it may be replaced");
    fixture_live(&f, FIXTURE_NT * 2, "c");
    cr_assert_gt(lease_ms(&f), 0u, "e is still a replica");
    fixture_say(&f, BUS_LINK_NONE, &ping, none);
    cr_assert(!fixture_sent(&f, 'b', WIRE_FAIL, NULL));
    fixture_end(&f);
}

Test(lease, a_lost_winner_does_not_matter_when_all_other_voters_are_here) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_live(&f, FIXTURE_NT * 3, "");
    fixture_say_fail(&f, 'c', 'b');
    cr_assert(fixture_ask_for_vote(&f, 'e', 4, 0));
    fixture_live(&f, FIXTURE_NT * 5, "e");
    fixture_live(&f, FIXTURE_NT * 2, "ce");
    cr_assert_gt(lease_ms(&f), 0u, "b and I are a majority again");
    fixture_end(&f);
}

Test(lease, a_primary_that_may_be_replaced_says_so_and_renews_no_lease) {
    struct fixture f;
    struct wire_message message;
    struct wire_header header;
    struct bytes none = {NULL, 0};
    fixture_start(&f, fixture_three_primaries);
    fixture_live(&f, FIXTURE_NT * 3, "");
    for (uint64_t ms = 0; ms < FIXTURE_NT * 2; ms += BUS_TICK_MS) {
        fixture_header(&f, 'b', WIRE_PONG, &header);
        header.message_flags[2] = WIRE_IS_DISPUTED;
        fixture_say(&f, BUS_LINK_NONE, &header, none);
        fixture_tick(&f);
    }
    cr_assert_eq(lease_ms(&f), 0u);
    fixture_say_fail(&f, 'b', 'a');
    fixture_header(&f, 'b', WIRE_PING, &header);
    fixture_say(&f, BUS_LINK_NONE, &header, none);
    cr_assert(fixture_sent(&f, 'b', WIRE_PONG, &message));
    cr_assert(message.header.message_flags[2] & WIRE_IS_DISPUTED);
    fixture_end(&f);
}

/* It may count the answer that it got from here a moment ago. */
Test(lease, a_voter_tells_a_primary_at_once_that_it_has_failed) {
    struct fixture f;
    struct wire_header ping;
    struct bytes none = {NULL, 0};
    fixture_start(&f, fixture_three_primaries);
    fixture_header(&f, 'b', WIRE_PING, &ping);
    fixture_say(&f, fixture_accept(&f), &ping, none);
    fixture_say_fail(&f, 'c', 'b');
    cr_assert(fixture_sent(&f, '*', WIRE_FAIL, NULL));
    fixture_end(&f);
}

Test(lease, it_ends_when_a_voter_says_that_this_primary_has_failed) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_live(&f, FIXTURE_NT * 3, "");
    cr_assert_gt(lease_ms(&f), 0u);
    fixture_say_fail(&f, 'c', 'a');
    cr_assert_eq(lease_ms(&f), 0u);
    fixture_end(&f);
}

/* e stood still, and believes refusals that are long over. */
Test(lease, a_replica_is_not_believed_about_a_primary_that_was_just_heard) {
    struct fixture f;
    struct bus_node_view view;
    struct wire_header ping;
    struct bytes none = {NULL, 0};
    fixture_start(&f, fixture_three_primaries);
    fixture_header(&f, 'b', WIRE_PING, &ping);
    fixture_say(&f, fixture_accept(&f), &ping, none);
    fixture_say_fail(&f, 'e', 'b');
    cr_assert(fixture_view(&f, 'b', &view) && !(view.flags & BUS_NODE_FAILED));
    fixture_live(&f, FIXTURE_NT * 2 / 3, "b");
    fixture_say_fail(&f, 'e', 'b');
    cr_assert(fixture_view(&f, 'b', &view) && view.flags & BUS_NODE_FAILED);
    fixture_end(&f);
}

/* Others have taken over from b and c, and have not been heard yet: they may elect my replica. */
Test(lease, who_sees_no_other_primary_may_still_be_replaced) {
    struct fixture f;
    struct bytes none = {NULL, 0};
    fixture_start(&f, three_pairs);
    fixture_live(&f, FIXTURE_NT * 3, "");
    for (char letter = 'b'; letter <= 'c'; letter++) {
        struct wire_header header;
        fixture_header(&f, letter, WIRE_PONG, &header);
        header.flags = BUS_NODE_REPLICA | BUS_NODE_MYSELF;
        header.replica_of = fixture_id((char)(letter + 3));
        fixture_say(&f, BUS_LINK_NONE, &header, none);
    }
    fixture_tick(&f);
    cr_assert_lt(lease_ms(&f), FIXTURE_NT * 2);
    fixture_end(&f);
}

/* Its predecessor may have answered c a moment ago. */
Test(lease, a_new_primary_keeps_a_silence_to_itself_for_a_node_timeout) {
    struct fixture f;
    struct bus_node_view view;
    fixture_start(&f, fixture_replica);
    fixture_live(&f, FIXTURE_NT * 2, "c");
    cr_assert(fixture_view(&f, 'c', &view) && view.flags & BUS_NODE_SUSPECTED);
    fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FAILOVER_TAKEOVER});
    suspect(&f, 'd', 'c');
    cr_assert(fixture_view(&f, 'c', &view) && !(view.flags & BUS_NODE_FAILED));
    fixture_live(&f, FIXTURE_NT + BUS_TICK_MS * 2, "c");
    cr_assert(fixture_view(&f, 'c', &view) && view.flags & BUS_NODE_FAILED);
    fixture_end(&f);
}

static void start_with_less(struct fixture *f, uint32_t acks_wanted) {
    fixture_start(f, two_replicas);
    fixture_hear_primary(f);
    f->facts.repl_offset = 100;
    f->facts.acks_wanted = acks_wanted;
    fixture_pong_with_offset(f, 'e', 101);
    fixture_say_fail(f, 'c', 'b');
}

Test(heirs, a_replica_that_lacks_data_leaves_the_place_to_one_that_has_them) {
    struct fixture f;
    start_with_less(&f, 1);
    for (int i = 0; i < 20; i++) {
        cr_assert_eq(fixture_wait_for_request(&f, 500), UINT64_MAX);
        fixture_pong_with_offset(&f, 'e', 101);
    }
    fixture_end(&f);
    start_with_less(&f, 0);
    cr_assert_neq(fixture_wait_for_request(&f, 3000), UINT64_MAX, "nobody was promised anything");
    fixture_end(&f);
}

Test(heirs, a_replica_that_refuses_connections_may_still_have_more) {
    struct fixture f;
    start_with_less(&f, 1);
    fixture_die(&f, 'e');
    for (uint64_t ms = 0; ms < FIXTURE_NT * 8; ms += BUS_TICK_MS) {
        cr_assert_eq(fixture_wait_for_request(&f, 0), UINT64_MAX);
        fixture_refuse(&f, 'e');
    }
    fixture_end(&f);
}

Test(heirs, a_silent_replica_may_have_more_than_it_has_told) {
    struct fixture f;
    start_with_less(&f, 1);
    f.facts.repl_offset = 200;
    cr_assert_eq(fixture_wait_for_request(&f, FIXTURE_NT * 6), UINT64_MAX);
    f.config.allow_data_loss = true;
    bus_step(f.bus, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &f.config}, f.now,
             &f.rng, &f.effects);
    cr_assert_neq(fixture_wait_for_request(&f, FIXTURE_NT * 3), UINT64_MAX);
    fixture_end(&f);
}

Test(heirs, a_silent_replica_is_not_needed_when_both_have_each_confirmed_write) {
    struct fixture f;
    start_with_less(&f, 2);
    cr_assert_neq(fixture_wait_for_request(&f, FIXTURE_NT * 8), UINT64_MAX);
    fixture_end(&f);
}

Test(heirs, a_primary_without_a_lease_serves_no_reads) {
    struct fixture f;
    fixture_start(&f, three_pairs);
    f.facts.acks_wanted = 1;
    fixture_live(&f, FIXTURE_NT, "");
    cr_assert_gt(bus_certain_until_mono_ms(f.bus), f.now.mono_ms);
    fixture_say_fail(&f, 'b', 'a');
    cr_assert_lt(bus_certain_until_mono_ms(f.bus), f.now.mono_ms);
    fixture_end(&f);
}

Test(heirs, a_replica_migrates_only_when_another_one_has_its_data) {
    struct fixture f;
    struct bus_node_view me;
    fixture_start(
        &f,
        FIXTURE_LINE(A40, "7000", "myself,slave " B40 " 0 0 1 connected")
            FIXTURE_LINE(B40, "7001", "master - 0 0 1 connected 0-8191")
                FIXTURE_LINE(C40, "7002", "master - 0 0 2 connected 8192-16383")
                    FIXTURE_LINE(D40, "7003", "slave " C40 " 0 0 2 connected") FIXTURE_LINE(
                        E40, "7004",
                        "slave " B40 " 0 0 1 connected") "vars currentEpoch 2 lastVoteEpoch 0\n");
    fixture_hear_primary(&f);
    f.facts.acks_wanted = 1;
    f.facts.repl_offset = 100;
    fixture_pong_with_offset(&f, 'e', 99);
    fixture_say_fail(&f, 'b', 'd');
    fixture_live(&f, 10000, "d");
    cr_assert(fixture_view(&f, 'a', &me) && me.primary_id.text[0] == 'b');
    fixture_pong_with_offset(&f, 'e', 100);
    fixture_live(&f, 500, "d");
    cr_assert(fixture_view(&f, 'a', &me) && me.primary_id.text[0] == 'c');
    fixture_end(&f);
}

/* Myself is a primary, a; d and e are replicas of b. */
static const char *const voter = FIXTURE_LINE(A40, "7000", "myself,master - 0 0 1 connected 0-5460")
    FIXTURE_LINE(B40, "7001", "master - 0 0 2 connected 5461-10922")
        FIXTURE_LINE(C40, "7002", "master - 0 0 3 connected 10923-16383")
            FIXTURE_LINE(D40, "7003", "slave " B40 " 0 0 2 connected")
                FIXTURE_LINE(E40, "7004",
                             "slave " B40
                             " 0 0 2 connected") "vars currentEpoch 3 lastVoteEpoch 0\n";

Test(heirs, a_voter_refuses_a_replica_that_lacks_data_while_another_has_them) {
    struct fixture f;
    fixture_start(&f, voter);
    f.facts.acks_wanted = 1;
    fixture_pong_with_offset(&f, 'd', 50);
    fixture_say_fail(&f, 'c', 'b');
    fixture_live(&f, FIXTURE_NT + (uint64_t)BUS_TICK_MS * 2, "b");
    cr_assert(!fixture_ask_for_vote(&f, 'e', 4, 0));
    cr_assert(fixture_ask_for_vote(&f, 'd', 5, 0));
    fixture_end(&f);
}

/* The candidate may not know the other replica, so the voter must ask it. */
Test(heirs, a_voter_trusts_no_offset_from_before_the_failure) {
    struct fixture f;
    fixture_start(&f, voter);
    f.facts.acks_wanted = 1;
    fixture_pong_with_offset(&f, 'd', 50);
    fixture_pong_with_offset(&f, 'e', 40);
    fixture_say_fail(&f, 'c', 'b');
    fixture_live(&f, FIXTURE_NT + (uint64_t)BUS_TICK_MS * 2, "be");
    cr_assert(!fixture_ask_for_vote(&f, 'd', 4, 0));
    fixture_live(&f, (uint64_t)BUS_TICK_MS * 3, "b");
    cr_assert(fixture_ask_for_vote(&f, 'd', 5, 0));
    fixture_end(&f);
}

Test(heirs, a_new_replica_takes_data_only_when_a_majority_knows_its_role) {
    struct fixture f;
    struct wire_header ping;
    struct node_id id = fixture_id('c');
    fixture_start(&f, fixture_replica);
    f.facts.acks_wanted = 1;
    for (char letter = 'b'; letter <= 'd'; letter++) {
        fixture_header(&f, letter, WIRE_PING, &ping);
        fixture_say(&f, fixture_accept(&f), &ping, bytes_of(NULL, 0));
    }
    fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_REPLICATE,
                                             .node = bytes_of(id.text, NODE_ID_LENGTH)});
    f.facts.replicates = true;
    f.facts.awaits_proof_mono_ms = f.now.mono_ms + 1;
    fixture_live(&f, FIXTURE_NT / 3, "bd");
    cr_assert_eq(bus_primary_proven_mono_ms(f.bus), 0u);
    fixture_live(&f, FIXTURE_NT / 3, "b");
    cr_assert_geq(bus_primary_proven_mono_ms(f.bus), f.facts.awaits_proof_mono_ms);
    fixture_end(&f);
}

Test(lease, a_winner_has_it_at_once) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_hear_primary(&f);
    f.facts.acks_wanted = 1;
    fixture_say_fail(&f, 'c', 'b');
    cr_assert_neq(fixture_wait_for_request(&f, FIXTURE_NT), UINT64_MAX);
    fixture_pong(&f, 'c');
    fixture_pong(&f, 'd');
    fixture_vote(&f, 'c', 4);
    fixture_vote(&f, 'd', 4);
    cr_assert(bus_epochs_view(f.bus).is_primary);
    cr_assert_gt(lease_ms(&f), 0u);
    fixture_end(&f);
}

Test(heirs, a_voter_remembers_that_a_silent_replica_had_more) {
    struct fixture f;
    fixture_start(&f, voter);
    f.facts.acks_wanted = 1;
    fixture_pong_with_offset(&f, 'd', 50);
    fixture_say_fail(&f, 'c', 'b');
    fixture_say_fail(&f, 'c', 'd');
    fixture_live(&f, FIXTURE_NT + (uint64_t)BUS_TICK_MS * 2, "bd");
    cr_assert(!fixture_ask_for_vote(&f, 'e', 4, 0));
    fixture_die(&f, 'd');
    cr_assert(!fixture_ask_for_vote(&f, 'e', 5, 0), "a refused connection proves nothing");
    struct node_id id = fixture_id('d');
    fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FORGET,
                                             .node = bytes_of(id.text, NODE_ID_LENGTH)});
    cr_assert(fixture_ask_for_vote(&f, 'e', 6, 0));
    fixture_end(&f);
}

Test(heirs, a_voter_waits_until_its_last_answer_renews_no_lease) {
    struct fixture f;
    fixture_start(&f, voter);
    f.facts.acks_wanted = 1;
    fixture_say_fail(&f, 'c', 'b');
    cr_assert(!fixture_ask_for_vote(&f, 'e', 4, 0));
    fixture_live(&f, FIXTURE_NT, "b");
    cr_assert(fixture_ask_for_vote(&f, 'e', 5, 0));
    fixture_end(&f);
}
