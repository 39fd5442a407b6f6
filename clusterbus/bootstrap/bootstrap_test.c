/* What goes wrong while and after a cluster forms (specification 1.10, 1.11). tests/sim/ has the rest. */
#include <string.h>

#include <criterion/criterion.h>

#include "clusterbus/bootstrap/bootstrap.h"
#include "clusterbus/test_fixture.h"

#define A40 "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define B40 "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define C40 "cccccccccccccccccccccccccccccccccccccccc"
#define D40 "dddddddddddddddddddddddddddddddddddddddd"
#define OWNS_ALL FIXTURE_LINE(A40, "7000", "myself,master - 0 0 1 connected 0-16383")
#define EMPTY_B FIXTURE_LINE(B40, "7001", "master - 0 0 0 connected")

static const struct bytes nothing = {NULL, 0};

static void expect_nodes(struct fixture *f, uint32_t count, uint32_t replicas) {
    f->config.bootstrap_expect = count;
    f->config.bootstrap_replicas = replicas;
    fixture_input(f, (struct bus_input){.type = BUS_INPUT_CONFIG, .config = &f->config});
}

/* This node has all slots, and has yet to give half of them away. */
static void start_as_planner(struct fixture *f) {
    fixture_start_silent(f, OWNS_ALL EMPTY_B "vars currentEpoch 1 forming 2\n");
    expect_nodes(f, 2, 0);
    fixture_live(f, UINT64_C(2) * BUS_TICK_MS, "");
}

static void receive_from_b(struct fixture *f, uint16_t type, uint64_t cluster_id, uint8_t flags) {
    struct wire_header header;
    fixture_header(f, 'b', type, &header);
    header.cluster_id = cluster_id;
    header.message_flags[2] = WIRE_HAS_CLUSTER_ID | flags;
    header.current_epoch = 50;
    fixture_receive(f, BUS_LINK_NONE, &header, nothing);
}

Test(bootstrap, a_planner_gives_its_slots_up_to_an_existing_cluster) {
    struct fixture f;
    start_as_planner(&f);
    cr_assert_eq(fixture_owner(&f, 0), 'a');
    receive_from_b(&f, WIRE_PONG, 7, WIRE_CLUSTER_IS_AGREED);
    cr_assert(fixture_owner(&f, 0) == '-' && fixture_owner(&f, 16383) == '-');
    fixture_end(&f);
}

/* Returns the number of ticks that have offered slots to b. */
static unsigned count_offers(struct fixture *f, unsigned ticks, uint8_t flags_of_b) {
    unsigned count = 0;
    for (unsigned i = 0; i < ticks; i++) {
        struct wire_message ping;
        receive_from_b(f, WIRE_PONG, 0, flags_of_b);
        fixture_tick(f);
        count += fixture_sent(f, 'b', WIRE_PING, &ping) &&
                 ping.header.message_flags[2] & WIRE_GIVES_SLOTS && ping.header.given.first == 8192;
    }
    return count;
}

Test(bootstrap, a_planner_waits_for_a_spare_and_repeats_its_offer) {
    struct fixture f;
    start_as_planner(&f);
    cr_assert_eq(count_offers(&f, 10, 0), 0u);
    cr_assert_gt(count_offers(&f, 10, WIRE_IS_SPARE), 1u);
    fixture_end(&f);
}

/* ---- Orders that are late, declined or replaced. There are two shards. ---- */

#define EMPTY_C FIXTURE_LINE(C40, "7002", "master - 0 0 0 connected")
#define EMPTY_D FIXTURE_LINE(D40, "7003", "master - 0 0 0 connected")
#define PLANNER(current_epoch)                                                                     \
    OWNS_ALL EMPTY_B EMPTY_C "vars currentEpoch " current_epoch " forming 2\n"

static void start_with_two_shards(struct fixture *f, const char *nodes_conf) {
    fixture_start_silent(f, nodes_conf);
    expect_nodes(f, 4, 1);
    fixture_advance(f, UINT64_C(2) * BUS_TICK_MS);
}

static void receive_with_shard_id(struct fixture *f, struct wire_header header) {
    uint8_t extension[WIRE_EXTENSION_SIZE(NODE_ID_LENGTH)];
    header.extension_count = 1;
    wire_put_extension(extension, WIRE_EXTENSION_SHARD_ID,
                       bytes_of(header.sender.text, NODE_ID_LENGTH));
    fixture_receive(f, BUS_LINK_NONE, &header, bytes_of(extension, sizeof(extension)));
}

