/* Slots that are granted, taken and announced as a whole (specification 8.21). */
#include <string.h>

#include <criterion/criterion.h>

#include "clusterbus/fixture_internal.h"
#include "clusterbus/nodes_conf.h"

static const struct slot_range range = {6000, 6010};

static enum bus_result run(struct fixture *f, enum bus_command_type type, uint64_t epoch,
                           bool from_primary_link) {
    return fixture_command(f, (struct bus_command){.type = type,
                                                   .ranges = &range,
                                                   .range_count = 1,
                                                   .epoch = epoch,
                                                   .from_primary_link = from_primary_link});
}

Test(taken_slots, a_claim_is_known_when_a_majority_has_answered_a_later_ping) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    fixture_live(&f, BUS_TICK_MS, "");
    cr_assert_eq(run(&f, BUS_COMMAND_TAKE_SLOTS, 12, false), BUS_OK);
    cr_assert_not(bus_claim_is_known(f.bus));
    fixture_advance(&f, 1000);
    cr_assert_not(bus_claim_is_known(f.bus), "nobody has answered");
    fixture_live(&f, 1000, "c");
    cr_assert(bus_claim_is_known(f.bus), "a and b are a majority");
    fixture_end(&f);
}

Test(taken_slots, the_epoch_does_not_rise_while_others_may_claim_slots) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    struct slot_range own = {0, 9};
    struct bus_command grant = {.type = BUS_COMMAND_GRANT_SLOTS, .ranges = &own, .range_count = 1};
    uint64_t epoch = bus_epochs_view(f.bus).mine;
    cr_assert_eq(fixture_command(&f, grant), BUS_OK);
    cr_assert_eq(run(&f, BUS_COMMAND_TAKE_SLOTS, 12, false), BUS_HANDS_OVER);
    fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_BUMPEPOCH});
    cr_assert_eq(bus_epochs_view(f.bus).mine, epoch);
    struct bus_command take = {
        .type = BUS_COMMAND_TAKE_SLOTS, .ranges = &own, .range_count = 1, .epoch = 12};
    cr_assert_eq(fixture_command(&f, take), BUS_OK, "these very slots may be taken back");
    cr_assert_eq(bus_epochs_view(f.bus).mine, 12u);
    fixture_end(&f);
}

Test(taken_slots, slots_are_taken_back_when_a_majority_knows_the_epoch) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    struct slot_range own = {0, 9};
    struct bus_command take = {.type = BUS_COMMAND_TAKE_SLOTS,
                               .ranges = &own,
                               .range_count = 1,
                               .epoch = 30,
                               .takes_back = true};
    for (int i = 0; i < 2; i++) {
        cr_assert_neq(fixture_command(&f, take), BUS_OK);
        fixture_tick(&f);
    }
    cr_assert_gt(bus_epochs_view(f.bus).current, 30u);
    fixture_live(&f, FIXTURE_NT, "");
    cr_assert_eq(fixture_command(&f, take), BUS_OK);
    cr_assert_eq(bus_epochs_view(f.bus).mine, 30u);
    fixture_end(&f);
}

Test(taken_slots, a_primary_that_stood_still_takes_no_new_epoch) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    f.now.mono_ms += FIXTURE_NT + 1;
    cr_assert_eq(run(&f, BUS_COMMAND_TAKE_SLOTS, 12, false), BUS_MISSES_RESULT);
    fixture_end(&f);
}

Test(taken_slots, a_replica_is_elected_above_the_epoch_that_was_announced) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_hear_primary(&f);
    cr_assert_eq(run(&f, BUS_COMMAND_TAKE_SLOTS, 12, true), BUS_OK);
    fixture_say_fail(&f, 'c', 'b');
    cr_assert_neq(fixture_wait_for_request(&f, 5000), UINT64_MAX);
    cr_assert_gt(bus_epochs_view(f.bus).current, 12u);
    fixture_end(&f);
}

Test(taken_slots, a_replica_learns_its_primarys_new_slots_with_the_epoch) {
    struct fixture f;
    struct wire_header header;
    uint8_t slots[BUS_SLOT_BYTES];
    fixture_start(&f, fixture_replica);
    fixture_header(&f, 'b', WIRE_VOTE, &header);
    memcpy(slots, header.slots, sizeof(slots));
    slots[BUS_SLOT_BYTES - 1] |= 0x80;
    header.slots = slots;
    header.config_epoch = header.current_epoch = 12;
    fixture_say(&f, BUS_LINK_NONE, &header, bytes_of(NULL, 0));
    cr_assert_eq(fixture_owner(&f, 16383), 'b');
    fixture_end(&f);
}

Test(taken_slots, news_of_a_move_after_the_pause_do_not_stop_a_manual_failover) {
    struct fixture f;
    struct wire_header header;
    fixture_start(&f, fixture_replica);
    fixture_hear_primary(&f);
    f.facts.repl_offset = 239;
    cr_assert_eq(fixture_command(&f, (struct bus_command){.type = BUS_COMMAND_FAILOVER}), BUS_OK);
    fixture_header(&f, 'b', WIRE_PING, &header);
    header.message_flags[0] |= WIRE_PAUSED;
    header.repl_offset = 126;
    fixture_say(&f, BUS_LINK_NONE, &header, bytes_of(NULL, 0));
    cr_assert_neq(fixture_wait_for_request(&f, 1000), UINT64_MAX);
    fixture_end(&f);
}

