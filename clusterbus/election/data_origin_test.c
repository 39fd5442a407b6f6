/* Whose data a replica has, how old it is, and what that means for elections. */
#include <string.h>

#include <criterion/criterion.h>

#include "clusterbus/core/slot_map.h"
#include "clusterbus/election/restart_rule.h"
#include "clusterbus/nodes_conf.h"
#include "clusterbus/test_fixture.h"

static enum bus_result order(struct fixture *f, enum bus_command_type type) {
    return fixture_command(f, (struct bus_command){.type = type});
}

static void set_validity_factor(struct fixture *f, uint32_t factor) {
    f->config.replica_validity_factor = factor;
    bus_step(f->bus, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &f->config}, f->now,
             &f->rng, &f->effects);
}

/* The node moves from b's shard to c's. */
static void move_to_c(struct fixture *f) {
    struct node_id id = fixture_id('c');
    struct bus_command replicate = {.type = BUS_COMMAND_REPLICATE,
                                    .node = bytes_of(id.text, NODE_ID_LENGTH)};
    cr_assert_eq(fixture_command(f, replicate), BUS_OK);
}

static uint64_t offset_sent_to(struct fixture *f, char peer) {
    struct wire_header header;
    struct wire_message message;
    struct bytes none = {NULL, 0};
    fixture_header(f, peer, WIRE_PING, &header);
    fixture_receive(f, BUS_LINK_NONE, &header, none);
    cr_assert(fixture_sent(f, peer, WIRE_PONG, &message));
    return message.header.repl_offset;
}

Test(data_origin, data_of_unknown_age_counts_as_too_old) {
    struct fixture f;
    fixture_start(&f, fixture_replica); /* The clock started some seconds ago. */
    f.facts.replicates = true;
    f.facts.repl_offset = 100;
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert_eq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    set_validity_factor(&f, 0);
    cr_assert_neq(fixture_wait_for_request(&f, 5000), UINT64_MAX, "0: data are never too old");
    fixture_end(&f);
}

Test(data_origin, the_data_of_another_shard_makes_no_candidate) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    f.facts.repl_offset = 100;
    fixture_tick(&f);
    cr_assert_eq(offset_sent_to(&f, 'd'), 100u);
    f.is_slow_to_follow = true; /* The server is still linked to b. */
    move_to_c(&f);
    cr_assert_eq(offset_sent_to(&f, 'd'), 0u, "an offset of another history");
    fixture_receive_fail(&f, 'd', 'c');
    cr_assert_eq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_FORCE), BUS_FAILOVER_NO_DATA);
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_TAKEOVER), BUS_FAILOVER_NO_DATA);
    cr_assert(!bus_epochs_view(f.bus).is_primary);
    set_validity_factor(&f, 0);
    cr_assert_neq(fixture_wait_for_request(&f, 5000), UINT64_MAX, "0 means always");
    fixture_end(&f);
}

Test(data_origin, the_first_synchronisation_makes_the_data_count) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    f.facts.repl_offset = 100;
    move_to_c(&f);
    fixture_link_primary(&f); /* With the new follow_number. */
    f.facts.repl_offset = 7;
    fixture_tick(&f);
    cr_assert_eq(offset_sent_to(&f, 'd'), 7u);
    fixture_receive_fail(&f, 'd', 'c');
    cr_assert_neq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    fixture_end(&f);
}

Test(data_origin, a_link_that_came_and_went_between_two_steps_has_counted) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    move_to_c(&f);
    fixture_link_primary(&f);
    f.facts.primary_link = BUS_PRIMARY_LOST;
    fixture_receive_fail(&f, 'd', 'c');
    cr_assert_neq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    fixture_end(&f);
}

/* Restarts from the nodes.conf of before a first synchronisation with c. Returns c's term. */
static uint64_t restart_after_move(struct fixture *f) {
    struct buffer conf = {0};
    fixture_start(f, fixture_replica);
    move_to_c(f);
    nodes_conf_write(f->bus, &conf);
    buffer_append_u8(&conf, 0);
    fixture_link_primary(f);
    fixture_advance(f, 200);
    uint64_t term_id = bus_position_view(f->bus).term_id;
    fixture_end(f);
    fixture_start(f, (const char *)conf.data);
    buffer_deinit(&conf);
    return term_id;
}

