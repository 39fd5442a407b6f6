/* Elections that commit when the reason for the candidacy has ended. */
#include <criterion/criterion.h>

#include "clusterbus/test_fixture.h"

/* I am a, a replica of d with its data, in a shard that does not confirm. */
static void start(struct fixture *f) {
    fixture_start_with_log(f, 'd');
    fixture_commit(f, TOPOLOGY_SET_CONFIRMING, 'd', 'd', false);
    f->facts.repl_offset = 100;
    fixture_link_primary(f);
    fixture_tick(f);
}

static void start_manual_failover(struct fixture *f) {
    struct wire_header header;
    cr_assert_eq(fixture_command(f, (struct bus_command){.type = BUS_COMMAND_FAILOVER}), BUS_OK);
    fixture_header(f, 'd', WIRE_PING, &header);
    header.message_flags[1] |= WIRE_SPEAKS_LOG;
    header.repl_offset = 100;
    fixture_receive_pause(f, header);
    cr_assert(bus_is_changing_primary(f->bus));
}

static bool wins(struct fixture *f) {
    fixture_commit(f, TOPOLOGY_ELECT, 'a', 'a', false);
    return fixture_effect(f, BUS_EFFECT_BECOME_PRIMARY) != NULL;
}

/* The log has no primary for the shard afterwards, so the former one can be elected again. */
static void assert_declines(struct fixture *f) {
    struct bus_member_view me;
    struct node_id id = fixture_id('a');
    cr_assert(!wins(f));
    cr_assert(!bus_is_changing_primary(f->bus));
    fixture_commit(f, TOPOLOGY_RESTART, 'a', 'a', false);
    cr_assert(bus_member_view(f->bus, &id, &me));
    cr_assert_str_eq(me.standing, "restarted");
    fixture_commit(f, TOPOLOGY_ELECT, 'd', 'd', false);
    cr_assert(!bus_epochs_view(f->bus).is_primary);
    cr_assert_eq(fixture_owner(f, 0), 'd');
}

Test(candidacy, a_replica_outside_the_set_is_promoted_if_it_still_has_its_data) {
    struct fixture f;
    start(&f);
    fixture_commit(&f, TOPOLOGY_REMOVE_IN_SYNC, 'd', 'a', false);
    cr_assert(wins(&f));
    fixture_end(&f);
}

Test(candidacy, a_winner_whose_synchronisation_has_deleted_its_data_declines) {
    struct fixture f;
    start(&f);
    fixture_commit(&f, TOPOLOGY_REMOVE_IN_SYNC, 'd', 'a', false);
    f.facts.data_are_incomplete = true;
    assert_declines(&f);
    fixture_end(&f);
}

Test(candidacy, allow_data_loss_promotes_a_winner_without_data) {
    struct fixture f;
    start(&f);
    f.config.allow_data_loss = f.facts.data_are_incomplete = true;
    bus_set_facts(f.bus, &f.facts);
    bus_step(f.bus, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &f.config}, f.now,
             &f.rng, &f.effects);
    cr_assert(wins(&f));
    fixture_end(&f);
}

/* I am outside the in-sync set of a confirming shard, and take my primary for failed. */
static void force_from_outside(struct fixture *f, enum bus_command_type type) {
    start(f);
    fixture_commit(f, TOPOLOGY_SET_CONFIRMING, 'd', 'd', true);
    fixture_commit(f, TOPOLOGY_REMOVE_IN_SYNC, 'd', 'a', false);
    fixture_receive_fail(f, 'b', 'd');
    cr_assert_eq(fixture_command(f, (struct bus_command){.type = type}), BUS_OK);
}

Test(candidacy, an_operators_force_overrides_the_set_if_no_member_is_alive) {
    struct fixture f;
    struct topology_entry entry;
    force_from_outside(&f, BUS_COMMAND_FAILOVER_FORCE);
    cr_assert(fixture_proposed(&f, TOPOLOGY_ELECT, &entry));
    cr_assert(entry.flag);
    fixture_end(&f);
}

