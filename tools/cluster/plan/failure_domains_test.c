/* Which machines a cluster can lose. */
#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "tools/cluster/plan/failure_domains.h"

/* `machines` has a letter for each node: the primaries, then their replicas in the same order. A
 * dash is a node that does not answer. `weights` has a digit for each; NULL: no log. */
static enum domain_loss loss_of_a(const char *machines, const char *weights) {
    struct node_list nodes = {0};
    size_t count = strlen(machines);
    uint64_t total_weight = 0;
    for (size_t i = 0; weights != NULL && i < count; i++)
        total_weight += (uint64_t)(weights[i] - '0');
    for (size_t i = 0; i < count; i++) {
        struct cluster_node *node = mem_alloc_zero(sizeof(*node));
        node->id[0] = (char)('0' + i);
        node->listed_host[0] = machines[i];
        node->is_reachable = machines[i] != '-';
        node->is_replica = i >= count / 2;
        if (node->is_replica) {
            node->primary_id[0] = (char)('0' + i - count / 2);
        } else {
            slot_set_add(&node->slots, (unsigned)i);
        }
        if (weights != NULL && node->is_reachable)
            node->facts.log = (struct log_facts){.is_in_force = true,
                                                 .has_leader = true,
                                                 .total_weight = total_weight,
                                                 .vote_weight = (uint64_t)(weights[i] - '0')};
        node_list_take(&nodes, node);
    }
    enum domain_loss loss = domain_judge_loss((struct failure_domain){DOMAIN_MACHINE, "a"}, &nodes);
    node_list_deinit(&nodes);
    return loss;
}

Test(failure_domains, a_shard_needs_a_running_node_elsewhere) {
    cr_expect_eq(loss_of_a("abcbca", NULL), DOMAIN_LOSS_NONE);
    cr_expect_eq(loss_of_a("abcacb", NULL), DOMAIN_LOSS_SHARD);
    cr_expect_eq(loss_of_a("abc-ca", "222000"), DOMAIN_LOSS_SHARD);
    cr_expect_eq(loss_of_a("aaaaaa", NULL), DOMAIN_LOSS_SHARD);
}

Test(failure_domains, gossip_needs_more_than_half_of_the_primaries) {
    cr_expect_eq(loss_of_a("aabbba", NULL), DOMAIN_LOSS_PRIMARIES);
    cr_expect_eq(loss_of_a("aabbbbaa", NULL), DOMAIN_LOSS_PRIMARIES);
    cr_expect_eq(loss_of_a("bbbaaa", NULL), DOMAIN_LOSS_NONE);
}

Test(failure_domains, the_log_needs_more_than_half_of_the_votes) {
    cr_expect_eq(loss_of_a("aabbcc", "222220"), DOMAIN_LOSS_NONE);
    cr_expect_eq(loss_of_a("bbbaaa", "220222"), DOMAIN_LOSS_VOTES);
    cr_expect_eq(loss_of_a("bbbaaa", "222222"), DOMAIN_LOSS_VOTES);
    cr_expect_eq(loss_of_a("bbbaaa", "322222"), DOMAIN_LOSS_NONE);
}

Test(failure_domains, a_voter_that_does_not_answer_is_lost_already) {
    cr_expect_eq(loss_of_a("abcb--", "222022"), DOMAIN_LOSS_VOTES);
    cr_expect_eq(loss_of_a("abcb--", "222000"), DOMAIN_LOSS_NONE);
    cr_expect_eq(loss_of_a("ab-bcc", "333220"), DOMAIN_LOSS_NONE);
    cr_expect_eq(loss_of_a("ab-bcc", "323220"), DOMAIN_LOSS_VOTES);
}