Test(data_origin, the_origin_of_the_data_survives_a_restart) {
    struct fixture f;
    restart_after_move(&f);
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_FORCE), BUS_FAILOVER_NO_DATA);
    fixture_end(&f);
}

Test(data_origin, a_file_of_the_present_term_counts_although_nodes_conf_has_missed_it) {
    struct fixture f;
    fixture_load_log(&f, (struct bus_position){restart_after_move(&f), 100});
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_FORCE), BUS_OK);
    fixture_end(&f);
}

Test(data_origin, files_with_keys_of_other_shards_alone_are_another_shards) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    f.key_count = 1;
    f.first_slot_with_keys = 5461; /* b has 0 to 5460. */
    bus_step(f.bus, &(struct bus_input){.type = BUS_INPUT_DATASET_LOADED}, f.now, &f.rng,
             &f.effects);
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_FORCE), BUS_FAILOVER_NO_DATA);
    fixture_end(&f);
}

/* All keys of the primary came from a move that was aborted. */
Test(data_origin, strays_alone_are_the_shards_data_when_they_came_from_its_primary) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    f.key_count = 1;
    f.first_slot_with_keys = 16000; /* b has 0 to 5460. */
    fixture_link_primary(&f);
    fixture_tick(&f);
    f.facts.primary_link = BUS_PRIMARY_LOST;
    fixture_receive_fail(&f, 'd', 'b');
    cr_assert_neq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    fixture_end(&f);
}

Test(data_origin, a_primary_that_went_to_another_shard_is_not_followed_there_by_old_data) {
    struct fixture f;
    static uint8_t payload[WIRE_UPDATE_SIZE - WIRE_HEADER_SIZE];
    uint8_t slots[BUS_SLOT_BYTES] = {0};
    struct wire_header header;
    struct node_id id = fixture_id('b');
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    f.key_count = 1;
    fixture_tick(&f);
    f.facts.primary_link = BUS_PRIMARY_LOST;
    f.first_slot_with_keys = 16000; /* Keys of slots that b has lost since. */
    for (uint16_t slot = 5461; slot <= 10922; slot++)
        slot_bits_add(slots, slot);
    wire_put_update(payload, 9, &id, slots);
    fixture_header(&f, 'd', WIRE_UPDATE, &header);
    fixture_receive(&f, BUS_LINK_NONE, &header, bytes_of(payload, sizeof(payload)));
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_FORCE), BUS_FAILOVER_NO_DATA);
    fixture_receive_fail(&f, 'd', 'b');
    cr_assert_eq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    fixture_end(&f);
}

Test(data_origin, a_synchronisation_that_was_cut_leaves_nothing_to_take_over_with) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_link_primary(&f);
    f.facts.primary_link = BUS_PRIMARY_LOST;
    f.facts.data_are_incomplete = true;
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert_eq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_FORCE), BUS_FAILOVER_NO_DATA);
    fixture_end(&f);
}

static const char siblings[] =
    FIXTURE_LINE("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", "7000",
                 "myself,slave bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb 0 0 1 connected")
        FIXTURE_LINE("bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb", "7001",
                     "master - 0 0 1 connected 0-5460")
            FIXTURE_LINE("cccccccccccccccccccccccccccccccccccccccc", "7002",
                         "master - 0 0 2 connected 5461-10922")
                FIXTURE_LINE("dddddddddddddddddddddddddddddddddddddddd", "7003",
                             "master - 0 0 3 connected 10923-16383")
                    FIXTURE_LINE("eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee", "7004",
                                 "slave bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb 0 0 1 "
                                 "connected") "vars currentEpoch 3 lastVoteEpoch 0\n";

static void receive_data_status(struct fixture *f, char sender, struct wire_data_status status) {
    struct wire_header header;
    uint8_t extension[WIRE_EXTENSION_SIZE(sizeof(status))];
    wire_put_data_status(extension, &status);
    fixture_header(f, sender, WIRE_PONG, &header);
    header.repl_offset = status.history.offset;
    header.extension_count = 1;
    fixture_receive(f, BUS_LINK_NONE, &header, bytes_of(extension, sizeof(extension)));
}