/* The primary may be alive, and needs no grant from this replica to serve reads. */
Test(candidacy, a_handover_at_shutdown_waits_until_the_replica_is_in_sync) {
    struct fixture f;
    struct topology_entry entry;
    force_from_outside(&f, BUS_COMMAND_FAILOVER_UNATTENDED);
    cr_assert(!fixture_proposed(&f, TOPOLOGY_ELECT, &entry));
    cr_assert(!fixture_wait_for_proposal(&f, TOPOLOGY_ELECT, 200, &entry));
    fixture_commit(&f, TOPOLOGY_ADD_IN_SYNC, 'd', 'a', false);
    cr_assert(fixture_proposed(&f, TOPOLOGY_ELECT, &entry));
    cr_assert(!entry.flag);
    fixture_end(&f);
}

/* The leader may not know whose link it came on. */
Test(candidacy, a_proposal_that_is_repeated_comes_with_a_ping) {
    struct fixture f;
    start(&f);
    start_manual_failover(&f);
    fixture_pong(&f, 'b');
    f.now.mono_ms += 501;
    fixture_commit(&f, TOPOLOGY_BUMP_EPOCH, 'c', 'c', false);
    cr_assert(fixture_sent(&f, 'b', WIRE_PING, NULL));
    f.now.mono_ms += 501;
    fixture_commit(&f, TOPOLOGY_BUMP_EPOCH, 'c', 'c', false);
    cr_assert(fixture_sent(&f, 'b', WIRE_PONG, NULL), "also while that ping is unanswered");
    fixture_end(&f);
}

Test(candidacy, a_manual_failover_that_commits_in_time_takes_effect) {
    struct fixture f;
    start(&f);
    start_manual_failover(&f);
    cr_assert(wins(&f));
    fixture_end(&f);
}

Test(candidacy, a_manual_failover_that_commits_after_its_timeout_is_declined) {
    struct fixture f;
    start(&f);
    start_manual_failover(&f);
    f.now.mono_ms += f.config.manual_failover_timeout_ms + 1;
    assert_declines(&f);
    cr_assert(wins(&f), "that does not spoil a later election");
    fixture_end(&f);
}

/* A rival that reads "has applied it, and does not stand" goes first, with less data. */
Test(candidacy, a_restarted_node_never_reports_its_new_index_with_its_old_flags) {
    struct fixture f;
    struct wire_message pong;
    struct wire_log_status reported;
    struct bus_log_view log;
    start(&f);
    start_manual_failover(&f);
    f.now.mono_ms += f.config.manual_failover_timeout_ms + 1;
    cr_assert(!wins(&f));
    fixture_commit(&f, TOPOLOGY_RESTART, 'a', 'a', false);
    bus_log_view(f.bus, &log);
    cr_assert(fixture_sent(&f, 'b', WIRE_PONG, &pong) && wire_find_log_status(&pong, &reported));
    cr_assert(reported.applied_index < log.applied_index || reported.flags & WIRE_LOG_IS_ELIGIBLE);
    fixture_end(&f);
}

Test(candidacy, a_primary_that_never_saw_its_replacement_refuses_its_held_replies) {
    const struct fixture_entry elections[] = {{TOPOLOGY_ELECT, 'd', 'd', false},
                                              {TOPOLOGY_ELECT, 'a', 'a', false}};
    struct fixture f;
    fixture_start_with_log(&f, 'a');
    fixture_advance(&f, 2000);
    fixture_commit(&f, TOPOLOGY_BUMP_EPOCH, 'c', 'c', false);
    cr_assert_eq(fixture_count(&f, BUS_EFFECT_REFUSE_HELD), 0);
    fixture_commit_all(&f, elections, 2);
    cr_assert_eq(fixture_count(&f, BUS_EFFECT_BECOME_REPLICA), 0);
    cr_assert_eq(fixture_count(&f, BUS_EFFECT_REFUSE_HELD), 1);
    fixture_end(&f);
}

