/* How a node enters and leaves the metadata log (specification 9.9 to 9.11). */
#include <string.h>

#include <criterion/criterion.h>

#include "clusterbus/nodes_conf.h"
#include "clusterbus/slots/slots.h"
#include "clusterbus/test_fixture.h"

static struct fixture f;

static void end(void) {
    fixture_end(&f);
}

TestSuite(joining, .fini = end);

static void consent_to_log(void) {
    fixture_start_before_log(&f, 'a');
    for (const char *peer = "bcde"; *peer != '\0'; peer++)
        fixture_receive_status(&f, *peer, (struct wire_log_status){.file_id = (uint64_t)*peer});
    fixture_live(&f, FIXTURE_NT, "");
}

static bool accepts_first_snapshot(void) {
    fixture_receive_first_snapshot(&f);
    fixture_tick(&f);
    return bus_has_log(f.bus);
}

Test(joining, a_first_snapshot_that_matches_the_consent_is_accepted) {
    consent_to_log();
    cr_assert(accepts_first_snapshot());
}

Test(joining, a_first_snapshot_ends_its_log_if_a_slot_has_changed_since_the_consent) {
    consent_to_log();
    struct bus_command delete = {
        .type = BUS_COMMAND_DELSLOTS, .ranges = &(struct slot_range){7, 7}, .range_count = 1};
    cr_assert_eq(fixture_command(&f, delete), BUS_OK);
    cr_assert_not(accepts_first_snapshot());
}

Test(joining, a_first_snapshot_ends_its_log_if_it_lacks_a_known_node) {
    uint8_t gossip[WIRE_GOSSIP_SIZE];
    struct wire_header header;
    consent_to_log();
    wire_put_gossip(gossip, &(struct wire_gossip){.id = fixture_id('f'),
                                                  .ip = "127.0.0.1",
                                                  .port = 7005,
                                                  .bus_port = 17005,
                                                  .flags = BUS_NODE_PRIMARY});
    fixture_header(&f, 'b', WIRE_PONG, &header);
    header.gossip_count = 1;
    fixture_receive(&f, BUS_LINK_NONE, &header, bytes_of(gossip, sizeof(gossip)));
    cr_assert_not(accepts_first_snapshot());
}

/* The leader commits an entry that was made from the latest state. */
static void commit(struct topology_entry entry) {
    struct bus_log_view log;
    bus_log_view(f.bus, &log);
    entry.seen_index = log.applied_index;
    fixture_commit_entry(&f, &entry);
}

Test(joining, a_linked_replica_has_the_data_of_slots_that_the_log_gives_its_primary) {
    struct topology_entry assign = {.kind = TOPOLOGY_ASSIGN_SLOTS,
                                    .node = fixture_id('b'),
                                    .incarnation = 'b',
                                    .other = fixture_id('d')};
    for (uint32_t slot = 6400; slot < 6464; slot++)
        slot_set_add(&assign.slots, slot);
    fixture_start_with_log(&f, 'd');
    fixture_link_primary(&f);
    commit(assign);
    cr_assert_eq(fixture_owner(&f, 6463), 'd');
    cr_assert(slot_bits_has(f.bus->slot_state->linked, 6463));
}

/* Its status may yet show a position that outranks this replica's. */
Test(joining, a_replica_waits_for_a_primary_that_has_restarted_with_restored_files) {
    struct topology_entry entry;
    fixture_start_with_log(&f, 'd');
    f.facts.repl_offset = 100;
    fixture_link_primary(&f);
    commit((struct topology_entry){
        .kind = TOPOLOGY_RESTART, .node = fixture_id('d'), .incarnation = 5, .complete_for = 'd'});
    uint64_t waited_ms = 0;
    for (; !fixture_proposed(&f, TOPOLOGY_ELECT, &entry); waited_ms += BUS_TICK_MS) {
        cr_assert_lt(waited_ms, 6000u);
        fixture_commit_all(&f, NULL, 0); /* The leader's heartbeat. */
        fixture_live(&f, BUS_TICK_MS, "");
    }
    cr_assert_geq(waited_ms, 5000u);
}