static void follow_sibling(struct fixture *f) {
    struct wire_header header;
    fixture_start(f, siblings);
    fixture_link_primary(f);
    fixture_header(f, 'e', WIRE_PONG, &header);
    header.replica_of = (struct node_id){{0}};
    header.config_epoch = header.current_epoch = 4;
    fixture_receive(f, BUS_LINK_NONE, &header, BYTES_LITERAL(""));
    const struct bus_effect *role = fixture_effect(f, BUS_EFFECT_BECOME_REPLICA);
    cr_assert_not_null(role);
    cr_assert_eq(role->node.text[0], 'e');
    f->facts.primary_link = BUS_PRIMARY_NEVER_LINKED;
}

Test(data_origin, a_replica_that_a_replaced_primary_has_emptied_is_no_candidate) {
    static const struct {
        uint32_t keys, offset, idle_bytes;
        bool stands;
    } rows[] = {{0, 60, 0, false}, {1, 60, 0, true}, {0, 50, 0, true}, {0, 60, 10, true}};
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        struct fixture f;
        follow_sibling(&f);
        f.key_count = rows[i].keys;
        f.facts.history = (struct bus_history){.id = 6, .offset = rows[i].offset};
        f.facts.idle_bytes = rows[i].idle_bytes;
        receive_data_status(&f, 'e', (struct wire_data_status){.history = {7, 50, 6, 50}});
        fixture_receive_fail(&f, 'c', 'e');
        cr_assert_eq(fixture_wait_for_request(&f, 5000) != UINT64_MAX, rows[i].stands, "row %zu",
                     i);
        fixture_end(&f);
    }
}

/* e takes over from b. Before I have received its data, it dies as well. */
Test(data_origin, a_sibling_that_won_has_newer_data_than_this_replica) {
    struct fixture f;
    follow_sibling(&f);
    f.facts.confirms_some = true;
    fixture_receive_fail(&f, 'c', 'e');
    cr_assert_eq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    set_validity_factor(&f, 0);
    cr_assert_eq(fixture_wait_for_request(&f, 5000), UINT64_MAX, "age is not the reason");
    set_validity_factor(&f, 10);
    f.facts.confirms_some = false;
    cr_assert_neq(fixture_wait_for_request(&f, 5000), UINT64_MAX, "it has confirmed nothing");
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_FORCE), BUS_OK, "the operator may want it so");
    fixture_end(&f);
}

/* ---- The primary's address ---- */

Test(data_origin, a_primary_proves_its_address_by_answering_a_later_ping) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    f.facts.replicates = true;
    fixture_live(&f, 500, "");
    f.facts.awaits_proof_mono_ms = f.now.mono_ms;
    cr_assert_lt(bus_primary_proven_mono_ms(f.bus), f.facts.awaits_proof_mono_ms);
    fixture_tick(&f);
    cr_assert(fixture_sent(&f, 'b', WIRE_PING, NULL), "it is asked at once");
    cr_assert_lt(bus_primary_proven_mono_ms(f.bus), f.facts.awaits_proof_mono_ms);
    fixture_pong(&f, 'b');
    cr_assert_geq(bus_primary_proven_mono_ms(f.bus), f.facts.awaits_proof_mono_ms);
    f.is_slow_to_follow = true;
    move_to_c(&f);
    fixture_live(&f, 500, "");
    cr_assert_eq(bus_primary_proven_mono_ms(f.bus), 0u, "the server is not connected to c yet");
    fixture_end(&f);
}

/* h answers at b's address. */
static void lose_b(struct fixture *f) {
    struct wire_header header;
    struct bus_node_view view;
    struct bytes none = {NULL, 0};
    fixture_view(f, 'b', &view);
    fixture_header(f, 'h', WIRE_PONG, &header);
    fixture_receive(f, view.out_link, &header, none);
    fixture_view(f, 'b', &view);
    cr_assert(view.flags & BUS_NODE_NOADDR);
}

Test(data_origin, the_server_is_notified_that_its_primary_is_gone) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    cr_assert(!bus_primary_is_gone(f.bus));
    lose_b(&f);
    cr_assert(bus_primary_is_gone(f.bus));
    fixture_end(&f);
}

