#include <criterion/criterion.h>

#include "clusterbus/raft/message.h"
#include "clusterbus/raft/test_cluster.h"

#define SETTLE_MS 3000u

static struct test_cluster *cluster;

static void destroy(void) {
    test_cluster_destroy(cluster);
}

TestSuite(raft, .fini = destroy);

/* Node 0 leads. */
static void start(int node_count, int voter_count) {
    cluster = test_cluster_create(1, node_count, voter_count);
    test_run(cluster, 150);
    cr_assert_eq(test_leader(cluster), 0);
}

static const struct raft_stored *stored(int node) {
    return raft_stored_view(cluster->nodes[node].raft);
}

static bool has_last_command(int node) {
    return cluster->nodes[node].last_command == cluster->command_count;
}

/* Whether a command that is proposed at this node is applied there. */
static bool commits(int node) {
    test_propose(cluster, node);
    test_run(cluster, 150);
    return has_last_command(node);
}

/* Hands node `to` a message in the name of node `from`. */
static enum status inject(int from, int to, struct raft_message message) {
    message.log = stored(from)->log;
    message.from_file_id = test_id(cluster, from).file_id;
    struct buffer bytes = {0};
    raft_message_encode(&message, &bytes);
    enum status status = test_step(cluster, to,
                                   (struct raft_input){.type = RAFT_INPUT_MESSAGE,
                                                       .node = cluster->nodes[from].id,
                                                       .bytes = buffer_view(&bytes)});
    buffer_deinit(&bytes);
    return status;
}

static bool has_diverged(int node) {
    return raft_status(cluster->nodes[node].raft).has_diverged;
}

Test(raft, a_learner_proposes_and_all_apply) {
    start(5, 3);
    cr_assert(commits(4));
    for (int i = 0; i < 5; i++)
        cr_assert(has_last_command(i));
}

Test(raft, a_single_voter_commits_alone_and_leads_at_once_after_a_restart) {
    start(1, 1);
    cr_assert(commits(0));
    test_crash(cluster, 0);
    test_start(cluster, 0);
    test_run(cluster, 4 * TEST_TICK_MS);
    cr_assert(has_last_command(0));
}

Test(raft, learners_are_no_quorum_and_the_leader_steps_down) {
    start(5, 3);
    test_crash(cluster, 1);
    test_crash(cluster, 2);
    cr_assert_not(commits(0));
    test_run(cluster, 2 * TEST_ELECTION_MS);
    cr_assert_eq(test_leader(cluster), -1);
    cr_assert_eq(test_propose(cluster, 0), STATUS_AGAIN);
}

Test(raft, a_learner_forgets_a_leader_that_has_stepped_down) {
    start(4, 3);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(test_propose(cluster, 3), STATUS_OK);
    test_crash(cluster, 1);
    test_crash(cluster, 2);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(test_propose(cluster, 3), STATUS_AGAIN);
}

Test(raft, an_isolated_voter_does_not_disturb_the_leader) {
    start(3, 3);
    uint64_t term = stored(0)->term;
    cluster->is_cut[0][2] = true; // It still reaches both others.
    test_run(cluster, SETTLE_MS);
    test_isolate(cluster, 2, false);
    test_run(cluster, SETTLE_MS);
    cr_assert(test_leader(cluster) == 0 && stored(2)->term == term);
}

Test(raft, a_broken_link_to_the_leader_saves_the_election_timeout) {
    start(3, 3);
    test_crash(cluster, 0);
    struct raft_input down = {.type = RAFT_INPUT_LINK_DOWN, .node = cluster->nodes[0].id};
    test_step(cluster, 1, down);
    test_run(cluster, 2 * TEST_TICK_MS);
    test_step(cluster, 2, down);
    test_run(cluster, TEST_ELECTION_MS - 6 * TEST_TICK_MS);
    cr_assert_gt(test_leader(cluster), 0);
}