/* The log admits this node as an empty primary, although its own tables still have slots 0 to 5460. */
static void forget_and_admit_myself(void) {
    fixture_commit(&f, TOPOLOGY_FORGET, 'a', 'a', false);
    fixture_commit(&f, TOPOLOGY_ADMIT, 'a', 'f', false);
}

Test(joining, an_admitted_primary_proposes_its_slots_if_they_have_no_owner) {
    struct topology_entry entry;
    fixture_start_with_log(&f, 'a');
    fixture_commit(&f, TOPOLOGY_FORGET, 'd', 'd', false);
    forget_and_admit_myself();
    cr_assert(fixture_proposed(&f, TOPOLOGY_ADD_SLOTS, &entry));
    cr_assert(slot_set_has(&entry.slots, 5460) && !slot_set_has(&entry.slots, 5461));
    fixture_commit_entry(&f, &entry);
    cr_assert_eq(fixture_owner(&f, 0), 'a');
}

Test(joining, an_admitted_primary_takes_the_slots_of_a_dead_shard_only_after_a_wait) {
    struct topology_entry entry;
    fixture_start_with_log(&f, 'a');
    fixture_cut(&f, 'd');
    fixture_receive_fail(&f, 'b', 'd');
    forget_and_admit_myself();
    uint64_t waited_ms = 0;
    for (; !fixture_proposed(&f, TOPOLOGY_ASSIGN_SLOTS, &entry); waited_ms += BUS_TICK_MS) {
        cr_assert_lt(waited_ms, 5000u);
        fixture_commit_all(&f, NULL, 0); /* The leader's heartbeat. */
        fixture_live(&f, BUS_TICK_MS, "d");
    }
    cr_assert_geq(waited_ms, 2500u);
    cr_assert(slot_set_has(&entry.slots, 0));
}

Test(joining, a_replica_that_missed_its_removal_and_admission_returns_to_its_primary) {
    struct topology_entry entry;
    const struct fixture_entry entries[] = {{TOPOLOGY_FORGET, 'a', 'a', false},
                                            {TOPOLOGY_ADMIT, 'a', 'f', false}};
    fixture_start_with_log(&f, 'd');
    fixture_commit_all(&f, entries, ARRAY_COUNT(entries));
    cr_assert(fixture_proposed(&f, TOPOLOGY_REPLICATE, &entry));
    cr_assert_eq(entry.other.text[0], 'd');
    cr_assert_not(bus_epochs_view(f.bus).is_primary);
}

Test(joining, a_primary_with_restored_files_declares_them_complete) {
    struct topology_entry entry;
    fixture_start_with_log(&f, 'a');
    fixture_commit(&f, TOPOLOGY_SET_CONFIRMING, 'a', 'a', true);
    /* The log names an earlier process of this node as the primary. */
    commit((struct topology_entry){
        .kind = TOPOLOGY_RESTART, .node = fixture_id('a'), .incarnation = 5});
    commit((struct topology_entry){
        .kind = TOPOLOGY_ELECT, .node = fixture_id('a'), .incarnation = 5, .flag = true});
    fixture_load(&f, BUS_LOADED_RESTORED);
    cr_assert(fixture_wait_for_proposal(&f, TOPOLOGY_RESTART, 1000, &entry));
    cr_assert_eq(entry.complete_for, 5u);
}

Test(joining, replicate_no_one_deletes_the_data_when_its_entry_commits) {
    struct topology_entry entry;
    fixture_start_with_log(&f, 'd');
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_REPLICATE_NO_ONE}),
                 BUS_PENDING);
    cr_assert(fixture_proposed(&f, TOPOLOGY_FORGET, &entry), "the read barrier");
    fixture_commit_entry(&f, &entry);
    cr_assert(fixture_proposed(&f, TOPOLOGY_NEW_SHARD, &entry));
    cr_assert_null(fixture_effect(&f, BUS_EFFECT_FLUSH_DATASET));
    fixture_advance(&f, 1200); /* The read lease of an earlier process ends. */
    fixture_commit_entry(&f, &entry);
    cr_assert_not_null(fixture_effect(&f, BUS_EFFECT_FLUSH_DATASET));
    cr_assert(bus_epochs_view(f.bus).is_primary);
}