Test(data_origin, a_primary_whose_address_was_reused_fails_by_quorum) {
    struct fixture f;
    struct bus_node_view view;
    struct wire_message message;
    struct wire_gossip entry = {0};
    fixture_start(&f, fixture_three_primaries);
    lose_b(&f);
    fixture_live(&f, FIXTURE_NT - 500, "b");
    fixture_view(&f, 'b', &view);
    cr_assert(!(view.flags & BUS_NODE_SUSPECTED), "it may live elsewhere");
    fixture_live(&f, 1000, "b");
    fixture_view(&f, 'b', &view);
    cr_assert(view.flags & BUS_NODE_SUSPECTED);
    cr_assert(!(view.flags & BUS_NODE_FAILED), "one report of three");

    struct wire_header header;
    struct bytes none = {NULL, 0};
    fixture_header(&f, 'c', WIRE_PING, &header);
    fixture_receive(&f, BUS_LINK_NONE, &header, none);
    cr_assert(fixture_sent(&f, 'c', WIRE_PONG, &message));
    bool is_reported = false;
    for (uint16_t i = 0; i < message.header.gossip_count; i++) {
        wire_gossip_at(&message, i, &entry);
        is_reported |= entry.id.text[0] == 'b' && (entry.flags & BUS_NODE_SUSPECTED);
    }
    cr_assert(is_reported, "the others need this report");

    uint8_t payload[WIRE_GOSSIP_SIZE];
    entry = (struct wire_gossip){.id = fixture_id('b'),
                                 .flags = BUS_NODE_PRIMARY | BUS_NODE_SUSPECTED | BUS_NODE_NOADDR};
    wire_put_gossip(payload, &entry);
    header.gossip_count = 1;
    fixture_receive(&f, BUS_LINK_NONE, &header, bytes_of(payload, sizeof(payload)));
    fixture_view(&f, 'b', &view);
    cr_assert(view.flags & BUS_NODE_FAILED);
    cr_assert(fixture_sent(&f, 'e', WIRE_FAIL, NULL), "its replica can become a candidate");
    fixture_end(&f);
}

/* ---- A primary without data ---- */

/* My replica d says how far it is. */
static void receive_offset(struct fixture *f, uint64_t offset) {
    struct wire_header header;
    struct bytes none = {NULL, 0};
    fixture_header(f, 'd', WIRE_PONG, &header);
    header.repl_offset = offset;
    fixture_receive(f, BUS_LINK_NONE, &header, none);
}

static bool reports_own_failure(struct fixture *f) {
    struct wire_message message;
    for (int i = 0; i < 10; i++) {
        fixture_tick(f);
        if (fixture_sent(f, 'd', WIRE_FAIL, &message)) return message.failed.text[0] == 'a';
    }
    return false;
}

Test(data_origin, a_primary_that_lost_its_data_asks_to_be_replaced) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_load(&f, BUS_LOADED_NOTHING);
    cr_assert(bus_awaits_successor(f.bus));
    receive_offset(&f, 100);
    cr_assert(reports_own_failure(&f));
    fixture_live(&f, 3000, "");
    cr_assert(!bus_is_ok(f.bus), "it serves nobody");
    cr_assert(fixture_ask_for_vote(&f, 'd', 9, 0), "its own vote may be needed");
    fixture_end(&f);
}

Test(data_origin, a_file_without_an_offset_yields_to_no_replica_that_may_lack_confirmed_writes) {
    for (int is_out_of_sync = 0; is_out_of_sync <= 1; is_out_of_sync++) {
        struct fixture f;
        fixture_start(&f, fixture_three_primaries);
        f.facts.history = (struct bus_history){7, 100, 6, 100};
        fixture_tick(&f);
        fixture_load(&f, BUS_LOADED_LOG);
        receive_data_status(
            &f, 'd',
            (struct wire_data_status){.flags = is_out_of_sync ? WIRE_DATA_IS_OUT_OF_SYNC : 0,
                                      .history = {7, 150, 6, 100}});
        cr_assert_eq(reports_own_failure(&f), !is_out_of_sync);
        fixture_end(&f);
    }
}

Test(data_origin, files_without_keys_are_data) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_load(&f, BUS_LOADED_LOG);
    cr_assert(!bus_awaits_successor(f.bus));
    fixture_end(&f);
}

Test(data_origin, a_restarted_primary_does_not_wait_for_empty_replicas) {
    struct fixture f;
    fixture_start_fresh(&f, fixture_three_primaries);
    fixture_load(&f, BUS_LOADED_NOTHING);
    fixture_live(&f, 2000, "");
    cr_assert(!bus_awaits_successor(f.bus));
    fixture_end(&f);
}

