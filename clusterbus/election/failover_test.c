/* Votes, elections, manual failover (specification 6). */
#include <string.h>

#include <criterion/criterion.h>

#include "clusterbus/core/slot_map.h"
#include "clusterbus/nodes_conf.h"
#include "clusterbus/test_fixture.h"

#define A40 "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define B40 "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define C40 "cccccccccccccccccccccccccccccccccccccccc"
#define D40 "dddddddddddddddddddddddddddddddddddddddd"
#define E40 "eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee"

static const struct bytes nothing = {NULL, 0};

Test(failover, a_vote_is_persisted_with_fsync_before_it_is_sent) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert(fixture_ask_for_vote(&f, 'e', 4, 0));
    cr_assert_eq(f.effects.list[0].type, BUS_EFFECT_PERSIST);
    cr_assert(f.effects.list[0].must_fsync);
    cr_assert_eq(bus_epochs_view(f.bus).last_vote, 4u);
    struct buffer conf = {0};
    nodes_conf_write(f.bus, &conf);
    buffer_append_u8(&conf, 0);
    cr_assert_not_null(strstr((const char *)conf.data, "lastVoteEpoch 4"));
    buffer_deinit(&conf);
    fixture_end(&f);
}

Test(failover, a_voter_votes_once_in_an_epoch_also_after_a_restart) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert(fixture_ask_for_vote(&f, 'e', 4, 0));
    struct buffer conf = {0};
    nodes_conf_write(f.bus, &conf);
    buffer_append_u8(&conf, 0);
    fixture_end(&f);
    fixture_start(&f, (const char *)conf.data);
    buffer_deinit(&conf);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert(!fixture_ask_for_vote(&f, 'e', 4, 0));
    cr_assert(fixture_ask_for_vote(&f, 'e', 5, 0));
    fixture_end(&f);
}

Test(failover, a_voter_refuses_an_epoch_below_its_own) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert(!fixture_ask_for_vote(&f, 'e', 2, 0));
    fixture_end(&f);
}

Test(failover, a_voter_refuses_while_the_primary_is_up_unless_forced) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    cr_assert(!fixture_ask_for_vote(&f, 'e', 4, 0));
    cr_assert(fixture_ask_for_vote(&f, 'e', 5, WIRE_FORCE_VOTE));
    fixture_end(&f);
}

Test(failover, a_voter_refuses_a_requester_that_is_a_primary) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    cr_assert(!fixture_ask_for_vote(&f, 'c', 4, WIRE_FORCE_VOTE));
    fixture_end(&f);
}

/* d has become a replica of b, too. */
static bool ask_as_sibling(struct fixture *f, uint64_t epoch) {
    static const uint8_t no_slots[BUS_SLOT_BYTES];
    struct wire_header header;
    fixture_header(f, 'd', WIRE_VOTE_REQUEST, &header);
    header.replica_of = fixture_id('b');
    header.current_epoch = epoch;
    header.config_epoch = 2;
    header.slots = no_slots;
    fixture_receive(f, BUS_LINK_NONE, &header, nothing);
    return fixture_sent(f, 'd', WIRE_VOTE, NULL);
}

Test(failover, a_voter_refuses_a_second_candidate_for_one_primary_within_twice_the_timeout) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert(fixture_ask_for_vote(&f, 'e', 4, 0));
    cr_assert(!ask_as_sibling(&f, 5));
    cr_assert(fixture_ask_for_vote(&f, 'e', 6, 0), "its first election may have failed");
    fixture_live(&f, FIXTURE_NT * 2, "b");
    cr_assert(ask_as_sibling(&f, 7));
    fixture_end(&f);
}

Test(failover, a_voter_refuses_a_claim_of_slots_with_a_greater_epoch) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    struct wire_header header;
    fixture_header(&f, 'e', WIRE_VOTE_REQUEST, &header);
    header.current_epoch = 4;
    header.config_epoch = 1;
    header.message_flags[0] = WIRE_FORCE_VOTE;
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    cr_assert(!fixture_sent(&f, 'e', WIRE_VOTE, NULL));
    fixture_end(&f);
}

Test(failover, a_replica_has_no_vote) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    cr_assert(!fixture_ask_for_vote(&f, 'c', 9, WIRE_FORCE_VOTE));
    fixture_end(&f);
}

