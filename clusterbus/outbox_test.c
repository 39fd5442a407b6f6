#include <stdio.h>
#include <string.h>

#include <criterion/criterion.h>

#include "clusterbus/core/core.h"
#include "clusterbus/outbox.h"

#define NODE_TIMEOUT_MS 2000u

static struct outbox outbox;

static void set_up(void) {
    outbox_init(&outbox, 7);
}

static void tear_down(void) {
    outbox_deinit(&outbox);
}

TestSuite(outbox, .init = set_up, .fini = tear_down);

static void add_packet(uint64_t link, enum wire_type type, uint64_t epoch) {
    static const uint8_t no_slots[BUS_SLOT_BYTES];
    struct bus_packet *packet = packet_create(WIRE_HEADER_SIZE);
    const struct wire_header header = {
        .type = (uint16_t)type, .current_epoch = epoch, .slots = no_slots};
    wire_finish(packet->data, wire_put_header(packet->data, &header));
    packet->len = (uint32_t)wire_pack(packet->data, packet->len);
    packet->awaits_disk = type == WIRE_VOTE;
    outbox_add(&outbox,
               &(struct bus_effect){.type = BUS_EFFECT_SEND, .link = link, .packet = packet});
    bus_packet_unref(packet);
}

/* `expected` has the link and the current epoch of each packet that leaves. */
static void expect_sent(uint64_t durable_version, uint64_t now_ms, const char *expected) {
    char text[128] = "";
    struct outgoing *sent = outbox_detach(&outbox, durable_version, now_ms, NODE_TIMEOUT_MS);
    for (; sent != NULL; sent = outgoing_destroy(sent)) {
        uint64_t epoch = wire_peek_current_epoch(bytes_of(sent->packet->data, sent->packet->len));
        snprintf(text + strlen(text), sizeof(text) - strlen(text), "%u:%u ", (unsigned)sent->link,
                 (unsigned)epoch);
    }
    cr_assert_str_eq(text, expected);
}

Test(outbox, packets_keep_their_order_on_a_fast_disk) {
    outbox_add_state(&outbox, (struct outbox_state){.version = 1, .current_epoch = 8});
    add_packet(1, WIRE_VOTE, 8);
    add_packet(2, WIRE_PONG, 8);
    expect_sent(0, OUTBOX_WAIT_MS - 1, "");
    expect_sent(1, OUTBOX_WAIT_MS - 1, "1:8 2:8 ");
}

Test(outbox, a_heartbeat_overtakes_a_vote_and_shows_the_durable_epoch) {
    outbox_add_state(&outbox, (struct outbox_state){.version = 1, .current_epoch = 8});
    add_packet(1, WIRE_VOTE, 8);
    add_packet(2, WIRE_PONG, 8);
    expect_sent(0, OUTBOX_WAIT_MS, "2:7 ");
    outbox_add_state(&outbox, (struct outbox_state){.version = 2, .current_epoch = 9});
    add_packet(3, WIRE_VOTE, 9);
    add_packet(4, WIRE_PING, 9);
    expect_sent(1, 1000, "1:8 4:8 ");
    expect_sent(2, 2000, "3:9 ");
    cr_assert_eq(outbox.count, 0);
}

Test(outbox, no_heartbeat_overtakes_a_barrier) {
    outbox_add_state(&outbox, (struct outbox_state){.version = 1, .current_epoch = 8});
    add_packet(1, WIRE_PONG, 8);
    outbox_add_state(&outbox,
                     (struct outbox_state){.version = 2, .current_epoch = 8, .is_barrier = true});
    add_packet(2, WIRE_PONG, 8);
    expect_sent(0, 1000, "1:7 ");
    expect_sent(1, 2000, "");
    expect_sent(2, 3000, "2:8 ");
}

Test(outbox, nothing_overtakes_while_the_disk_hangs) {
    outbox_add_state(&outbox, (struct outbox_state){.version = 1, .current_epoch = 8});
    outbox_add_state(&outbox, (struct outbox_state){.version = 2, .current_epoch = 9});
    add_packet(1, WIRE_PONG, 9);
    expect_sent(0, 4000, "1:7 ");
    add_packet(2, WIRE_PONG, 9);
    expect_sent(0, 4001, "");
    expect_sent(1, 5000, "2:8 ");
}