static void receive_empty_status(struct fixture *f, char sender, uint64_t applied_index) {
    struct wire_log_status status = fixture_log_status(sender);
    status.applied_index = applied_index;
    fixture_receive_status(f, sender, status);
}

static bool reports_eligibility(struct fixture *f) {
    struct wire_message pong;
    struct wire_log_status reported;
    fixture_tick(f);
    receive_empty_status(f, 'c', 0);
    cr_assert(fixture_sent(f, 'c', WIRE_PONG, &pong) && wire_find_log_status(&pong, &reported));
    return reported.flags & WIRE_LOG_IS_ELIGIBLE;
}

Test(candidacy, an_empty_node_is_a_candidate_only_after_the_others_report_no_data) {
    struct fixture f;
    struct bus_log_view log;
    fixture_start_with_log(&f, 'd');
    const struct fixture_entry move[] = {{TOPOLOGY_FORGET, 'd', 'd', false},
                                         {TOPOLOGY_NEW_SHARD, 'a', 'f', true},
                                         {TOPOLOGY_REPLICATE, 'a', 'b', false}};
    fixture_commit_all(&f, move, ARRAY_COUNT(move));
    receive_empty_status(&f, 'e', 20);
    fixture_commit(&f, TOPOLOGY_FORGET, 'b', 'b', false);
    cr_assert(!reports_eligibility(&f), "e may have been synchronised since");
    bus_log_view(f.bus, &log);
    receive_empty_status(&f, 'e', log.applied_index);
    cr_assert(reports_eligibility(&f));
    fixture_end(&f);
}

/* I am outside the set, and d has restarted. Returns what d reports when it is ahead of me. */
static struct wire_log_status restart_primary(struct fixture *f) {
    struct bus_log_view log;
    struct wire_log_status status = fixture_log_status('d');
    fixture_commit(f, TOPOLOGY_REMOVE_IN_SYNC, 'd', 'a', false);
    fixture_commit(f, TOPOLOGY_RESTART, 'd', 'd', false);
    bus_log_view(f->bus, &log);
    status.applied_index = log.applied_index;
    status.incarnation++;
    status.flags |= WIRE_LOG_IS_ELIGIBLE;
    status.term = status.offset = 1000;
    return status;
}

Test(candidacy, a_replica_without_keys_is_no_candidate_while_another_node_may_be_ahead) {
    struct fixture f;
    start(&f);
    struct wire_log_status status = restart_primary(&f);
    cr_assert(!reports_eligibility(&f), "d has not said what it has");
    fixture_receive_status(&f, 'd', status);
    cr_assert(!reports_eligibility(&f));
    status.term = status.offset = 0;
    fixture_receive_status(&f, 'd', status);
    cr_assert(reports_eligibility(&f));
    fixture_end(&f);
}

Test(candidacy, a_replica_that_missed_an_election_is_a_candidate_only_if_chosen) {
    struct fixture f;
    start(&f);
    f.key_count = 1;
    const struct fixture_entry missed[] = {{TOPOLOGY_REMOVE_IN_SYNC, 'd', 'a', false},
                                           {TOPOLOGY_REPLICATE, 'e', 'd', false},
                                           {TOPOLOGY_ELECT, 'e', 'e', false},
                                           {TOPOLOGY_RESTART, 'e', 'e', false}};
    fixture_commit_all(&f, missed, ARRAY_COUNT(missed));
    for (int is_chosen = 0; is_chosen <= 1; is_chosen++) {
        struct wire_header header;
        struct wire_data_status status = {.flags = is_chosen ? WIRE_DATA_CHOOSES_YOU : 0};
        uint8_t extension[WIRE_EXTENSION_SIZE(sizeof(status))];
        wire_put_data_status(extension, &status);
        fixture_header(&f, 'e', WIRE_PONG, &header);
        header.message_flags[1] |= WIRE_SPEAKS_LOG;
        header.replica_of = (struct node_id){0};
        header.extension_count = 1;
        fixture_receive(&f, BUS_LINK_NONE, &header, bytes_of(extension, sizeof(extension)));
        cr_assert_eq(reports_eligibility(&f), is_chosen);
    }
    cr_assert(wins(&f));
    cr_assert(fixture_effect(&f, BUS_EFFECT_BECOME_PRIMARY)->is_chosen);
    fixture_end(&f);
}