static void receive_pongs(struct fixture *f, const char *senders, uint64_t cluster_id,
                          uint8_t flags) {
    for (; *senders != '\0'; senders++) {
        struct wire_header header;
        fixture_header(f, *senders, WIRE_PONG, &header);
        header.cluster_id = cluster_id;
        header.message_flags[2] = WIRE_HAS_CLUSTER_ID | flags;
        receive_with_shard_id(f, header);
    }
}

static void receive_claim_of_second_half(struct fixture *f, char sender, uint64_t epoch) {
    uint8_t slots[BUS_SLOT_BYTES] = {0};
    struct wire_header header;
    memset(slots + BUS_SLOT_BYTES / 2, 0xff, BUS_SLOT_BYTES / 2);
    fixture_header(f, sender, WIRE_PONG, &header);
    header.message_flags[2] = WIRE_HAS_CLUSTER_ID;
    header.slots = slots;
    header.config_epoch = header.current_epoch = epoch;
    receive_with_shard_id(f, header);
}

/* `spares` answer before each tick. Returns the epoch of the first order to `receiver`; 0: none. */
static uint64_t wait_for_order(struct fixture *f, char receiver, const char *spares,
                               uint64_t limit_ms) {
    for (uint64_t ms = 0; ms < limit_ms; ms += BUS_TICK_MS) {
        struct wire_message ping;
        receive_pongs(f, spares, 0, WIRE_IS_SPARE);
        fixture_tick(f);
        if (fixture_sent(f, receiver, WIRE_PING, &ping) &&
            ping.header.message_flags[2] & WIRE_GIVES_SLOTS)
            return ping.header.given_epoch;
    }
    return 0;
}

Test(bootstrap, an_order_does_not_expire_while_its_answer_is_late) {
    struct fixture f;
    start_with_two_shards(&f, PLANNER("1"));
    uint64_t epoch = wait_for_order(&f, 'b', "bc", BUS_TICK_MS);
    cr_assert_neq(epoch, 0u);
    cr_assert_eq(wait_for_order(&f, 'c', "c", FIXTURE_NT - 500), 0u);
    receive_claim_of_second_half(&f, 'b', epoch);
    cr_assert_eq(fixture_owner(&f, 8192), 'b');
    fixture_end(&f);
}

Test(bootstrap, the_order_of_a_silent_spare_goes_to_another_after_the_node_timeout) {
    struct fixture f;
    start_with_two_shards(&f, PLANNER("1"));
    cr_assert_neq(wait_for_order(&f, 'b', "bc", BUS_TICK_MS), 0u);
    cr_assert_neq(wait_for_order(&f, 'c', "c", FIXTURE_NT + 500), 0u);
    fixture_end(&f);
}

Test(bootstrap, a_claim_under_a_replaced_order_is_refused) {
    struct fixture f;
    start_with_two_shards(&f, PLANNER("1"));
    uint64_t first = wait_for_order(&f, 'b', "bc", BUS_TICK_MS);
    uint64_t second = wait_for_order(&f, 'c', "bc", 3000);
    cr_assert(first != 0 && second > first, "b answers, but does not take the slots");
    receive_claim_of_second_half(&f, 'b', first);
    cr_assert_eq(fixture_owner(&f, 8192), 'a', "c could still take the slots from a serving b");
    receive_claim_of_second_half(&f, 'c', second);
    cr_assert_eq(fixture_owner(&f, 8192), 'c');
    fixture_end(&f);
}

Test(bootstrap, a_restarted_planner_replaces_its_earlier_orders) {
    struct fixture f;
    start_with_two_shards(&f, PLANNER("2")); /* The order to b had epoch 2. */
    cr_assert_neq(wait_for_order(&f, 'c', "c", BUS_TICK_MS), 0u);
    receive_claim_of_second_half(&f, 'b', 2);
    cr_assert_eq(fixture_owner(&f, 8192), 'a');
    fixture_end(&f);
}

#define FIRST_HALF_B FIXTURE_LINE(B40, "7001", "master - 0 0 1 connected 0-8191")

/* Whether the next tick reports to d that this node is a spare, with these further flags. */
static bool announces_spare(struct fixture *f, uint8_t flags) {
    struct wire_message pong;
    flags |= WIRE_IS_SPARE;
    fixture_tick(f);
    return fixture_sent(f, 'd', WIRE_PONG, &pong) &&
           (pong.header.message_flags[2] & flags) == flags;
}

