/* Looks names up for the bus: of seeds, and of members that have moved (BUS_EFFECT_LOOK_UP). On the
 * bus's thread, which never waits for a name server (adr/0015).
 */
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/cluster/node.h"
#include "server/net/io/resolver.h"

struct name_question {
    struct name_question *next;
    struct cluster *cluster;
    struct lookup *lookup;
    uint16_t port;
};

static void take_out(struct name_question *question) {
    struct name_question **link = &question->cluster->questions;
    while (*link != question)
        link = &(*link)->next;
    *link = question->next;
}

static bool has_both_families(const struct resolved *found) {
    for (uint32_t i = 1; i < found->count; i++)
        if (found->addresses[i].ss_family != found->addresses[0].ss_family) return true;
    return false;
}

static void on_found(void *arg, const struct resolved *found) {
    struct name_question *question = arg;
    struct cluster *cluster = question->cluster;
    char ip[BUS_IP_CAP];
    take_out(question);
    cluster_lock_for_bus(cluster);
    for (uint32_t i = 0; i < found->count; i++) {
        const struct resolved one = {.count = 1, .addresses = {found->addresses[i]}};
        if (!resolved_format(&one, ip, sizeof(ip))) continue;
        cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_ADDRESS,
                                                  .peer_ip = ip,
                                                  .port = question->port,
                                                  .is_dual_stack = has_both_families(found)});
    }
    cluster_unlock(cluster);
    mem_free(question);
    cluster_after_steps(cluster, true);
}

void names_look_up(struct cluster *cluster, const struct bus_effect *effect) {
    struct name_question *question = mem_alloc_zero(sizeof(*question));
    *question = (struct name_question){
        .next = cluster->questions, .cluster = cluster, .port = effect->port};
    cluster->questions = question;
    question->lookup = lookup_start(cluster->loop, effect->ip, on_found, question);
    if (question->lookup != NULL) return;
    log_verbose("Bus: too many names are being looked up, %s has to wait", effect->ip);
    take_out(question);
    mem_free(question);
}

void names_deinit(struct cluster *cluster) {
    while (cluster->questions != NULL) {
        struct name_question *question = cluster->questions;
        cluster->questions = question->next;
        lookup_cancel(question->lookup);
        mem_free(question);
    }
}