Test(failover, the_request_leaves_500_to_1000_ms_after_the_failure_under_the_next_epoch) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'c', 'b');
    uint64_t waited_ms = fixture_wait_for_request(&f, 3000);
    cr_assert_geq(waited_ms, 500u);
    cr_assert_leq(waited_ms, 1200u);
    cr_assert_eq(bus_epochs_view(f.bus).current, 4u);
    cr_assert(f.effects.list[0].type == BUS_EFFECT_PERSIST && f.effects.list[0].must_fsync);
    fixture_end(&f);
}

/* The shard ids are the letters, so b's shard goes before c's. A shard that has nobody to stand for
 * it is not waited for. */
Test(failover, of_shards_that_fail_together_one_asks_after_the_other) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'd', 'c');
    fixture_receive_fail(&f, 'd', 'b');
    cr_assert_leq(fixture_wait_for_request(&f, 3000), 1200u);
    fixture_end(&f);

    static const char later[] = FIXTURE_LINE(A40, "7000", "myself,slave " D40 " 0 0 3 connected")
        FIXTURE_LINE(B40, "7001", "master - 0 0 1 connected 0-5460")
            FIXTURE_LINE(C40, "7002", "master - 0 0 2 connected 5461-10922")
                FIXTURE_LINE(D40, "7003", "master - 0 0 3 connected 10923-16383")
                    FIXTURE_LINE(E40, "7004",
                                 "slave " B40
                                 " 0 0 1 connected") "vars currentEpoch 3 lastVoteEpoch 0\n";
    fixture_start(&f, later);
    fixture_link_primary(&f);
    fixture_pong_with_offset(&f, 'e', 100);
    fixture_receive_fail(&f, 'c', 'b');
    fixture_receive_fail(&f, 'c', 'd');
    uint64_t waited_ms = 0;
    for (; waited_ms < 3000 && !fixture_sent(&f, 'c', WIRE_VOTE_REQUEST, NULL);
         waited_ms += BUS_TICK_MS)
        fixture_tick(&f);
    cr_assert_geq(waited_ms, 1000u);
    cr_assert_leq(waited_ms, 1700u);
    fixture_end(&f);
}

/* Its links still stand, but it has said nothing for the node timeout. */
Test(failover, an_evident_failure_shortens_the_election_delay) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_live(&f, FIXTURE_NT, "b");
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert(!fixture_sent(&f, 'd', WIRE_FAIL, NULL), "only this node may have been stalled");
    cr_assert_leq(fixture_wait_for_request(&f, 1000), 200u);
    fixture_end(&f);
}

Test(failover, a_quorum_of_votes_promotes_and_one_short_does_not) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'c', 'b');
    fixture_wait_for_request(&f, 3000);
    fixture_vote(&f, 'c', 3);
    fixture_vote(&f, 'c', 4);
    fixture_vote(&f, 'c', 4);
    cr_assert(!bus_epochs_view(f.bus).is_primary, "an old vote and a repeated one do not count");
    fixture_vote(&f, 'd', 4);
    cr_assert(bus_epochs_view(f.bus).is_primary);
    cr_assert_eq(bus_epochs_view(f.bus).mine, 4u);
    cr_assert_eq(fixture_owner(&f, 0), 'a');
    cr_assert(f.effects.list[0].type == BUS_EFFECT_PERSIST && f.effects.list[0].must_fsync);
    cr_assert_not_null(fixture_effect(&f, BUS_EFFECT_BECOME_PRIMARY));
    cr_assert(fixture_sent(&f, 'c', WIRE_PONG, NULL));
    fixture_end(&f);
}