/* Its primary was about to claim the slots, and has died. */
static char owner_after_takeover(struct fixture *f) {
    cr_assert_eq(fixture_command(f, (struct bus_command){.type = BUS_COMMAND_FAILOVER_TAKEOVER}),
                 BUS_OK);
    return fixture_owner(f, 6000);
}

Test(taken_slots, a_replica_takes_over_what_was_announced_to_it) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_hear_primary(&f);
    cr_assert_eq(run(&f, BUS_COMMAND_TAKE_SLOTS, 12, true), BUS_OK);
    fixture_pong(&f, 'b'); // Older than the claim.
    cr_assert_eq(owner_after_takeover(&f), 'a');
    fixture_end(&f);
}

Test(taken_slots, what_was_only_announced_stays_so_after_a_restart) {
    struct fixture f;
    struct buffer before = {0};
    struct buffer after = {0};
    fixture_start(&f, fixture_replica);
    cr_assert_eq(run(&f, BUS_COMMAND_TAKE_SLOTS, 12, true), BUS_OK);
    nodes_conf_write(f.bus, &before);
    buffer_append_u8(&before, '\0');
    fixture_end(&f);
    fixture_start_silent(&f, (const char *)before.data);
    nodes_conf_write(f.bus, &after);
    buffer_append_u8(&after, '\0');
    cr_assert(strstr((const char *)after.data, " announced 98310010 announcedEpoch 12"));
    fixture_end(&f);
    buffer_deinit(&before);
    buffer_deinit(&after);
}

Test(taken_slots, a_replica_leaves_what_its_primary_has_not_taken) {
    struct fixture f;
    fixture_start(&f, fixture_replica);
    fixture_hear_primary(&f);
    cr_assert_eq(run(&f, BUS_COMMAND_TAKE_SLOTS, 12, true), BUS_OK);
    cr_assert_eq(run(&f, BUS_COMMAND_LEAVE_SLOTS, 0, true), BUS_OK);
    cr_assert_neq(owner_after_takeover(&f), 'a');
    fixture_end(&f);
}

/* b gets slots of c and dies at once. If a had lost its link long before, a lacks their keys. */
Test(taken_slots, a_replica_does_not_stand_without_the_keys_of_new_slots) {
    enum { LONG_LOST, JUST_LOST, LINKED };
    for (unsigned link = LONG_LOST; link <= LINKED; link++) {
        struct fixture f;
        struct wire_header header;
        uint8_t slots[BUS_SLOT_BYTES];
        fixture_start(&f, fixture_replica);
        fixture_hear_primary(&f);
        fixture_tick(&f);
        f.facts.primary_link = link == LINKED ? BUS_PRIMARY_LINKED : BUS_PRIMARY_LOST;
        if (link == LONG_LOST) fixture_live(&f, 1500, "");
        fixture_header(&f, 'b', WIRE_PONG, &header);
        memcpy(slots, header.slots, sizeof(slots));
        cr_assert_neq(fixture_owner(&f, 16383), 'b');
        slots[BUS_SLOT_BYTES - 1] |= 0x80;
        header.slots = slots;
        header.config_epoch = header.current_epoch = 12;
        fixture_say(&f, BUS_LINK_NONE, &header, bytes_of(NULL, 0));
        cr_assert_eq(fixture_owner(&f, 16383), 'b');
        f.facts.primary_link = BUS_PRIMARY_LOST;
        fixture_say_fail(&f, 'c', 'b');
        bool has_asked = fixture_wait_for_request(&f, 5000) != UINT64_MAX;
        cr_assert_eq(has_asked, link != LONG_LOST);
        fixture_end(&f);
    }
}

/* What it had stopped claiming for a while can't be taken with an old epoch afterwards. */
Test(taken_slots, an_owner_may_claim_a_slot_again) {
    struct fixture f;
    struct wire_header header;
    uint8_t slots[BUS_SLOT_BYTES];
    fixture_start(&f, fixture_three_primaries);
    for (unsigned claims = 0; claims < 2; claims++) {
        fixture_header(&f, 'c', WIRE_PONG, &header);
        memcpy(slots, header.slots, sizeof(slots));
        if (claims == 0) slots[BUS_SLOT_BYTES - 1] &= 0x7f;
        header.slots = slots;
        fixture_say(&f, BUS_LINK_NONE, &header, bytes_of(NULL, 0));
    }
    fixture_header(&f, 'b', WIRE_PONG, &header);
    memcpy(slots, header.slots, sizeof(slots));
    slots[BUS_SLOT_BYTES - 1] |= 0x80;
    header.slots = slots;
    fixture_say(&f, BUS_LINK_NONE, &header, bytes_of(NULL, 0));
    cr_assert_eq(fixture_owner(&f, 16383), 'c', "the epoch of b is lower");
    fixture_end(&f);
}