Test(raft, an_idle_learner_gets_few_messages_and_one_for_a_new_link) {
    start(4, 3);
    uint32_t count = cluster->nodes[3].received_count;
    test_run(cluster, 5 * TEST_LEARNER_HEARTBEAT_MS);
    cr_assert_eq(cluster->nodes[3].received_count, count + 5);
    test_crash(cluster, 3);
    test_start(cluster, 3);
    test_step(cluster, 0,
              (struct raft_input){.type = RAFT_INPUT_LINK_UP, .node = cluster->nodes[3].id});
    test_run(cluster, TEST_TICK_MS);
    cr_assert(commits(3));
}

Test(raft, a_node_behind_the_snapshot_gets_it) {
    start(3, 3);
    test_isolate(cluster, 2, true);
    cr_assert(commits(0));
    test_compact(cluster, 0);
    cr_assert_eq(stored(0)->entries.count, 0);
    test_isolate(cluster, 2, false);
    test_run(cluster, SETTLE_MS);
    cr_assert(has_last_command(2) && cluster->nodes[2].restore_count == 2);
}

Test(raft, nothing_commits_before_a_majority_has_written_it) {
    start(3, 3);
    cluster->nodes[0].is_disk_stalled = cluster->nodes[1].is_disk_stalled = true;
    cr_assert_not(commits(0));
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(test_leader(cluster), 0); // Heartbeats wait for no disk.
    cluster->nodes[1].is_disk_stalled = false;
    test_run(cluster, 100);
    cr_assert(has_last_command(0));
}

Test(raft, a_node_with_a_full_disk_follows_and_counts_again_later) {
    start(3, 3);
    cluster->nodes[2].is_disk_full = true;
    cr_assert(commits(2));
    cr_assert(raft_status(cluster->nodes[2].raft).is_write_failing);
    test_crash(cluster, 1);
    cr_assert_not(commits(0));
    cluster->nodes[2].is_disk_full = false;
    test_run(cluster, SETTLE_MS);
    cr_assert(has_last_command(0));
}

Test(raft, disks_slower_than_the_election_timeout_still_elect) {
    start(3, 3);
    cluster->nodes[1].write_ms = cluster->nodes[2].write_ms = 5 * TEST_ELECTION_MS;
    test_crash(cluster, 0);
    test_run(cluster, 10 * SETTLE_MS);
    cr_assert_gt(test_leader(cluster), 0);
}

Test(raft, a_node_that_lost_its_file_elects_no_leader_without_committed_entries) {
    start(3, 3);
    test_isolate(cluster, 2, true);
    cr_assert(commits(0));
    test_crash(cluster, 0);
    test_lose_file(cluster, 1);
    test_start(cluster, 1);
    test_isolate(cluster, 2, false);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(test_leader(cluster), -1);
    test_start(cluster, 0);
    test_run(cluster, SETTLE_MS);
    cr_assert(has_last_command(1) && has_last_command(2));
}

Test(raft, a_node_without_its_file_votes_again_as_a_new_server) {
    start(3, 3);
    struct raft_id old = test_id(cluster, 1);
    test_lose_file(cluster, 1);
    test_start(cluster, 1);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 1)), STATUS_OUT_OF_RANGE);
    cr_assert_eq(test_toggle(cluster, 0, old), STATUS_OK);
    test_run(cluster, 100);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 1)), STATUS_OK);
    test_run(cluster, 100);
    test_crash(cluster, 0);
    test_run(cluster, SETTLE_MS);
    cr_assert(commits(1));
}

Test(raft, voters_change_one_at_a_time_and_only_to_a_working_set) {
    start(6, 3);
    cr_assert_eq(test_toggle(cluster, 1, test_id(cluster, 3)), STATUS_AGAIN);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 3)), STATUS_OK);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 4)), STATUS_BUSY);
    test_run(cluster, 100);
    test_crash(cluster, 5);
    test_crash(cluster, 3);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 5)), STATUS_BUSY);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 2)), STATUS_OK);
    test_run(cluster, 100);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 1)), STATUS_BUSY);
}

