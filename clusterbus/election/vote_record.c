/* A voter's recent votes, by which it can grant epochs out of order (specification 6.10).
 *
 * Only the highest epoch is on disk. That is enough, because a new process, like a new voter, starts
 * its record above its current epoch.
 */
#include "clusterbus/election/election.h"
#include "server/base/mem.h"

#define RECORD_EPOCHS 16384u

/* Epochs count from the floor. */
struct vote_record {
    bool has_voted[RECORD_EPOCHS];
    uint16_t last_of_slot[BUS_SLOT_COUNT];
};

static void start_anew(struct past_votes *votes, uint64_t floor) {
    mem_free(votes->record);
    votes->record = NULL;
    votes->floor = floor;
}

void vote_record_update(struct bus *bus) {
    struct past_votes *votes = &bus->elections->votes;
    uint64_t top = bus->gossip->current_epoch;
    if (top < bus->elections->last_vote_epoch) top = bus->elections->last_vote_epoch;
    bool is_voter = node_is_voting(bus, bus->myself) && !log_is_held(bus);
    if (!is_voter || !votes->was_voter || top - votes->floor >= RECORD_EPOCHS)
        start_anew(votes, top);
    votes->was_voter = is_voter;
}

bool vote_record_allows(const struct bus *bus, uint64_t epoch, const uint8_t *slots) {
    const struct past_votes *votes = &bus->elections->votes;
    if (epoch <= votes->floor || epoch - votes->floor >= RECORD_EPOCHS) return false;
    if (votes->record == NULL) return true;
    FOR_EACH_SLOT_IN (slot, slots)
        if (votes->record->last_of_slot[slot] > epoch - votes->floor) return false;
    return !votes->record->has_voted[epoch - votes->floor];
}

void vote_record_add(struct bus *bus, uint64_t epoch, const uint8_t *slots) {
    struct past_votes *votes = &bus->elections->votes;
    if (epoch > bus->elections->last_vote_epoch) bus->elections->last_vote_epoch = epoch;
    if (epoch - votes->floor >= RECORD_EPOCHS) start_anew(votes, epoch);
    if (votes->record == NULL) votes->record = mem_alloc_zero(sizeof(*votes->record));
    votes->record->has_voted[epoch - votes->floor] = true;
    FOR_EACH_SLOT_IN (slot, slots)
        votes->record->last_of_slot[slot] = (uint16_t)(epoch - votes->floor);
}
