#include <criterion/criterion.h>

#include "clusterbus/raft/voter_choice.h"
#include "server/base/rng.h"

#define MEMBERS_MAX 12u

static struct raft_candidate members[2000];
static struct raft_candidates candidates = {.members = members};
static struct raft_voters voters;

/* The primaries come first, then their replicas in turn. */
static void create(uint32_t primaries, uint32_t replicas) {
    candidates.count = primaries + replicas;
    voters.count = 0;
    for (uint32_t i = 0; i < candidates.count; i++) {
        members[i] = (struct raft_candidate){
            .id.file_id = 1, .shard = i % primaries, .is_primary = i < primaries};
        memset(members[i].id.node.text, '0', NODE_ID_LENGTH);
        for (int digit = 0; digit < 3; digit++)
            members[i].id.node.text[2 - digit] = "0123456789abcdef"[i >> digit * 4 & 15];
    }
}

/* One character names each member's domain. */
static void place(int kind, const char *names) {
    for (uint32_t i = 0; i < candidates.count; i++)
        members[i].domains[kind] = (uint8_t)names[i];
}

static void settle(void) {
    struct raft_id id;
    uint8_t weight;
    for (int count = 0; raft_voters_plan(&voters, &candidates, &id, &weight); count++)
        cr_assert(count < 60 && raft_voters_change(&voters, &id, weight));
}

static const char *settled_weights(void) {
    static char text[MEMBERS_MAX + 1];
    settle();
    memset(text, 0, sizeof(text));
    for (uint32_t i = 0; i < candidates.count; i++)
        text[i] = (char)('0' + raft_voters_weight_of(&voters, &members[i].id));
    return text;
}

static bool holds_majority(int kind, char name) {
    uint32_t subset = 0;
    for (uint32_t i = 0; i < candidates.count; i++)
        if (members[i].domains[kind] == (uint8_t)name && raft_voters_has(&voters, &members[i].id))
            subset |= 1u << raft_voters_find(&voters, &members[i].id.node);
    return raft_voters_is_majority(&voters, subset);
}

Test(raft_voters, primaries_weigh_more) {
    static const struct {
        uint32_t primaries, replicas;
        const char *weights;
    } cases[] = {{1, 1, "32"},     {1, 2, "322"},       {2, 2, "3222"},
                 {3, 3, "333222"}, {3, 6, "333222200"}, {8, 1, "333333300"}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        create(cases[i].primaries, cases[i].replicas);
        cr_assert_str_eq(settled_weights(), cases[i].weights);
    }
}

Test(raft_voters, plain_ones_are_encoded_without_weights_as_in_old_files) {
    struct buffer bytes = {0};
    struct raft_voters decoded;
    create(1, 2);
    settle();
    memset(voters.weights, RAFT_WEIGHT_PLAIN, voters.count);
    raft_voters_encode(&voters, &bytes);
    cr_assert_eq(bytes.len, 1 + 3 * (NODE_ID_LENGTH + 8));
    struct codec_reader reader = {.rest = buffer_view(&bytes)};
    raft_voters_decode(&reader, &decoded);
    cr_assert(codec_is_done(&reader));
    cr_assert_eq(raft_voters_weight_of(&decoded, &voters.ids[2]), RAFT_WEIGHT_PLAIN);
    buffer_deinit(&bytes);
}

Test(raft_voters, survive_the_loss_of_any_of_three_domains) {
    static const char *const layouts[] = {"abc",       "abcbca",       "aaabbc",      "aaaabc",
                                          "aaabbbccc", "aaaaaaaaaabc", "abcbcacababc"};
    for (size_t i = 0; i < sizeof(layouts) / sizeof(*layouts); i++)
        for (int kind = 0; kind < RAFT_DOMAIN_COUNT; kind++) {
            create(3, (uint32_t)strlen(layouts[i]) - 3);
            settle(); // Before the names are known.
            place(kind, layouts[i]);
            settle();
            for (const char *name = "abc"; *name != '\0'; name++)
                cr_assert_not(holds_majority(kind, *name), "%s", layouts[i]);
        }
}