Test(raft, voters_that_have_just_died_are_no_part_of_the_next_majority) {
    start(5, 5);
    test_crash(cluster, 3);
    test_crash(cluster, 4);
    cr_assert_eq(test_propose(cluster, 0), STATUS_OK);
    test_run(cluster, TEST_ELECTION_MS);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 2)), STATUS_BUSY);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 4)), STATUS_OK);
}

Test(raft, a_leader_changes_no_voters_before_it_has_committed) {
    start(4, 4);
    test_crash(cluster, 0);
    for (int i = 0; i < 1000 && test_leader(cluster) < 0; i++)
        test_run(cluster, TEST_TICK_MS);
    int leader = test_leader(cluster);
    int slow = leader == 1 ? 2 : 1;
    cluster->nodes[slow].is_disk_stalled = true;
    test_run(cluster, 100); // Two of four have the leader's entry, and would be two of three.
    cr_assert_eq(test_toggle(cluster, leader, test_id(cluster, 0)), STATUS_BUSY);
    cluster->nodes[slow].is_disk_stalled = false;
    test_run(cluster, 100);
    cr_assert_eq(test_toggle(cluster, leader, test_id(cluster, 0)), STATUS_OK);
}

Test(raft, an_election_waits_for_disks_that_are_slower_than_its_timeout) {
    start(3, 3);
    uint64_t term = raft_stored_view(cluster->nodes[1].raft)->term;
    cluster->nodes[2].is_disk_stalled = true;
    test_crash(cluster, 0);
    test_step(cluster, 2,
              (struct raft_input){.type = RAFT_INPUT_LINK_DOWN, .node = cluster->nodes[0].id});
    test_step(cluster, 1,
              (struct raft_input){.type = RAFT_INPUT_LINK_DOWN, .node = cluster->nodes[0].id});
    test_run(cluster, 10 * TEST_ELECTION_MS);
    cluster->nodes[2].is_disk_stalled = false;
    test_run(cluster, TEST_ELECTION_MS);
    cr_assert_geq(test_leader(cluster), 1);
    cr_assert_eq(raft_stored_view(cluster->nodes[1].raft)->term, term + 1);
}

Test(raft, a_leader_that_removes_itself_finishes_that_after_a_partition) {
    start(2, 2);
    test_isolate(cluster, 1, true);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 0)), STATUS_OK);
    test_run(cluster, SETTLE_MS);
    test_isolate(cluster, 1, false);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(test_leader(cluster), 1);
    cr_assert(commits(0));
}

Test(raft, a_new_voter_votes_before_it_knows_that_it_is_one) {
    start(4, 3);
    test_isolate(cluster, 3, true);
    cr_assert_eq(test_toggle(cluster, 0, test_id(cluster, 3)), STATUS_OK);
    test_run(cluster, 100);
    test_crash(cluster, 0);
    test_isolate(cluster, 3, false);
    test_run(cluster, SETTLE_MS);
    cr_assert(commits(3));
}

Test(raft, the_best_log_wins_although_its_term_is_behind) {
    start(3, 3);
    test_isolate(cluster, 2, true);
    cr_assert(commits(0));
    struct raft_message later = {.type = RAFT_MESSAGE_NO_LOG, .term = stored(0)->term + 5};
    cr_assert_eq(inject(0, 2, later), STATUS_OK);
    test_crash(cluster, 0);
    test_isolate(cluster, 2, false);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(test_leader(cluster), 1);
}

Test(raft, a_learner_with_a_later_term_follows_again) {
    start(4, 3);
    struct raft_message later = {.type = RAFT_MESSAGE_NO_LOG, .term = stored(0)->term + 5};
    cr_assert_eq(inject(0, 3, later), STATUS_OK);
    test_run(cluster, SETTLE_MS);
    cr_assert(commits(3));
}