static void allow_data_loss(struct fixture *f) {
    f->config.allow_data_loss = true;
    bus_step(f->bus, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &f->config}, f->now,
             &f->rng, &f->effects);
}

Test(data_origin, a_replica_that_lost_its_files_takes_over_by_permission_only) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_load(&f, BUS_LOADED_NOTHING);
    fixture_receive_fail(&f, 'c', 'b');
    cr_assert_eq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_TAKEOVER), BUS_FAILOVER_NO_DATA);
    allow_data_loss(&f);
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_TAKEOVER), BUS_OK);
    cr_assert(bus_epochs_view(f.bus).is_primary);
    fixture_end(&f);
}

Test(data_origin, a_successor_is_waited_for_while_it_could_be_elected_and_no_longer) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_load(&f, BUS_LOADED_SNAPSHOT);
    receive_offset(&f, 100);
    fixture_live(&f, FIXTURE_NT + 500, "d");
    cr_assert(bus_awaits_successor(f.bus), "d has newer data, and may come back");
    f.now.mono_ms += 60000;
    fixture_live(&f, 500, "");
    cr_assert(bus_awaits_successor(f.bus),
              "no replica could take over while this node was suspended");
    fixture_live(&f, FIXTURE_NT * 20, "bc");
    cr_assert(bus_awaits_successor(f.bus), "nor without the voters");
    fixture_live(&f, FIXTURE_NT * 5 + 5000, "");
    cr_assert(!bus_awaits_successor(f.bus));
    fixture_end(&f);
}

Test(data_origin, a_primarys_own_fail_counts_only_while_it_waits) {
    for (int waits = 0; waits <= 1; waits++) {
        struct fixture f;
        struct bus_node_view view;
        fixture_start(&f, fixture_replica);
        receive_data_status(&f, 'b',
                            (struct wire_data_status){.flags = waits ? WIRE_DATA_IS_UNDECIDED : 0});
        fixture_receive_fail(&f, 'b', 'b');
        const struct node_id id = fixture_id('b');
        cr_assert(bus_node_find(f.bus, bytes_of(id.text, NODE_ID_LENGTH), &view));
        cr_assert_eq((view.flags & BUS_NODE_FAILED) != 0, waits);
        fixture_end(&f);
    }
}

/* I served history 7, which had branched off from 6 at offset 50. */
Test(data_origin, only_a_continuation_of_the_served_history_wins_and_only_after_a_crash) {
    static const struct {
        struct bus_history loaded, replica;
        bool is_clean, is_empty, yields;
    } rows[] = {
        {{7, 100, 0, 0}, {7, 101, 0, 0}, .yields = true},
        {{7, 100, 0, 0}, {7, 101, 0, 0}, .is_empty = true, .yields = true},
        {{7, 100, 0, 0}, {7, 101, 0, 0}, .is_clean = true},
        {{7, 100, 0, 0}, {7, 100, 0, 0}, .yields = false},
        {{5, 900, 0, 0}, {7, 0, 0, 0}, .yields = true},
        {{7, 100, 0, 0}, {5, 900, 0, 0}, .yields = false},
        {{6, 50, 0, 0}, {6, 900, 0, 0}, .yields = false},
        {{6, 40, 0, 0}, {6, 45, 0, 0}, .yields = true},
        {{5, 900, 0, 0}, {7, 60, 0, 0}, .yields = true},
        {{5, 900, 0, 0}, {7, 60, 0, 0}, .is_empty = true},
        {{7, 100, 0, 0}, {8, 900, 7, 90}, .yields = false},
        {{7, 100, 0, 0}, {8, 900, 7, 110}, .yields = true},
    };
    for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
        struct fixture f;
        fixture_start(&f, fixture_three_primaries);
        f.facts.history = (struct bus_history){7, 200, 6, 50};
        fixture_tick(&f);
        f.facts.history = rows[i].loaded;
        bus_set_facts(f.bus, &f.facts);
        const struct bus_input start = {.type = BUS_INPUT_DATASET_LOADED,
                                        .loaded = BUS_LOADED_SNAPSHOT,
                                        .has_stopped_cleanly = rows[i].is_clean};
        bus_step(f.bus, &start, f.now, &f.rng, &f.effects);
        receive_data_status(
            &f, 'd',
            (struct wire_data_status){.flags = rows[i].is_empty ? WIRE_DATA_IS_EMPTY : 0,
                                      .history = rows[i].replica});
        cr_assert_eq(reports_own_failure(&f), rows[i].yields, "row %zu", i);
        cr_assert_eq(bus_awaits_successor(f.bus), rows[i].yields, "row %zu", i);
        fixture_end(&f);
    }
}