Test(raft_voters, of_two_sides_the_one_with_most_primaries_decides) {
    static const char *const layouts[] = {"baaabb", "aaabbb", "aaabbbbbb", "baabbbbbbbbb"};
    for (size_t i = 0; i < sizeof(layouts) / sizeof(*layouts); i++) {
        create(3, (uint32_t)strlen(layouts[i]) - 3);
        place(RAFT_DOMAIN_ZONE, layouts[i]);
        settle();
        cr_assert(holds_majority(RAFT_DOMAIN_ZONE, 'a'), "%s", layouts[i]);
    }
}

Test(raft_voters, shrink_as_nodes_go_and_take_others_only_to_be_three) {
    create(3, 3);
    settle();
    members[3].fitness = RAFT_UNFIT;
    members[4].fitness = members[5].fitness = RAFT_WITHOUT_SLOTS;
    cr_assert_str_eq(settled_weights(), "333000");
    members[2].fitness = RAFT_MISSED;
    cr_assert_str_eq(settled_weights(), "320002");
    members[4].fitness = members[5].fitness = RAFT_UNFIT;
    cr_assert_str_eq(settled_weights(), "333000");
}

Test(raft_voters, a_stopping_primary_votes_only_if_the_primaries_need_it) {
    static const struct {
        uint32_t primaries, replicas;
        const char *weights;
    } cases[] = {
        {1, 1, "32"}, {2, 2, "3222"}, {3, 3, "333222"}, {4, 0, "0333"}, {8, 1, "033333330"}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        create(cases[i].primaries, cases[i].replicas);
        settle();
        members[0].fitness = RAFT_MISSED;
        members[0].has_resigned = true;
        cr_assert_str_eq(settled_weights(), cases[i].weights);
    }
}

Test(raft_voters, no_change_takes_the_majority_from_the_running_ones) {
    create(1, 2);
    settle();
    members[0].fitness = RAFT_MISSED;
    members[0].is_down = true;
    members[1].fitness = RAFT_UNFIT;
    cr_assert_str_eq(settled_weights(), "322");
}

Test(raft_voters, a_new_file_replaces_the_lost_one) {
    create(1, 2);
    settle();
    members[1].id.file_id = 2;
    cr_assert_str_eq(settled_weights(), "322");
}

Test(raft_voters, a_change_that_allows_disjoint_majorities_is_refused) {
    create(1, 1);
    settle();
    cr_assert_not(raft_voters_change(&voters, &members[0].id, 1));
    cr_assert(raft_voters_change(&voters, &members[0].id, 2));
}

Test(raft_voters, depend_neither_on_history_nor_on_the_order_of_members) {
    struct rng rng;
    rng_seed(&rng, 1);
    for (int round = 0; round < 1000; round++) {
        if (round % 10 == 0) create(1, (uint32_t)rng_below(&rng, MEMBERS_MAX));
        for (uint32_t i = 0; i < candidates.count; i++) {
            members[i].domains[RAFT_DOMAIN_ZONE] = rng_below(&rng, 4);
            members[i].domains[RAFT_DOMAIN_MACHINE] = rng_below(&rng, 6);
            members[i].is_primary = rng_below(&rng, 2);
            members[i].fitness = i > 0 && rng_below(&rng, 4) == 0 ? RAFT_UNFIT : RAFT_FIT;
        }
        settle();
        struct raft_candidate first = members[0];
        members[0] = members[candidates.count - 1];
        members[candidates.count - 1] = first;
        struct raft_voters wanted = raft_voters_choose(&candidates);
        cr_assert_eq(voters.count, wanted.count);
        for (uint32_t i = 0; i < wanted.count; i++)
            cr_assert_eq(raft_voters_weight_of(&voters, &wanted.ids[i]), wanted.weights[i]);
        for (uint32_t subset = 0; subset < 1u << voters.count; subset++)
            cr_assert_neq(raft_voters_is_majority(&voters, subset),
                          raft_voters_is_majority(&voters, ~subset));
    }
}