Test(raft, a_late_snapshot_from_a_lost_file_is_not_taken) {
    cluster = test_cluster_create(1, 3, 3);
    test_run(cluster, 2 * TEST_TICK_MS);
    cr_assert(cluster->nodes[0].received_count > 0 && stored(1)->log.generation == 0);
    test_lose_file(cluster, 0);
    test_start(cluster, 0);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(stored(1)->log.generation, 0);
}

Test(raft, the_log_outlives_a_founder_that_reached_one_voter) {
    cluster = test_cluster_create(1, 4, 3);
    test_isolate(cluster, 2, true);
    test_run(cluster, 3 * TEST_TICK_MS);
    test_crash(cluster, 0);
    cr_assert(stored(1)->log.generation == 1 && stored(2)->log.generation == 0);
    test_isolate(cluster, 2, false);
    test_run(cluster, SETTLE_MS);
    cr_assert(commits(3));
}

Test(raft, an_ended_log_is_not_taken_again) {
    start(3, 3);
    struct raft_input found = {
        .type = RAFT_INPUT_FOUND, .generation = 2, .voters = &cluster->voters};
    cr_assert_eq(test_step(cluster, 2, found), STATUS_EXISTS);
    test_step(cluster, 2, (struct raft_input){.type = RAFT_INPUT_END, .generation = 1});
    test_run(cluster, 100);
    test_crash(cluster, 2);
    test_start(cluster, 2);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(stored(2)->entries.snapshot.index, 0);
    found.generation = 1;
    cr_assert_eq(test_step(cluster, 2, found), STATUS_STALE_EPOCH);
}

Test(raft, two_logs_never_merge) {
    start(3, 3);
    test_step(cluster, 2, (struct raft_input){.type = RAFT_INPUT_END, .generation = 1});
    cluster->nodes[2].checked_index = 0;
    uint64_t state[] = {1, 0};
    cr_assert_eq(test_step(cluster, 2,
                           (struct raft_input){.type = RAFT_INPUT_FOUND,
                                               .generation = 2,
                                               .voters = &cluster->voters,
                                               .bytes = bytes_of(state, sizeof(state))}),
                 STATUS_OK);
    test_run(cluster, SETTLE_MS);
    cr_assert(commits(0));
    cr_assert(stored(0)->log.generation == 1 && stored(2)->entries.count == 0);
}

Test(raft, a_message_that_contradicts_a_commit_is_refused) {
    start(3, 3);
    cr_assert(commits(0));
    test_isolate(cluster, 1, true);
    struct buffer entry = {0};
    raft_entry_encode(&(struct raft_entry){.term = 9}, &entry);
    struct raft_message append = {
        .type = RAFT_MESSAGE_APPEND, .term = 9, .index = 1, .data = buffer_view(&entry)};
    cr_assert_eq(inject(0, 1, append), STATUS_BAD_FORMAT);
    cr_assert_eq(stored(1)->entries.count, 2);
    cr_assert(has_diverged(1));
    buffer_deinit(&entry);
}

Test(raft, another_entry_with_the_same_index_and_term_is_a_divergence) {
    start(3, 3);
    struct buffer entry = {0};
    uint64_t term = stored(0)->term;
    raft_entry_encode(&(struct raft_entry){term, RAFT_ENTRY_COMMAND, BYTES_LITERAL("x")}, &entry);
    struct raft_message append = {
        .type = RAFT_MESSAGE_APPEND, .term = term, .index = 1, .data = buffer_view(&entry)};
    cr_assert_eq(inject(0, 1, append), STATUS_BAD_FORMAT);
    cr_assert(has_diverged(1));
    test_step(cluster, 1, (struct raft_input){.type = RAFT_INPUT_END, .generation = 1});
    cr_assert_not(has_diverged(1));
    buffer_deinit(&entry);
}