static void receive_choice(struct fixture *f, bool is_chosen, bool is_from_primary) {
    struct wire_header header;
    struct wire_data_status status = {.flags = is_chosen ? WIRE_DATA_CHOOSES_YOU : 0};
    uint8_t extension[WIRE_EXTENSION_SIZE(sizeof(status))];
    wire_put_data_status(extension, &status);
    fixture_header(f, 'd', WIRE_PONG, &header);
    header.replica_of = is_from_primary ? (struct node_id){0} : fixture_id('a');
    header.flags = BUS_NODE_MYSELF | (is_from_primary ? BUS_NODE_PRIMARY : BUS_NODE_REPLICA);
    header.extension_count = 1;
    fixture_receive(f, BUS_LINK_NONE, &header, bytes_of(extension, sizeof(extension)));
}

/* The successor saves only if it knows that it was chosen. */
Test(candidacy, a_choice_stands_if_the_primary_applies_the_election_first) {
    for (int is_withdrawn = 0; is_withdrawn <= 1; is_withdrawn++) {
        struct fixture f;
        start(&f);
        receive_choice(&f, true, true);
        receive_choice(&f, false, is_withdrawn);
        cr_assert(wins(&f));
        cr_assert_eq(fixture_effect(&f, BUS_EFFECT_BECOME_PRIMARY)->is_chosen, !is_withdrawn);
        fixture_end(&f);
    }
}

static bool proposes_after(struct fixture *f, struct wire_log_status status) {
    fixture_receive_status(f, 'd', status);
    if (fixture_sent(f, 'b', WIRE_LOG, NULL)) return true;
    fixture_tick(f);
    return fixture_sent(f, 'b', WIRE_LOG, NULL);
}

Test(candidacy, a_better_node_goes_first_although_it_is_still_marked_as_failed) {
    struct fixture f;
    start(&f);
    f.key_count = 1;
    fixture_receive_fail(&f, 'd', 'd');
    struct wire_log_status status = restart_primary(&f);
    for (int i = 0; i < 7; i++)
        cr_assert(!proposes_after(&f, status), "in tick %d", i);
    status.term = status.offset = 0;
    cr_assert(proposes_after(&f, status));
    fixture_end(&f);
}

Test(candidacy, a_failed_primary_is_awaited_once_the_log_shows_its_restart) {
    struct fixture f;
    start(&f);
    f.key_count = 1;
    f.facts.has_received_stream = false;
    fixture_commit(&f, TOPOLOGY_REMOVE_IN_SYNC, 'd', 'a', false);
    fixture_live(&f, FIXTURE_NT + 200, "d");
    fixture_receive_fail(&f, 'b', 'd');
    fixture_commit(&f, TOPOLOGY_RESTART, 'd', 'd', false);
    bool proposes = bus_is_changing_primary(f.bus);
    int ticks = 0;
    for (; !proposes && ticks < 50; ticks++) {
        fixture_tick(&f);
        proposes = fixture_sent(&f, 'b', WIRE_LOG, NULL);
    }
    cr_assert(proposes);
    cr_assert_geq(ticks, 5);
    fixture_end(&f);
}