/* In how many of the draws the voters lose their majority with 49 % of the primaries. */
static uint32_t count_losses(uint32_t primaries, uint32_t draws, struct rng *rng) {
    uint32_t primary_seats = 0;
    uint32_t losses = 0;
    for (uint32_t i = 0; i < primaries; i++)
        if (raft_voters_has(&voters, &members[i].id))
            primary_seats |= 1u << raft_voters_find(&voters, &members[i].id.node);
    for (uint32_t draw = 0; draw < draws; draw++) {
        uint32_t dead = 0;
        for (uint32_t seat = 0, left = primaries, deaths = primaries * 49 / 100;
             seat < voters.count; seat++) {
            if (!(primary_seats >> seat & 1) || rng_below(rng, left--) >= deaths) continue;
            dead |= 1u << seat;
            deaths--;
        }
        losses += !raft_voters_is_majority(&voters, ~dead);
    }
    return losses;
}

Test(raft_voters, survive_999_of_1000_losses_of_half_the_primaries) {
    static const uint32_t sizes[] = {3, 4, 5, 6, 7, 8, 9, 10, 11, 15, 26, 29, 31, 50, 100, 1000};
    struct rng rng;
    rng_seed(&rng, 1);
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++)
        for (uint32_t zones = 1; zones <= 4; zones++) {
            create(sizes[i], sizes[i]);
            for (uint32_t k = 0; k < candidates.count; k++)
                members[k].domains[RAFT_DOMAIN_ZONE] =
                    1 + (members[k].shard + !members[k].is_primary) % zones;
            voters = raft_voters_choose(&candidates);
            cr_expect_leq(count_losses(sizes[i], 20000, &rng), 20, "%u shards in %u zones",
                          sizes[i], zones);
            for (char zone = 1; zones >= 3 && zone <= 4; zone++)
                cr_assert_not(holds_majority(RAFT_DOMAIN_ZONE, zone));
        }
}

Test(raft_voters, a_large_set_needs_no_replica) {
    create(100, 200);
    settle();
    cr_assert_eq(voters.count, RAFT_VOTERS_WANTED);
    for (uint32_t i = 100; i < candidates.count; i++)
        members[i].is_down = true;
    cr_assert(raft_voters_have_quorum(&voters, &candidates));
}

static uint32_t count_changes(void) {
    for (uint32_t count = 0;; count++) {
        struct raft_id id;
        uint8_t weight;
        for (uint32_t i = 0; i < candidates.count; i++)
            members[i].is_voter = raft_voters_has(&voters, &members[i].id);
        if (!raft_voters_plan(&voters, &candidates, &id, &weight)) return count;
        cr_assert(count < 200 && raft_voters_change(&voters, &id, weight));
    }
}

Test(raft_voters, replicas_that_return_displace_few_voters_of_a_large_set) {
    for (uint32_t zones = 1; zones <= 4; zones++) {
        create(100, 100);
        for (uint32_t i = 0; i < candidates.count; i++) {
            members[i].domains[RAFT_DOMAIN_ZONE] = 1 + i % zones;
            if (i >= 100 && i < 170) members[i].fitness = RAFT_UNFIT;
        }
        count_changes();
        uint32_t changes = 0;
        for (uint32_t i = 170; i-- > 100;) {
            members[i].fitness = RAFT_FIT;
            changes += count_changes();
        }
        cr_expect_leq(changes, 4, "%u changes in %u zones", changes, zones);
    }
}

Test(raft_voters, a_change_is_refused_exactly_if_some_subset_splits_it) {
    struct rng rng;
    rng_seed(&rng, 1);
    create(8, 0);
    for (int round = 0; round < 5000; round++) {
        voters = (struct raft_voters){.count = 2 + (uint32_t)rng_below(&rng, 6)};
        for (uint32_t i = 0; i < voters.count; i++) {
            voters.ids[i] = members[i].id;
            voters.weights[i] = (uint8_t)(1 + rng_below(&rng, RAFT_WEIGHT_MAX));
        }
        struct raft_voters next = voters;
        uint64_t at = rng_below(&rng, ++next.count);
        next.weights[at] = (uint8_t)rng_below(&rng, RAFT_WEIGHT_MAX + 1);
        bool splits = false;
        for (uint32_t subset = 0; subset < 1u << next.count; subset++)
            splits |=
                raft_voters_is_majority(&voters, subset) && raft_voters_is_majority(&next, ~subset);
        cr_assert_neq(raft_voters_change(&voters, &members[at].id, next.weights[at]), splits);
    }
}