Test(bootstrap, an_overruled_primary_announces_that_it_is_a_spare_again) {
    struct fixture f;
    start_with_two_shards(&f,
                          FIXTURE_LINE(A40, "7000", "myself,master - 0 0 2 connected 8192-16383")
                              FIRST_HALF_B EMPTY_C EMPTY_D "vars currentEpoch 2 forming 1\n");
    receive_pongs(&f, "b", 0, WIRE_SHARES_SLOTS);
    receive_pongs(&f, "d", 0, WIRE_IS_SPARE);
    receive_claim_of_second_half(&f, 'c', 3);
    cr_assert(announces_spare(&f, 0));
    cr_assert(!announces_spare(&f, 0));
    /* A node that has the agreed id has ignored that packet, which proposed another id. */
    receive_pongs(&f, "b", 7, WIRE_CLUSTER_IS_AGREED);
    cr_assert(announces_spare(&f, WIRE_CLUSTER_IS_AGREED));
    cr_assert(!announces_spare(&f, 0));
    fixture_end(&f);
}

#define SPARE_A FIXTURE_LINE(A40, "7000", "myself,master - 0 0 9 connected")

Test(bootstrap, an_order_that_arrives_after_the_cluster_has_formed_is_ignored) {
    struct fixture f;
    struct wire_header header;
    start_with_two_shards(&f, SPARE_A FIXTURE_LINE(B40, "7001", "master - 0 0 1 connected 0-16383")
                                  EMPTY_C "vars currentEpoch 9\n");
    receive_pongs(&f, "c", 7, WIRE_CLUSTER_IS_AGREED | WIRE_IS_SPARE);
    fixture_header(&f, 'b', WIRE_PING, &header);
    header.message_flags[2] = WIRE_HAS_CLUSTER_ID | WIRE_SHARES_SLOTS | WIRE_GIVES_SLOTS;
    header.given = (struct slot_range){8192, 16383};
    header.given_epoch = 2;
    fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    cr_assert_eq(fixture_owner(&f, 8192), 'b');
    fixture_end(&f);
}

/* The cluster has its id. Returns whether this node is a replica after that time. */
static bool pairs_within(struct fixture *f, const char *primaries, const char *spares,
                         uint64_t limit_ms) {
    struct bus_node_view me;
    for (uint64_t ms = 0; ms < limit_ms; ms += BUS_TICK_MS) {
        receive_pongs(f, primaries, 7, WIRE_CLUSTER_IS_AGREED);
        receive_pongs(f, spares, 7, WIRE_CLUSTER_IS_AGREED | WIRE_IS_SPARE);
        fixture_tick(f);
    }
    return fixture_view(f, 'a', &me) && me.has_primary;
}

Test(bootstrap, a_spare_chooses_anew_when_the_primaries_change) {
    struct fixture f;
    start_with_two_shards(
        &f, SPARE_A FIRST_HALF_B FIXTURE_LINE(C40, "7002", "master - 0 0 2 connected 8192-16383")
                EMPTY_D "vars currentEpoch 9\n");
    cr_assert(!pairs_within(&f, "bc", "d", 800));
    receive_claim_of_second_half(&f, 'd', 3);
    cr_assert(!pairs_within(&f, "bd", "c", 800),
              "its choice is from a pairing with c as a primary");
    cr_assert(pairs_within(&f, "bd", "c", 500));
    fixture_end(&f);
}

/* ---- Members and addresses ---- */

Test(bootstrap, a_member_that_still_proposes_another_id_is_only_answered) {
    struct fixture f;
    struct wire_message pong;
    fixture_start_fresh(&f, OWNS_ALL EMPTY_B "vars currentEpoch 1 clusterId 7\n");
    receive_from_b(&f, WIRE_PING, 9, 0);
    cr_assert(fixture_sent(&f, 'b', WIRE_PONG, &pong) && pong.header.cluster_id == 7);
    cr_assert_eq(bus_epochs_view(f.bus).current, 1u);
    fixture_end(&f);
}