/* Its file would name the older term, and lose against the winner's file with fewer writes. */
Test(candidacy, a_winner_counts_an_acknowledgement_only_from_a_replica_that_has_its_term) {
    const struct fixture_entry elections[] = {{TOPOLOGY_ELECT, 'd', 'd', false},
                                              {TOPOLOGY_ELECT, 'a', 'a', false}};
    struct bus_replica_link link = {.id = 7, .node = fixture_id('d'), .incarnation = 'd'};
    struct wire_log_status status = fixture_log_status('d');
    struct node_id id = fixture_id('a');
    struct bus_member_view me;
    struct fixture f;
    fixture_start_with_log(&f, 'a');
    fixture_advance(&f, 2000);
    f.facts.confirms_some = f.facts.confirms_all = true;
    f.facts.replicas = &link;
    f.facts.replica_count = 1;
    fixture_commit_all(&f, elections, 2);
    cr_assert(bus_member_view(f.bus, &id, &me));
    status.term = me.term - 1;
    fixture_receive_status(&f, 'd', status);
    cr_assert_eq(bus_confirmation_view(f.bus).limit_offset, 0);
    status.term = me.term;
    fixture_receive_status(&f, 'd', status);
    cr_assert_eq(bus_confirmation_view(f.bus).limit_offset, UINT64_MAX);
    cr_assert_eq(bus_confirmation_view(f.bus).link_count, 1);
    fixture_end(&f);
}

/* Otherwise it would lose against an older dump of its primary, which names the term. */
Test(candidacy, writes_give_a_replica_the_term_although_their_link_has_ended) {
    struct wire_log_status status = fixture_log_status('d');
    struct node_id id = fixture_id('a');
    struct bus_member_view me;
    struct fixture f;
    start(&f);
    fixture_commit(&f, TOPOLOGY_ELECT, 'd', 'd', false);
    fixture_tick(&f);
    cr_assert(bus_member_view(f.bus, &id, &me));
    status.term = me.term;
    status.offset = f.facts.repl_offset;
    fixture_receive_status(&f, 'd', status);
    fixture_tick(&f);
    fixture_link_primary(&f);
    f.facts.primary_link = BUS_PRIMARY_LOST;
    fixture_tick(&f);
    cr_assert_lt((uint32_t)bus_position_view(f.bus).term_id, me.term);
    f.facts.repl_offset += 30;
    fixture_tick(&f);
    cr_assert_eq((uint32_t)bus_position_view(f.bus).term_id, me.term);
    fixture_end(&f);
}

/* The log ends while d confirms writes. d then reports `offset` unless that is 0, and fails. */
static bool stands_without_log(bool was_in_sync, uint64_t offset) {
    struct fixture f;
    start(&f);
    fixture_commit(&f, TOPOLOGY_SET_CONFIRMING, 'd', 'd', true);
    if (!was_in_sync) fixture_commit(&f, TOPOLOGY_REMOVE_IN_SYNC, 'd', 'a', false);
    fixture_commit(&f, TOPOLOGY_END, 'b', 'b', false);
    cr_assert(!bus_has_log(f.bus));
    for (int i = 0; i < 2; i++) { /* The first answer may be to a ping from before. */
        if (offset != 0) fixture_pong_with_offset(&f, 'd', offset);
        fixture_tick(&f);
    }
    fixture_receive_fail(&f, 'b', 'd');
    bool stands = false;
    for (int i = 0; i < 25 && !stands; i++) {
        fixture_tick(&f);
        stands = fixture_sent(&f, '*', WIRE_VOTE_REQUEST, NULL);
    }
    fixture_end(&f);
    return stands;
}

Test(candidacy, a_replica_outside_the_set_must_catch_up_even_after_the_log_has_ended) {
    cr_assert(stands_without_log(true, 0));
    cr_assert(!stands_without_log(false, 0));
    cr_assert(!stands_without_log(false, 101));
    cr_assert(stands_without_log(false, 100));
}

Test(candidacy, a_replica_whose_restart_the_log_lacks_at_its_end_must_catch_up_too) {
    struct fixture f;
    start(&f);
    start_manual_failover(&f);
    f.now.mono_ms += f.config.manual_failover_timeout_ms + 1;
    cr_assert(!wins(&f)); /* The replica declines, which counts as a restart. */
    f.facts.confirms_some = true;
    fixture_commit(&f, TOPOLOGY_END, 'b', 'b', false);
    fixture_link_primary(&f);
    fixture_receive_fail(&f, 'b', 'd');
    for (int i = 0; i < 25; i++) {
        fixture_tick(&f);
        cr_assert(!fixture_sent(&f, '*', WIRE_VOTE_REQUEST, NULL));
    }
    fixture_end(&f);
}

