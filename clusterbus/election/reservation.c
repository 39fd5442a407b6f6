/* Gives concurrent candidates different epochs: they all ask one node (specification 6.10).
 *
 * Candidates that ask different nodes may get the same epoch. That costs one of them a second round.
 */
#include "clusterbus/election/election.h"

#define WAIT_MAX_MS 2000u

static void send_epoch(struct bus *bus, const struct node *to, uint16_t type, uint64_t epoch) {
    uint8_t data[8];
    wire_put_u64(data, epoch);
    message_send_extension(bus, to, (struct wire_extension){type, bytes_of(data, sizeof(data))});
}

static bool may_others_stand(const struct bus *bus) {
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node != bus->myself->primary && node_is_voting(bus, node) && node->replica_count > 0 &&
            !news_is_responsive(bus, node))
            return true;
    }
    return false;
}

uint64_t reservation_take_epoch(struct bus *bus) {
    struct reservation *reservation = &bus->elections->current.reservation;
    struct node *collectors[COLLECTORS_MAX];
    if (reservation->asked_ms == 0 && census_view(bus)->uses_lists && may_others_stand(bus) &&
        news_find_collectors(bus, collectors) > 0) {
        *reservation =
            (struct reservation){.asked_ms = bus->now_ms, .above = bus->gossip->current_epoch};
        send_epoch(bus, collectors[0], WIRE_EXTENSION_EPOCH_WANTED, reservation->above);
    }
    uint64_t epoch = reservation->epoch;
    uint64_t waited_ms = bus->now_ms - reservation->asked_ms;
    if (epoch == 0 && waited_ms < WAIT_MAX_MS && waited_ms < bus->config.node_timeout_ms / 4)
        return 0;
    *reservation = (struct reservation){0};
    return epoch > bus->myself->primary->config_epoch ? epoch : current_epoch_increment(bus);
}

void reservation_tell_spent(struct bus *bus, const struct node *candidate, uint64_t epoch) {
    send_epoch(bus, candidate, WIRE_EXTENSION_EPOCH_SPENT, epoch);
}

/* The first winners of an event can't grant the others' epochs, but their votes are seldom needed. */
bool reservation_is_spent(const struct bus *bus) {
    const struct election *election = &bus->elections->current;
    uint32_t possible = election->votes;
    bool has_refusal = false;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (!node_is_voting(bus, node) || node->vote_epoch == election->epoch) continue;
        has_refusal |= node->spent_epoch == election->epoch;
        possible += node->spent_epoch != election->epoch && news_is_responsive(bus, node);
    }
    return has_refusal && (possible < election->quorum ||
                           bus->now_ms - election->at_ms > bus->config.node_timeout_ms / 4);
}

void reservation_on_news(struct bus *bus, struct node *sender, const struct wire_extension *news) {
    struct election *election = &bus->elections->current;
    if (news->data.len != 8 || log_is_held(bus)) return;
    uint64_t epoch = wire_get_u64(news->data.data);
    switch (news->type) {
    case WIRE_EXTENSION_EPOCH_WANTED:
        if (bus->gossip->current_epoch == UINT64_MAX) break;
        send_epoch(bus, sender, WIRE_EXTENSION_EPOCH_RESERVED, current_epoch_increment(bus));
        break;
    case WIRE_EXTENSION_EPOCH_RESERVED:
        /* A candidate's epochs must rise, or votes of an earlier round would count. */
        if (election->reservation.asked_ms != 0 && epoch > election->reservation.above &&
            epoch <= bus->gossip->current_epoch)
            election->reservation.epoch = epoch;
        break;
    case WIRE_EXTENSION_EPOCH_SPENT:
        sender->spent_epoch = epoch;
        break;
    default:
        break;
    }
}
