#include "server/keyspace/positions.h"

#include "server/base/ledger.h"
#include "server/keyspace/keyspace_internal.h"

struct position *databases_positions(struct databases *databases) {
    if (databases->positions == NULL)
        databases->positions = ledger_alloc_zero(LEDGER_DATA, SLOT_COUNT * sizeof(struct position));
    return databases->positions;
}

bool databases_have_positions(const struct databases *databases) {
    return databases->positions != NULL;
}

void databases_write_positions(const struct databases *databases, const struct slot_set *slots,
                               struct buffer *out) {
    struct slot_set all;
    if (databases->positions == NULL) return;
    memset(&all, 0xff, sizeof(all));
    positions_write(databases->positions, slots != NULL ? slots : &all, out);
}

bool databases_read_positions(struct databases *databases, struct bytes text) {
    struct slot_set slots;
    return !databases->is_cluster || positions_read(text, databases_positions(databases), &slots);
}

uint64_t databases_standby_epoch(const struct databases *databases) {
    return atomic_load_explicit(&databases->standby_epoch, memory_order_relaxed);
}

void databases_set_standby_epoch(struct databases *databases, uint64_t epoch) {
    // After CLUSTER RESET another cluster may use the same link number.
    if (epoch == 0) {
        ledger_free(LEDGER_DATA, databases->positions);
        databases->positions = NULL;
    }
    atomic_store(&databases->standby_epoch, epoch);
}