Test(candidacy, an_empty_primary_waits_for_a_replica_that_took_over_as_the_log_ended) {
    struct fixture f;
    struct wire_header header;
    fixture_start_with_log(&f, 'a');
    fixture_header(&f, 'd', WIRE_PONG, &header);
    header.message_flags[1] |= WIRE_SPEAKS_LOG;
    header.replica_of = (struct node_id){0};
    fixture_receive(&f, BUS_LINK_NONE, &header, BYTES_LITERAL(""));
    fixture_commit(&f, TOPOLOGY_END, 'b', 'b', false);
    fixture_load(&f, BUS_LOADED_NOTHING);
    fixture_live(&f, FIXTURE_NT - 200, "d");
    cr_assert(bus_awaits_successor(f.bus));
    fixture_pong_with_offset(&f, 'd', 0);
    fixture_tick(&f);
    cr_assert(!bus_awaits_successor(f.bus));
    fixture_end(&f);
}

Test(candidacy, a_takeover_that_was_deferred_during_a_manual_failover_runs_after_the_demotion) {
    struct fixture f;
    struct wire_header header;
    fixture_start_with_log(&f, 'a');
    fixture_header(&f, 'd', WIRE_MFSTART, &header);
    fixture_receive(&f, BUS_LINK_NONE, &header, BYTES_LITERAL(""));
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FAILOVER_TAKEOVER}),
                 BUS_OK);
    fixture_commit(&f, TOPOLOGY_ELECT, 'd', 'd', false);
    cr_assert(!bus_epochs_view(f.bus).is_primary);
    fixture_tick(&f);
    cr_assert(bus_is_changing_primary(f.bus));
    fixture_end(&f);
}

/* d reports that it leads the shard, from an entry that this node's log has yet to get. */
static void learn_of_successor(struct fixture *f) {
    uint8_t
        extensions[WIRE_EXTENSION_SIZE(WIRE_LOG_STATUS_LEN) + WIRE_EXTENSION_SIZE(NODE_ID_LENGTH)];
    struct wire_log_status status = fixture_log_status('d');
    struct wire_header header;
    struct bus_node_view me;
    cr_assert(fixture_view(f, 'a', &me));
    status.flags |= WIRE_LOG_LEADS;
    status.term = status.applied_index = 1000;
    fixture_header(f, 'd', WIRE_PING, &header);
    header.replica_of = (struct node_id){0};
    header.extension_count = 2;
    wire_put_extension(wire_put_log_status(extensions, &status), WIRE_EXTENSION_SHARD_ID,
                       bytes_of(me.shard_id.text, NODE_ID_LENGTH));
    fixture_receive(f, BUS_LINK_NONE, &header, bytes_of(extensions, sizeof(extensions)));
    fixture_tick(f);
    cr_assert(bus_awaits_successor(f->bus));
}

Test(candidacy, requests_wait_on_a_paused_primary_that_learns_of_its_successor_before_the_log) {
    struct fixture f;
    struct wire_header header;
    fixture_start_with_log(&f, 'a');
    fixture_header(&f, 'd', WIRE_MFSTART, &header);
    fixture_receive(&f, BUS_LINK_NONE, &header, BYTES_LITERAL(""));
    cr_assert(!bus_is_changing_primary(f.bus), "reads continue during the pause");
    learn_of_successor(&f);
    cr_assert(bus_is_changing_primary(f.bus));
    fixture_commit(&f, TOPOLOGY_ELECT, 'd', 'd', false);
    cr_assert(!bus_is_changing_primary(f.bus));
    fixture_end(&f);
}

Test(candidacy, requests_do_not_wait_on_a_primary_that_was_replaced_without_a_pause) {
    struct fixture f;
    fixture_start_with_log(&f, 'a');
    learn_of_successor(&f);
    cr_assert(!bus_is_changing_primary(f.bus), "nothing bounds the time until its log catches up");
    fixture_end(&f);
}