Test(data_origin, a_continuation_waits_for_a_silent_sibling) {
    struct restart_facts facts = {.may_lack_writes = true,
                                  .replica_offset = 4,
                                  .is_replica_silent = true,
                                  .waited_ms = 100,
                                  .node_timeout_ms = 15000};
    cr_assert_eq(restart_decide(&facts), RESTART_WAIT);
    facts.waited_ms = 500;
    cr_assert_eq(restart_decide(&facts), RESTART_YIELD);
    facts.may_lack_confirmed_writes = true;
    cr_assert_eq(restart_decide(&facts), RESTART_WAIT);
    facts.is_replica_silent = false;
    cr_assert_eq(restart_decide(&facts), RESTART_YIELD);
}

/* How long I wait after b's failure, with priority 5 and offset 100, beside the sibling e. */
static uint64_t delay_beside(uint64_t priority, uint64_t offset, bool has_reported) {
    struct fixture f;
    struct buffer conf = {0};
    buffer_append_format(&conf, "%.40s 127.0.0.1:7004@17004 slave %.40s 0 0 1 connected\n%s%c",
                         fixture_id('e').text, fixture_id('b').text, fixture_replica, 0);
    fixture_start(&f, (const char *)conf.data);
    buffer_deinit(&conf);
    f.config.replica_priority = 5;
    set_validity_factor(&f, 0);
    f.facts.repl_offset = 100;
    f.facts.history = (struct bus_history){.id = 7, .offset = 100};
    const struct wire_data_status its = {.priority = priority,
                                         .history = {.id = 7, .offset = offset}};
    receive_data_status(&f, 'e', its);
    fixture_live(&f, FIXTURE_NT - 200, "be");
    fixture_receive_fail(&f, 'c', 'b');
    if (has_reported) receive_data_status(&f, 'e', its);
    uint64_t delay_ms = 0;
    for (; delay_ms < 3000 && !fixture_sent(&f, 'c', WIRE_VOTE_REQUEST, NULL);
         delay_ms += BUS_TICK_MS)
        fixture_tick(&f);
    fixture_end(&f);
    return delay_ms;
}

Test(data_origin, priority_ranks_replicas_with_equal_data_only) {
    cr_assert_lt(delay_beside(6, 100, true), 500);
    cr_assert_geq(delay_beside(4, 100, true), 1000);
    cr_assert_lt(delay_beside(4, 99, true), 500);
    cr_assert_geq(delay_beside(6, 101, true), 1000);
}

Test(data_origin, rivals_that_cannot_reach_each_other_request_votes_at_different_times) {
    cr_assert_eq(delay_beside(4, 99, false), delay_beside(6, 99, false) + 500);
}

/* Tools would take its keys for the slots' current data. */
Test(data_origin, a_primary_that_awaits_its_successor_refuses_slot_commands) {
    struct fixture f;
    struct node_id b = fixture_id('b');
    fixture_start(&f, fixture_three_primaries);
    fixture_load(&f, BUS_LOADED_SNAPSHOT);
    struct bus_command command = {.type = BUS_COMMAND_SETSLOT_MIGRATING,
                                  .node = bytes_of(b.text, NODE_ID_LENGTH)};
    cr_assert_eq(fixture_command(&f, command), BUS_AWAITS_SUCCESSOR);
    const enum bus_command_type drops[] = {BUS_COMMAND_FLUSHSLOTS, BUS_COMMAND_RESET_SOFT};
    for (size_t i = 0; i < ARRAY_COUNT(drops); i++)
        cr_assert_eq(fixture_command(&f, (struct bus_command){.type = drops[i]}),
                     BUS_AWAITS_SUCCESSOR);
    fixture_live(&f, 3000, "");
    cr_assert_eq(fixture_command(&f, command), BUS_OK);
    fixture_end(&f);
}