Test(failover, a_vote_of_an_earlier_epoch_completes_no_quorum) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'c', 'b');
    fixture_wait_for_request(&f, 3000);
    fixture_vote(&f, 'c', 4);
    fixture_vote(&f, 'd', 3);
    cr_assert(!bus_epochs_view(f.bus).is_primary);
    fixture_vote(&f, 'd', 4);
    cr_assert(bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

Test(failover, a_winner_serves_at_once_although_it_has_just_started) {
    struct fixture f;
    fixture_start_fresh(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert_leq(fixture_wait_for_request(&f, 3000), 1200u);
    cr_assert(!bus_is_ok(f.bus));
    fixture_vote(&f, 'c', 4);
    fixture_vote(&f, 'd', 4);
    fixture_live(&f, UINT64_C(2) * BUS_TICK_MS, "b");
    cr_assert(bus_is_ok(f.bus));
    fixture_end(&f);
}

/* Others have taken over from c and d meanwhile, and have sent no claim yet. */
Test(failover, a_vote_is_no_majority_because_the_other_voters_are_replicas_now) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'c', 'b');
    fixture_wait_for_request(&f, 3000);
    fixture_vote(&f, 'c', 4);
    for (char letter = 'c'; letter <= 'd'; letter++) {
        struct wire_header header;
        fixture_header(&f, letter, WIRE_PONG, &header);
        header.flags = BUS_NODE_REPLICA | BUS_NODE_MYSELF;
        header.replica_of = fixture_id('f');
        fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    }
    fixture_tick(&f);
    cr_assert(!bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

Test(failover, a_failed_election_is_retried_no_sooner_than_four_timeouts_later) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert_neq(fixture_wait_for_request(&f, 3000), UINT64_MAX);
    cr_assert_eq(fixture_wait_for_request(&f, FIXTURE_NT * 4 - (uint64_t)2 * BUS_TICK_MS),
                 UINT64_MAX);
    cr_assert_neq(fixture_wait_for_request(&f, 3000), UINT64_MAX);
    fixture_end(&f);
}

/* When several shards fail together, the votes of an epoch may have gone to another one's replica. */
static void request_in_two_epochs(struct fixture *f) {
    fixture_start_fast(f, fixture_replica);
    fixture_link_primary(f);
    f->facts.repl_offset = 10;
    fixture_tick(f);
    f->facts.primary_link = BUS_PRIMARY_LOST;
    fixture_die(f, 'b');
    fixture_receive_fail(f, 'c', 'b');
    cr_assert(fixture_sent(f, 'c', WIRE_VOTE_REQUEST, NULL));
    cr_assert_leq(fixture_wait_for_request(f, 1000), 600u);
}

Test(failover, votes_that_do_not_come_are_soon_asked_for_again_when_the_failure_is_evident) {
    struct fixture f;
    request_in_two_epochs(&f);
    fixture_vote(&f, 'c', 4);
    fixture_vote(&f, 'd', 5);
    cr_assert(!bus_epochs_view(f.bus).is_primary, "votes of different epochs do not add up");
    fixture_vote(&f, 'c', 5);
    cr_assert(bus_epochs_view(f.bus).is_primary);
    cr_assert_eq(bus_epochs_view(f.bus).mine, 5);
    fixture_end(&f);
}

Test(failover, a_late_majority_wins_the_epoch_that_it_has_voted_in) {
    struct fixture f;
    request_in_two_epochs(&f);
    fixture_vote(&f, 'c', 4);
    fixture_vote(&f, 'c', 4);
    cr_assert(!bus_epochs_view(f.bus).is_primary);
    fixture_vote(&f, 'd', 4);
    cr_assert(bus_epochs_view(f.bus).is_primary);
    cr_assert_eq(bus_epochs_view(f.bus).mine, 4);
    fixture_end(&f);
}

/* The slot belongs to a node that has sent no claim yet. A claim under the new epoch would take it
 * from there. */
/* b stops claiming slot 5460 and fails, and a wins. */
static void win_without_a_slot(struct fixture *f) {
    struct wire_header header;
    uint8_t slots[BUS_SLOT_BYTES] = {0};
    fixture_start_fast(f, fixture_replica);
    fixture_link_primary(f);
    fixture_tick(f);
    for (uint16_t slot = 0; slot < 5460; slot++)
        slot_bits_add(slots, slot);
    fixture_header(f, 'b', WIRE_PONG, &header);
    header.slots = slots;
    fixture_receive(f, BUS_LINK_NONE, &header, nothing);
    fixture_receive_fail(f, 'c', 'b');
    fixture_wait_for_request(f, 3000);
    fixture_vote(f, 'c', 4);
    fixture_vote(f, 'd', 4);
    cr_assert_eq(fixture_owner(f, 5459), 'a');
}

Test(failover, a_winner_also_takes_an_unclaimed_slot) {
    struct fixture f;
    win_without_a_slot(&f);
    cr_assert_eq(fixture_owner(&f, 5460), 'a');
    fixture_end(&f);
}

Test(failover, stale_data_and_no_failover_keep_a_replica_from_asking) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    f.facts.replicates = true;
    f.facts.primary_link = BUS_PRIMARY_LOST;
    f.facts.stream_received_mono_ms = f.now.mono_ms;
    f.now.mono_ms += 10000 + FIXTURE_NT * 12;
    fixture_receive_fail(&f, 'c', 'b');
    for (int i = 0; i < 30; i++) {
        fixture_pong(&f, 'c');
        fixture_pong(&f, 'd');
        fixture_tick(&f);
        cr_assert(!fixture_sent(&f, '*', WIRE_VOTE_REQUEST, NULL));
    }
    fixture_link_primary(&f);
    f.config.replica_no_failover = true;
    bus_step(f.bus, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &f.config}, f.now,
             &f.rng, &f.effects);
    cr_assert_eq(fixture_wait_for_request(&f, 3000), UINT64_MAX);
    f.config.replica_no_failover = false;
    bus_step(f.bus, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &f.config}, f.now,
             &f.rng, &f.effects);
    cr_assert_neq(fixture_wait_for_request(&f, 3000), UINT64_MAX);
    fixture_end(&f);
}

