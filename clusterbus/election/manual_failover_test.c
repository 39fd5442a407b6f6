/* Manual failovers: one after the other, several at once, and with epochs that the candidate
 * missed. */
#include <string.h>

#include <criterion/criterion.h>

#include "clusterbus/test_fixture.h"

static const struct bytes nothing = {NULL, 0};

static void order(struct fixture *f) {
    cr_assert_eq(fixture_command(f, (struct bus_command){.type = BUS_COMMAND_FAILOVER}), BUS_OK);
}

/* My primary b says that its clients are waiting. */
static void receive_paused(struct fixture *f, uint64_t offset) {
    struct wire_header header;
    fixture_header(f, 'b', WIRE_PING, &header);
    header.repl_offset = offset;
    fixture_receive_pause(f, header);
}

Test(manual_failover, writes_are_not_stopped_before_the_replica_can_follow_to_the_end) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    f.facts.replicates = true;
    order(&f);
    cr_assert(!fixture_sent(&f, 'b', WIRE_MFSTART, NULL));
    fixture_live(&f, 1000, "");
    fixture_link_primary(&f);
    fixture_tick(&f);
    cr_assert(fixture_sent(&f, 'b', WIRE_MFSTART, NULL));
    fixture_end(&f);
}

Test(manual_failover, a_request_without_answer_is_repeated) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    order(&f);
    cr_assert(fixture_sent(&f, 'b', WIRE_MFSTART, NULL));
    fixture_live(&f, 900, "");
    cr_assert(!fixture_sent(&f, 'b', WIRE_MFSTART, NULL));
    fixture_live(&f, 100, "");
    cr_assert(fixture_sent(&f, 'b', WIRE_MFSTART, NULL));
    fixture_end(&f);
}

/* It may be left from an earlier request, and end before this one times out. */
Test(manual_failover, a_pause_counts_only_in_the_answer_to_a_ping_after_the_request) {
    struct fixture f;
    struct wire_header header;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    order(&f);
    fixture_header(&f, 'b', WIRE_PING, &header);
    header.message_flags[0] |= WIRE_PAUSED;
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    cr_assert(!fixture_sent(&f, '*', WIRE_VOTE_REQUEST, NULL));
    cr_assert(fixture_sent(&f, 'b', WIRE_PING, NULL));
    fixture_pong(&f, 'b');
    cr_assert_eq(fixture_wait_for_request(&f, 500), UINT64_MAX, "the pause has ended");
    fixture_end(&f);
}

Test(manual_failover, one_that_has_not_caught_up_does_not_force_the_election_after_a_failure) {
    struct fixture f;
    struct wire_message request;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    order(&f);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert_neq(fixture_wait_for_request(&f, 2000), UINT64_MAX);
    cr_assert(fixture_sent(&f, 'c', WIRE_VOTE_REQUEST, &request));
    cr_assert_not(request.header.message_flags[0] & WIRE_FORCE_VOTE);
    fixture_end(&f);
}