/* No replica was linked since the power cut, but b itself says that it has less data. */
Test(data_origin, a_primary_that_gives_up_is_replaced_by_newer_data_of_any_age) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    f.facts.replicates = true;
    f.facts.repl_offset = 100;
    struct wire_header header;
    struct node_id id = fixture_id('b');
    fixture_header(&f, 'b', WIRE_FAIL, &header);
    header.repl_offset = 100;
    fixture_receive(&f, BUS_LINK_NONE, &header, bytes_of(id.text, NODE_ID_LENGTH));
    cr_assert_eq(fixture_wait_for_request(&f, 2000), UINT64_MAX, "it has as much");
    header.repl_offset = 99;
    fixture_receive(&f, BUS_LINK_NONE, &header, bytes_of(id.text, NODE_ID_LENGTH));
    cr_assert_neq(fixture_wait_for_request(&f, 2000), UINT64_MAX);
    fixture_end(&f);
}

static uint64_t no_keys(void *context, uint16_t slot) {
    (void)context;
    (void)slot;
    return 0;
}

static uint64_t no_key(void *context) {
    (void)context;
    return 0;
}

Test(data_origin, a_primary_without_data_remembers_that_it_has_none) {
    struct fixture f;
    struct buffer conf = {0};
    fixture_start(&f, fixture_three_primaries);
    fixture_load(&f, BUS_LOADED_NOTHING);
    nodes_conf_write(f.bus, &conf);
    bus_destroy(f.bus);
    struct bus_options options = {.config = f.config,
                                  .host = {NULL, no_keys, no_key},
                                  .nodes_conf = buffer_view(&conf),
                                  .checks_invariants = true};
    cr_assert_eq(bus_create(&options, f.now, &f.rng, &f.effects, &f.bus), STATUS_OK);
    fixture_load(&f, BUS_LOADED_LOG); /* Its shutdown has left an empty file. */
    cr_assert(bus_awaits_successor(f.bus));
    buffer_deinit(&conf);
    fixture_end(&f);
}

/* -- replicas that migrate -- */

static void say_offset_of(struct fixture *f, char sender, uint64_t offset) {
    struct wire_header header;
    struct bytes none = {NULL, 0};
    fixture_header(f, sender, WIRE_PONG, &header);
    header.repl_offset = offset;
    fixture_receive(f, BUS_LINK_NONE, &header, none);
}

/* a and d are replicas of b; c has none left. */
Test(data_origin, a_replica_leaves_its_shard_only_where_others_have_the_data) {
    static const char conf[] = FIXTURE_LINE(
        "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", "7000",
        "myself,slave bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb 0 0 1 connected")
        FIXTURE_LINE("dddddddddddddddddddddddddddddddddddddddd", "7003",
                     "slave bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb 0 0 1 connected")
            FIXTURE_LINE("bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb", "7001",
                         "master - 0 0 1 connected 0-8000")
                FIXTURE_LINE(
                    "cccccccccccccccccccccccccccccccccccccccc", "7002",
                    "master - 0 0 2 connected 8001-16383") "vars currentEpoch 3 lastVoteEpoch 0\n";
    struct fixture f;
    struct bus_node_view me;
    fixture_start(&f, conf);
    f.facts.replicates = true;
    say_offset_of(&f, 'b', 7);
    say_offset_of(&f, 'd', 7);
    fixture_live(&f, 7000, "");
    fixture_view(&f, 'a', &me);
    cr_assert_eq(me.primary_id.text[0], 'b', "b may be dead, and a have the only data");
    fixture_link_primary(&f);
    say_offset_of(&f, 'd', 0);
    fixture_live(&f, 1000, "");
    fixture_view(&f, 'a', &me);
    cr_assert_eq(me.primary_id.text[0], 'b', "d has nothing yet");
    fixture_live(&f, 300, "b");
    say_offset_of(&f, 'd', 7);
    fixture_live(&f, 300, "b");
    fixture_view(&f, 'a', &me);
    cr_assert_eq(me.primary_id.text[0], 'b', "b may have died a moment ago");
    fixture_pong(&f, 'b');
    fixture_live(&f, 1000, "");
    fixture_view(&f, 'a', &me);
    cr_assert_eq(me.primary_id.text[0], 'c');
    fixture_end(&f);
}