Test(failover, a_manual_failover_waits_for_the_offset_and_asks_with_force) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    f.facts.repl_offset = 90;
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FAILOVER}), BUS_OK);
    cr_assert(fixture_sent(&f, 'b', WIRE_MFSTART, NULL));
    struct wire_header header;
    fixture_header(&f, 'b', WIRE_PING, &header);
    header.repl_offset = 100;
    fixture_receive_pause(&f, header);
    fixture_tick(&f);
    cr_assert(!fixture_sent(&f, '*', WIRE_VOTE_REQUEST, NULL));
    f.facts.repl_offset = 100;
    cr_assert_leq(fixture_wait_for_request(&f, 300), 300u);
    struct wire_message message;
    cr_assert(fixture_sent(&f, 'b', WIRE_VOTE_REQUEST, &message));
    cr_assert(message.header.message_flags[0] & WIRE_FORCE_VOTE);
    fixture_end(&f);
}

/* The primary sent it before it got the request, and has accepted more writes since. */
Test(failover, a_manual_failover_takes_no_offset_from_a_heartbeat_without_the_pause) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    f.facts.repl_offset = 90;
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FAILOVER}), BUS_OK);
    fixture_pong_with_offset(&f, 'b', 90);
    cr_assert_eq(fixture_wait_for_request(&f, 500), UINT64_MAX);
    cr_assert_eq(bus_epochs_view(f.bus).current, 3u);
    fixture_end(&f);
}

Test(failover, a_primary_pauses_writes_for_its_replica_and_resumes_when_it_takes_too_long) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    struct wire_header header;
    fixture_header(&f, 'e', WIRE_MFSTART, &header);
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    cr_assert_null(fixture_effect(&f, BUS_EFFECT_PAUSE_WRITES), "e is not my replica");
    fixture_header(&f, 'd', WIRE_MFSTART, &header);
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    const struct bus_effect *pause = fixture_effect(&f, BUS_EFFECT_PAUSE_WRITES);
    cr_assert_not_null(pause);
    cr_assert_eq(pause->until_mono_ms, f.now.mono_ms + 15000, "after any wait for the result");
    struct wire_message message;
    cr_assert(fixture_sent(&f, 'd', WIRE_PING, &message));
    cr_assert(message.header.message_flags[0] & WIRE_PAUSED);
    fixture_live(&f, 5000, "");
    cr_assert_null(fixture_effect(&f, BUS_EFFECT_UNPAUSE_WRITES));
    fixture_live(&f, BUS_TICK_MS, "");
    cr_assert(fixture_sent(&f, 'd', WIRE_PING, NULL), "it asks whether d has won");
    fixture_pong(&f, 'd');
    cr_assert_not_null(fixture_effect(&f, BUS_EFFECT_UNPAUSE_WRITES));
    fixture_end(&f);
}

static bool advertises_pause(struct fixture *f) {
    struct wire_header header;
    struct wire_message message;
    fixture_header(f, 'd', WIRE_MFSTART, &header);
    fixture_receive(f, BUS_LINK_NONE, &header, nothing);
    cr_assert(fixture_sent(f, 'd', WIRE_PING, &message));
    return message.header.message_flags[0] & WIRE_PAUSED;
}

Test(failover, a_manual_failover_and_a_hand_over_of_slots_never_overlap) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_BEGIN_MOVE}), BUS_OK);
    cr_assert_not(advertises_pause(&f));
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_END_MOVE}), BUS_OK);
    cr_assert(advertises_pause(&f));
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_BEGIN_MOVE}),
                 BUS_FAILOVER_RUNS);
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_TAKE_SLOTS}),
                 BUS_FAILOVER_RUNS);
    fixture_end(&f);
}

Test(failover, takeover_needs_no_vote_and_takes_the_greatest_epoch) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_live(&f, FIXTURE_NT * 3, "bcd");
    struct bus_command takeover = {.type = BUS_COMMAND_FAILOVER_TAKEOVER};
    cr_assert_eq(fixture_command(&f, takeover), BUS_OK);
    cr_assert(bus_epochs_view(f.bus).is_primary);
    cr_assert_eq(bus_epochs_view(f.bus).mine, 4u);
    cr_assert_eq(fixture_owner(&f, 5460), 'a');
    fixture_end(&f);
}