/* When several shards ask in the same epoch, only one gets the vote. */
Test(manual_failover, votes_that_do_not_come_are_asked_for_again_under_the_next_epoch) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    order(&f);
    receive_paused(&f, 0);
    cr_assert(fixture_sent(&f, 'c', WIRE_VOTE_REQUEST, NULL), "at once");
    cr_assert_eq(bus_epochs_view(f.bus).current, 4u);
    cr_assert_leq(fixture_wait_for_request(&f, 1000), 600u);
    cr_assert_eq(bus_epochs_view(f.bus).current, 5u);
    fixture_vote(&f, 'c', 5);
    fixture_vote(&f, 'd', 5);
    cr_assert(bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

/* My process was suspended. Since then the primary has ended its clients' wait. */
Test(manual_failover, a_replica_that_was_suspended_past_the_timeout_is_not_promoted) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    order(&f);
    receive_paused(&f, 0);
    cr_assert(fixture_sent(&f, 'c', WIRE_VOTE_REQUEST, NULL));
    f.now.mono_ms += f.config.manual_failover_timeout_ms + 1;
    fixture_vote(&f, 'c', 4);
    cr_assert(!fixture_sent(&f, 'c', WIRE_VOTE_REQUEST, NULL), "it would be granted");
    fixture_vote(&f, 'd', 4);
    cr_assert(!bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

/* e follows b, b follows e, and so on: each time the new candidate asks for my vote. */
static void take_over(struct fixture *f, char winner, char loser, uint64_t epoch) {
    struct wire_header header;
    fixture_header(f, winner, WIRE_VOTE_REQUEST, &header);
    header.current_epoch = epoch;
    header.message_flags[0] = WIRE_FORCE_VOTE;
    header.replica_of = fixture_id(loser); /* That may have been a moment ago. */
    fixture_receive(f, BUS_LINK_NONE, &header, nothing);
    cr_assert(fixture_sent(f, winner, WIRE_VOTE, NULL), "%c under epoch %d", winner, (int)epoch);
    fixture_header(f, winner, WIRE_PONG, &header);
    header.replica_of = (struct node_id){{0}};
    header.config_epoch = header.current_epoch = epoch;
    fixture_receive(f, BUS_LINK_NONE, &header, nothing);
    cr_assert_eq(fixture_owner(f, 5461), winner);
}

Test(manual_failover, a_shard_goes_back_and_forth_within_two_timeouts) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    take_over(&f, 'e', 'b', 4);
    take_over(&f, 'b', 'e', 5);
    take_over(&f, 'e', 'b', 6);
    take_over(&f, 'b', 'e', 7);
    fixture_end(&f);
}

Test(manual_failover, mfstart_counts_from_a_node_that_has_just_become_a_replica) {
    struct fixture f;
    struct wire_header header;
    fixture_start(&f, fixture_three_primaries);
    fixture_header(&f, 'e', WIRE_MFSTART, &header);
    header.replica_of = fixture_id('a');
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    cr_assert_not_null(fixture_effect(&f, BUS_EFFECT_PAUSE_WRITES));
    fixture_end(&f);
}

Test(manual_failover, a_failover_back_may_be_requested_before_the_demotion) {
    struct fixture f;
    struct wire_header header;
    fixture_start(&f, fixture_three_primaries);
    struct bus_command failover = {.type = BUS_COMMAND_FAILOVER};
    cr_assert_eq(fixture_command(&f, failover), BUS_FAILOVER_PRIMARY);
    fixture_header(&f, 'd', WIRE_MFSTART, &header);
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    cr_assert_eq(fixture_command(&f, failover), BUS_OK, "d may have won by now");
    fixture_header(&f, 'd', WIRE_PONG, &header);
    header.replica_of = (struct node_id){{0}};
    header.config_epoch = header.current_epoch = 4;
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    cr_assert(!bus_epochs_view(f.bus).is_primary);
    fixture_link_primary(&f);
    fixture_tick(&f);
    cr_assert(fixture_sent(&f, 'd', WIRE_MFSTART, NULL));
    fixture_end(&f);
}

/* ---- A result that is late ---- */

static void receive_from_d(struct fixture *f, uint16_t type) {
    struct wire_header header;
    fixture_header(f, 'd', type, &header);
    fixture_receive(f, BUS_LINK_NONE, &header, nothing);
}

static bool resumes(const struct fixture *f) {
    return fixture_effect(f, BUS_EFFECT_UNPAUSE_WRITES) != NULL;
}

static void assert_paused_for(struct fixture *f, uint64_t ms) {
    for (; ms > 0; ms -= BUS_TICK_MS) {
        fixture_live(f, BUS_TICK_MS, "d");
        cr_assert_not(resumes(f), "%d ms too early", (int)ms);
    }
}

/* My replica d has requested votes, and has been silent since, beyond the timeout. */
static void start_without_result(struct fixture *f) {
    fixture_start(f, fixture_three_primaries);
    receive_from_d(f, WIRE_MFSTART);
    cr_assert(fixture_ask_for_vote(f, 'd', 4, WIRE_FORCE_VOTE));
    assert_paused_for(f, f->config.manual_failover_timeout_ms + 1000);
}

static void receive_claim_of_d(struct fixture *f) {
    struct wire_header header;
    fixture_header(f, 'd', WIRE_PONG, &header);
    header.replica_of = (struct node_id){{0}};
    header.config_epoch = header.current_epoch = 4;
    fixture_receive(f, BUS_LINK_NONE, &header, nothing);
}

Test(manual_failover, writes_stay_paused_until_the_late_claim_of_the_winner) {
    struct fixture f;
    start_without_result(&f);
    receive_claim_of_d(&f);
    cr_assert(resumes(&f) && !bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

Test(manual_failover, writes_resume_when_the_replica_answers_a_ping_from_after_the_timeout) {
    struct fixture f;
    struct wire_message ping;
    start_without_result(&f);
    fixture_pong(&f, 'd');
    cr_assert_not(resumes(&f), "the answer may be from before its election");
    cr_assert(fixture_sent(&f, 'd', WIRE_PING, &ping));
    cr_assert_not(ping.header.message_flags[0] & WIRE_PAUSED);
    fixture_pong(&f, 'd');
    cr_assert(resumes(&f) && bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

Test(manual_failover, writes_resume_when_the_replica_refuses_connections) {
    struct fixture f;
    start_without_result(&f);
    fixture_die(&f, 'd');
    cr_assert(resumes(&f));
    fixture_end(&f);
}

Test(manual_failover, the_wait_for_the_result_is_limited) {
    struct fixture f;
    start_without_result(&f);
    assert_paused_for(&f, f.config.manual_failover_timeout_ms - 1000);
    fixture_live(&f, BUS_TICK_MS, "d");
    cr_assert(resumes(&f));
    fixture_end(&f);
}

/* A path that loses packets may hide the vote request and the claim. */
Test(manual_failover, without_a_vote_request_writes_resume_when_most_voters_show_no_election) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    receive_from_d(&f, WIRE_MFSTART);
    assert_paused_for(&f, f.config.manual_failover_timeout_ms);
    fixture_tick(&f);
    cr_assert_not(resumes(&f));
    fixture_pong(&f, 'b');
    cr_assert(resumes(&f) && bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

static void receive_epoch_of_b(struct fixture *f) {
    struct wire_header header;
    fixture_header(f, 'b', WIRE_PONG, &header);
    header.current_epoch = 4;
    fixture_receive(f, BUS_LINK_NONE, &header, nothing);
    cr_assert_not(resumes(f));
}

Test(manual_failover, without_a_vote_request_writes_stay_paused_if_a_voter_has_a_new_epoch) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    receive_from_d(&f, WIRE_MFSTART);
    assert_paused_for(&f, f.config.manual_failover_timeout_ms);
    fixture_tick(&f);
    receive_epoch_of_b(&f);
    assert_paused_for(&f, 1000);
    receive_claim_of_d(&f);
    cr_assert(resumes(&f) && !bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

/* It has read neither the vote request nor the claim. */
Test(manual_failover, a_primary_that_was_suspended_past_the_timeout_awaits_the_result) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    receive_from_d(&f, WIRE_MFSTART);
    f.now.mono_ms += f.config.manual_failover_timeout_ms + 1;
    fixture_tick(&f);
    cr_assert_not(resumes(&f));
    receive_epoch_of_b(&f);
    assert_paused_for(&f, 1000);
    receive_claim_of_d(&f);
    cr_assert(resumes(&f) && !bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

/* ---- Missed epochs ---- */

Test(manual_failover, a_replica_with_an_old_epoch_gets_an_update) {
    struct fixture f;
    struct wire_header header;
    struct wire_message message;
    fixture_start(&f, fixture_three_primaries);
    fixture_header(&f, 'e', WIRE_PING, &header);
    header.config_epoch = 1; /* Its primary b has epoch 2. */
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    cr_assert(fixture_sent(&f, 'e', WIRE_UPDATE, &message));
    cr_assert_eq(message.update.node.text[0], 'b');
    cr_assert_eq(message.update.config_epoch, 2u);

    fixture_header(&f, 'e', WIRE_VOTE_REQUEST, &header);
    header.config_epoch = 1;
    header.current_epoch = 4;
    header.message_flags[0] = WIRE_FORCE_VOTE;
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    cr_assert(!fixture_sent(&f, 'e', WIRE_VOTE, NULL));
    cr_assert(fixture_sent(&f, 'e', WIRE_UPDATE, &message));
    cr_assert_eq(message.update.node.text[0], 'b');
    fixture_end(&f);
}

Test(manual_failover, a_candidate_that_learns_its_primarys_epoch_requests_votes_again) {
    struct fixture f;
    static uint8_t payload[WIRE_UPDATE_SIZE - WIRE_HEADER_SIZE];
    uint8_t slots[BUS_SLOT_BYTES];
    struct bus_node_view view;
    struct wire_header header;
    struct node_id id = fixture_id('b');
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert_neq(fixture_wait_for_request(&f, 2000), UINT64_MAX);
    fixture_view(&f, 'b', &view);
    memcpy(slots, view.slots, sizeof(slots));
    wire_put_update(payload, 4, &id, slots);
    fixture_header(&f, 'c', WIRE_UPDATE, &header);
    fixture_receive(&f, BUS_LINK_NONE, &header, bytes_of(payload, sizeof(payload)));
    cr_assert_leq(fixture_wait_for_request(&f, 2000), 1200u, "not after four timeouts");
    fixture_end(&f);
}