Test(raft, a_follower_ahead_of_its_leader_is_a_divergence) {
    start(3, 3);
    struct raft_message reply = {
        .type = RAFT_MESSAGE_APPEND_REPLY, .term = stored(0)->term, .index = 9};
    inject(1, 0, reply);
    cr_assert(has_diverged(0));
}

Test(raft, proposals_are_bounded) {
    start(3, 3);
    static const uint8_t big[RAFT_COMMAND_MAX_BYTES + 1];
    struct raft_input input = {.type = RAFT_INPUT_PROPOSE, .bytes = bytes_of(big, sizeof(big))};
    cr_assert_eq(test_step(cluster, 0, input), STATUS_TOO_BIG);
    input.bytes.len = 200; // Several batches.
    for (uint32_t i = 0; i < RAFT_UNCOMMITTED_MAX; i++)
        cr_assert_eq(test_step(cluster, 0, input), STATUS_OK);
    cr_assert_eq(test_step(cluster, 0, input), STATUS_BUSY);
    test_run(cluster, 200);
    cr_assert(commits(1));
}

/* Figure 8 of the Raft paper: a server with an entry of a term in between could still replace it. */
Test(raft, a_majority_does_not_commit_an_entry_of_an_earlier_term) {
    start(3, 3);
    test_isolate(cluster, 0, true);
    test_crash(cluster, 1);
    test_crash(cluster, 2);
    cr_assert_eq(test_propose(cluster, 0), STATUS_OK);
    uint64_t index = raft_entries_last(&stored(0)->entries);
    test_run(cluster, SETTLE_MS);
    cr_assert_eq(test_leader(cluster), -1);
    test_isolate(cluster, 0, false);
    test_start(cluster, 1);
    for (int i = 0; i < 1000 && test_leader(cluster) < 0; i++)
        test_run(cluster, TEST_TICK_MS);
    cr_assert_eq(test_leader(cluster), 0);
    struct raft_message reply = {.type = RAFT_MESSAGE_APPEND_REPLY,
                                 .term = stored(0)->term,
                                 .is_accepted = true,
                                 .index = index,
                                 .durable_index = index};
    cr_assert_eq(inject(1, 0, reply), STATUS_OK);
    cr_assert_lt(raft_status(cluster->nodes[0].raft).commit_index, index);
}

/* The new leader has committed another entry at the index of the old leader's last one. */
Test(raft, a_heartbeat_commits_only_entries_that_it_has_matched) {
    start(3, 3);
    uint64_t matched = raft_entries_last(&stored(0)->entries);
    test_isolate(cluster, 0, true);
    cr_assert_eq(test_propose(cluster, 0), STATUS_OK);
    struct raft_message heartbeat = {.type = RAFT_MESSAGE_APPEND,
                                     .term = stored(0)->term + 1,
                                     .index = matched,
                                     .index_term = stored(0)->term,
                                     .commit_index = matched + 1};
    cr_assert_eq(inject(1, 0, heartbeat), STATUS_OK);
    cr_assert_eq(raft_status(cluster->nodes[0].raft).commit_index, matched);
}

Test(raft, a_message_in_the_receivers_own_name_is_refused) {
    start(3, 3);
    struct raft_message message = {.type = RAFT_MESSAGE_APPEND, .term = 9};
    cr_assert_eq(inject(0, 0, message), STATUS_BAD_FORMAT);
    cr_assert_eq(test_leader(cluster), 0);
}

Test(raft, a_founder_must_be_one_of_the_voters) {
    start(4, 3);
    test_step(cluster, 3, (struct raft_input){.type = RAFT_INPUT_END, .generation = 1});
    struct raft_input found = {
        .type = RAFT_INPUT_FOUND, .generation = 2, .voters = &cluster->voters};
    cr_assert_eq(test_step(cluster, 3, found), STATUS_OUT_OF_RANGE);
}