Test(failover, a_replica_moves_to_an_orphaned_primary_after_five_seconds) {
    static const char lonely[] = FIXTURE_LINE(A40, "7000", "myself,slave " B40 " 0 0 1 connected")
        FIXTURE_LINE(B40, "7001", "master - 0 0 1 connected 0-8000")
            FIXTURE_LINE(C40, "7002", "master - 0 0 2 connected 8001-16383")
                FIXTURE_LINE(D40, "7003", "slave " B40 " 0 0 1 connected")
                    FIXTURE_LINE("eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee", "7004",
                                 "slave " C40
                                 " 0 0 2 connected") "vars currentEpoch 3 lastVoteEpoch 0\n";
    struct fixture f;
    struct bus_node_view view;
    fixture_start(&f, lonely);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'b', 'e');
    fixture_live(&f, 4900, "e");
    fixture_view(&f, 'a', &view);
    cr_assert_eq(view.primary_id.text[0], 'b');
    fixture_live(&f, 400, "e");
    fixture_view(&f, 'a', &view);
    cr_assert_eq(view.primary_id.text[0], 'c');
    fixture_end(&f);
}

Test(failover, a_replica_follows_its_primary_to_another_address) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    struct wire_header header;
    uint64_t link = fixture_accept(&f);
    fixture_header(&f, 'b', WIRE_PING, &header);
    header.port = 7999;
    fixture_receive(&f, link, &header, nothing);
    const struct bus_effect *role = fixture_effect(&f, BUS_EFFECT_BECOME_REPLICA);
    cr_assert_not_null(role);
    cr_assert_eq(role->primary_port, 7999);
    fixture_end(&f);
}

/* -- a primary that has died, and is known to -- */

Test(failover, the_only_replica_of_a_dead_primary_requests_votes_at_once) {
    struct fixture f;
    fixture_start_fast(&f, fixture_replica);
    fixture_link_primary(&f);
    f.facts.repl_offset = 10;
    fixture_tick(&f);
    f.facts.primary_link = BUS_PRIMARY_LOST;
    fixture_die(&f, 'b');
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert(fixture_sent(&f, 'c', WIRE_VOTE_REQUEST, NULL));
    cr_assert(fixture_sent(&f, 'd', WIRE_FAIL, NULL), "or it might not vote yet");
    fixture_end(&f);
}

/* These writes were acknowledged to clients. */
Test(failover, a_replica_first_applies_what_its_dead_primary_had_sent) {
    struct fixture f;
    fixture_start_fast(&f, fixture_replica);
    fixture_link_primary(&f);
    f.facts.repl_offset = 10;
    fixture_tick(&f);
    fixture_die(&f, 'b');
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert(!fixture_sent(&f, 'c', WIRE_VOTE_REQUEST, NULL));
    cr_assert_eq(fixture_wait_for_request(&f, FIXTURE_NT / 2), UINT64_MAX);
    f.facts.repl_offset = 20;
    f.facts.primary_link = BUS_PRIMARY_LOST;
    fixture_tick(&f);
    struct wire_message message;
    cr_assert(fixture_sent(&f, 'c', WIRE_VOTE_REQUEST, &message));
    cr_assert_eq(message.header.repl_offset, 20u);
    fixture_end(&f);
}

Test(failover, a_replica_waits_for_the_end_of_its_dead_primarys_stream_for_the_node_timeout) {
    struct fixture f;
    fixture_start_fast(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_tick(&f);
    fixture_die(&f, 'b');
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert_leq(fixture_wait_for_request(&f, FIXTURE_NT * 2), FIXTURE_NT + 1200u);
    fixture_end(&f);
}

/* Only cluster-replica-validity-factor 0 lets it ask. */
Test(failover, a_replica_without_data_gets_the_vote_that_it_asks_for) {
    struct fixture f;
    struct wire_header header;
    struct bytes none = {NULL, 0};
    fixture_start(&f, fixture_three_primaries);
    fixture_pong_with_offset(&f, 'b', 100);
    fixture_receive_fail(&f, 'c', 'b');
    fixture_header(&f, 'e', WIRE_VOTE_REQUEST, &header);
    header.current_epoch = 9;
    header.repl_offset = 0;
    fixture_receive(&f, BUS_LINK_NONE, &header, none);
    cr_assert(fixture_sent(&f, 'e', WIRE_VOTE, NULL));
    fixture_end(&f);
}