Test(bootstrap, a_failed_node_is_forgotten_when_another_has_its_hostname_and_port) {
    struct fixture f;
    struct bus_node_view view;
    fixture_start_silent(&f, OWNS_ALL B40
                         " 127.0.0.2:7001@17001,pod master - 0 0 0 connected\n" C40
                         " 127.0.0.3:7001@17001,pod master,fail - 0 0 0 connected\n" D40
                         " 127.0.0.4:7001@17001,other master,fail - 0 0 0 connected\n"
                         "vars currentEpoch 1 clusterId 7\n");
    expect_nodes(&f, 2, 1);
    fixture_advance(&f, 500);
    cr_assert(!fixture_view(&f, 'c', &view));
    cr_assert(fixture_view(&f, 'b', &view) && fixture_view(&f, 'd', &view));
    fixture_end(&f);
}

/* Whether the next tick connects to that address of a name with both address families. */
static bool is_probed(struct fixture *f, const char *ip) {
    fixture_input(
        f, (struct bus_input){
               .type = BUS_INPUT_ADDRESS, .peer_ip = ip, .port = 17001, .is_dual_stack = true});
    fixture_tick(f);
    const struct bus_effect *connect = fixture_effect(f, BUS_EFFECT_CONNECT);
    return connect != NULL && strcmp(connect->ip, ip) == 0;
}

Test(bootstrap, ipv6_is_used_only_while_no_node_answers_by_ipv4) {
    struct fixture f;
    fixture_start(&f, fixture_three_primaries);
    cr_assert(!is_probed(&f, "127.0.0.1")); /* The address of b, which is connected. */
    cr_assert(!is_probed(&f, "::2") && !is_probed(&f, "::2"));
    fixture_live(&f, 11000, ""); /* Both addresses expire. */
    cr_assert(!is_probed(&f, "::3") && is_probed(&f, "::3"));
    fixture_end(&f);
}

Test(bootstrap, an_edited_file_gets_a_bus_port_and_its_replica_owns_no_slots) {
    struct fixture f;
    struct bus_node_view b;
    fixture_start_silent(&f, FIXTURE_LINE(A40, "7000", "myself,slave " B40 " 0 0 0 connected 5") B40
                         " 127.0.0.1:7001 master - 0 0 1 connected 6\n"
                         "vars currentEpoch 1 ofTheFuture 3\n");
    cr_assert(fixture_view(&f, 'b', &b) && b.bus_port == 17001);
    cr_assert(fixture_owner(&f, 5) == '-' && fixture_owner(&f, 6) == 'b');
    fixture_end(&f);
}

#define E40 "eeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeeee"
#define F40 "ffffffffffffffffffffffffffffffffffffffff"
#define AT(id, ip, rest) id " 127.0.0." ip ":7001@17001 " rest "\n"
#define SPARE "master - 0 0 0 connected"

/* The spares are a, e and f. b lacks two replicas, and c lacks one. Returns this node's choice. */
static char choose_primary(const char *nodes_conf) {
    struct fixture f;
    uint32_t rank;
    fixture_start_fresh(&f, nodes_conf);
    f.config.bootstrap_replicas = 2;
    fixture_input(&f, (struct bus_input){.type = BUS_INPUT_CONFIG, .config = &f.config});
    for (const char *spare = "ef"; *spare != '\0'; spare++) {
        struct wire_header header;
        fixture_header(&f, *spare, WIRE_PONG, &header);
        header.message_flags[2] = WIRE_HAS_CLUSTER_ID | WIRE_IS_SPARE;
        fixture_receive(&f, BUS_LINK_NONE, &header, nothing);
    }
    char choice = pairing_choose_primary(f.bus, &rank)->id.text[0];
    fixture_end(&f);
    return choice;
}

#define CLUSTER(ip_of_d, ip_of_e)                                                                  \
    AT(A40, "1", "myself," SPARE)                                                                  \
    AT(B40, "2", "master - 0 0 1 connected 0-8191")                                                \
    AT(C40, "3", "master - 0 0 2 connected 8192-16383")                                            \
    AT(D40, ip_of_d, "slave " C40 " 0 0 2 connected")                                              \
    AT(E40, ip_of_e, SPARE) AT(F40, "6", SPARE) "vars currentEpoch 2\n"

Test(bootstrap, the_replicas_of_a_shard_are_put_on_different_machines) {
    cr_assert_eq(choose_primary(CLUSTER("4", "5")), 'b');
    cr_assert_eq(choose_primary(CLUSTER("4", "1")), 'c', "e has this node's address");
    cr_assert_eq(choose_primary(CLUSTER("1", "1")), 'b', "so has d, which replicates c");
}