Test(joining, a_member_that_has_joined_another_cluster_is_forgotten_by_an_entry) {
    struct topology_entry entry;
    struct wire_header header;
    struct bus_node_view view;
    fixture_start_with_log(&f, 'a');
    fixture_live(&f, UINT64_C(3) * BUS_TICK_MS, ""); /* The cluster id is agreed. */
    fixture_header(&f, 'e', WIRE_PONG, &header);
    header.cluster_id++;
    fixture_receive(&f, BUS_LINK_NONE, &header, BYTES_LITERAL(""));
    cr_assert(fixture_proposed(&f, TOPOLOGY_FORGET, &entry));
    cr_assert(fixture_view(&f, 'e', &view));
    fixture_commit_entry(&f, &entry);
    cr_assert_not(fixture_view(&f, 'e', &view));
}

static bool conf_has(const char *text) {
    struct buffer conf = {0};
    nodes_conf_write(f.bus, &conf);
    buffer_append_u8(&conf, 0);
    bool has_text = strstr((const char *)conf.data, text) != NULL;
    buffer_deinit(&conf);
    return has_text;
}

Test(joining, the_last_member_ends_the_log_and_forgets_it_with_its_slots) {
    struct bus_log_view log;
    fixture_start_with_log(&f, 'a');
    for (const char *node = "edcb"; *node != '\0'; node++)
        fixture_commit(&f, TOPOLOGY_FORGET, *node, *node, false);
    fixture_tick(&f);
    cr_assert(!bus_has_log(f.bus) && conf_has("logEnded 1"));
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FLUSHSLOTS}), BUS_OK);
    fixture_advance(&f, UINT64_C(2) * BUS_TICK_MS);
    bus_log_view(f.bus, &log);
    cr_assert_str_eq(log.reason, "single-node");
    cr_assert_not(conf_has("logEnded 1"));
}

/* The result of a write to the old file must not count for the new one. */
Test(joining, a_reset_ignores_the_results_of_earlier_writes) {
    struct bus_log_view log;
    fixture_start_with_log(&f, 'a');
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_RESET_SOFT}), BUS_OK);
    fixture_input(&f, (struct bus_input){.type = BUS_INPUT_LOG_WRITTEN, .has_failed = true});
    bus_log_view(f.bus, &log);
    cr_assert_not(log.is_write_failing);
}

/* ---- Two processes with one id ---- */

static uint64_t open_link(void) {
    f.now.mono_ms++;
    return fixture_accept(&f);
}

/* Node b answers on the link that this node has dialled (BUS_LINK_NONE), or pings on another. */
static void receive_from_process(uint64_t link, uint64_t incarnation) {
    uint8_t extension[WIRE_EXTENSION_SIZE(WIRE_LOG_STATUS_LEN)];
    struct wire_log_status status = fixture_log_status('b');
    struct wire_header header;
    status.incarnation = incarnation;
    fixture_header(&f, 'b', link == BUS_LINK_NONE ? WIRE_PONG : WIRE_PING, &header);
    header.extension_count = 1;
    wire_put_log_status(extension, &status);
    fixture_receive(&f, link, &header, bytes_of(extension, sizeof(extension)));
}

static bool reports_duplicate(void) {
    struct bus_peer_fault faults[8];
    size_t count = bus_peer_faults_view(f.bus, faults, ARRAY_COUNT(faults));
    for (size_t i = 0; i < count; i++)
        if (faults[i].is_duplicated) return true;
    return false;
}

Test(joining, a_process_that_returns_on_a_new_link_is_a_duplicate_until_one_of_them_stops) {
    fixture_start_with_log(&f, 'a');
    receive_from_process(open_link(), 1001);
    receive_from_process(open_link(), 1002);
    cr_assert_not(reports_duplicate());
    receive_from_process(open_link(), 1001);
    cr_assert(reports_duplicate());
    fixture_live(&f, 5000 + BUS_TICK_MS, "");
    cr_assert_not(reports_duplicate());
}

Test(joining, restarts_and_late_packets_of_an_earlier_process_show_no_duplicate) {
    fixture_start_with_log(&f, 'a');
    receive_from_process(open_link(), 1001);
    receive_from_process(open_link(), 1002);
    receive_from_process(BUS_LINK_NONE, 1001);
    receive_from_process(open_link(), 1002);
    receive_from_process(open_link(), 1003);
    cr_assert_not(reports_duplicate());
}