/* d led my shard before me, and b still follows it. I have lost my data. */
static void start_as_empty_winner(struct fixture *f, const char *my_slots, const char *its_slots) {
    struct buffer conf = {0};
    struct node_id a = fixture_id('a');
    struct node_id b = fixture_id('b');
    struct node_id d = fixture_id('d');
    buffer_append_format(
        &conf,
        "%.40s 127.0.0.1:7000@17000,,shard-id=%.40s myself,master - 0 0 2 connected%s\n"
        "%.40s 127.0.0.1:7003@17003,,shard-id=%.40s master - 0 0 1 connected%s\n"
        "%.40s 127.0.0.1:7001@17001,,shard-id=%.40s slave %.40s 0 0 1 connected\n"
        "vars currentEpoch 2 lastVoteEpoch 0\n",
        a.text, a.text, my_slots, d.text, a.text, its_slots, b.text, a.text, d.text);
    buffer_append_u8(&conf, 0);
    fixture_start_fresh(f, (const char *)conf.data);
    buffer_deinit(&conf);
    fixture_load(f, BUS_LOADED_NOTHING);
}

/* Its first packet has no extension, and so no shard id. */
Test(data_origin, a_primary_without_data_waits_for_a_former_one_that_has_just_restarted) {
    struct fixture f;
    struct wire_header header;
    start_as_empty_winner(&f, " 0-16383", "");
    fixture_header(&f, 'd', WIRE_PING, &header);
    header.message_flags[2] |= WIRE_HAS_CLUSTER_ID;
    fixture_receive(&f, BUS_LINK_NONE, &header, BYTES_LITERAL(""));
    say_offset_of(&f, 'b', 0);
    fixture_live(&f, FIXTURE_NT - 200, "bd");
    cr_assert(bus_awaits_successor(f.bus));
    fixture_live(&f, 300, "bd");
    cr_assert(!bus_awaits_successor(f.bus), "for one node timeout");
    fixture_end(&f);
}

Test(data_origin, a_primary_without_data_waits_for_a_replica_that_missed_its_election) {
    struct fixture f;
    start_as_empty_winner(&f, " 0-16383", "");
    say_offset_of(&f, 'b', 100);
    fixture_live(&f, FIXTURE_NT, "");
    cr_assert(bus_awaits_successor(f.bus));
    say_offset_of(&f, 'b', 0);
    fixture_tick(&f);
    cr_assert(!bus_awaits_successor(f.bus));
    fixture_end(&f);
}

/* d led my shard before me and has kept some slots. Its replica b has d's data, not mine. */
Test(data_origin, a_primary_without_data_does_not_wait_for_the_replica_of_another_owner) {
    struct fixture f;
    start_as_empty_winner(&f, " 0-99", " 100-16383");
    say_offset_of(&f, 'b', 100);
    fixture_live(&f, 2000, "b");
    cr_assert(!bus_awaits_successor(f.bus));
    fixture_end(&f);
}

/* The replica stopped after this node had stored a later offset, so this nodes.conf is a copy. */
Test(data_origin, a_primary_with_a_restored_directory_does_not_yield) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    f.facts.history = (struct bus_history){7, 100, 0, 0};
    fixture_tick(&f);
    fixture_load(&f, BUS_LOADED_SNAPSHOT);
    receive_data_status(&f, 'd',
                        (struct wire_data_status){.history = {7, 900, 0, 0}, .stored_offset = 900});
    cr_assert(!reports_own_failure(&f) && !bus_awaits_successor(f.bus));
    fixture_end(&f);
}

/* It crashed after the dump of a synchronisation was written, and before nodes.conf recorded that. */
Test(data_origin, a_dump_of_the_primarys_history_counts_although_nodes_conf_has_missed_it) {
    struct fixture f;
    fixture_start_fresh(&f, fixture_replica);
    fixture_load(&f, BUS_LOADED_NOTHING);
    f.key_count = 1;
    f.facts.history = (struct bus_history){7, 100, 0, 0};
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_FORCE), BUS_FAILOVER_NO_DATA);
    receive_data_status(&f, 'b', (struct wire_data_status){.history = {7, 200, 0, 0}});
    cr_assert_eq(order(&f, BUS_COMMAND_FAILOVER_FORCE), BUS_OK);
    fixture_end(&f);
}
