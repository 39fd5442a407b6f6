#include "server/upkeep/stale_keys.h"

#include "server/base/clock.h"
#include "server/dispatch/execution/between_commands.h"
#include "server/keyspace/draw.h"

enum { SLOTS = 8, KEYS_OF_SLOT = 8 };

struct sample {
    uint32_t keys;
    uint32_t stale;
};

static struct databases *databases_of(const struct dispatch_worker *worker) {
    return dispatcher_databases(dispatch_worker_dispatcher(worker));
}

static void look_at_slot(struct dispatch_worker *worker, unsigned db, uint16_t slot,
                         struct sample *sample) {
    struct record *records[KEYS_OF_SLOT];
    int64_t now_ms = (int64_t)clock_wall_ms();
    if (!dispatch_lock_slot_unless_long(worker, slot)) return;
    struct keyspace *keyspace = databases_keyspace_if_any(databases_of(worker), db, slot);
    uint32_t found = keyspace == NULL
                         ? 0
                         : table_sample(keyspace_table(keyspace, slot), dispatch_worker_rng(worker),
                                        true, records, KEYS_OF_SLOT);
    for (uint32_t i = 0; i < found; i++)
        sample->stale += record_deadline_ms(records[i]) <= now_ms;
    sample->keys += found;
    dispatch_unlock_slots(worker);
}

double stale_keys_share(struct dispatch_worker *worker) {
    const struct databases *databases = databases_of(worker);
    struct drawn_slot slots[SLOTS];
    uint32_t count = draw_slots(databases, true, dispatch_worker_rng(worker), slots, SLOTS);
    double sum = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct sample sample = {0};
        look_at_slot(worker, slots[i].db, slots[i].slot, &sample);
        if (sample.keys > 0) sum += (double)sample.stale / sample.keys;
    }
    return count == 0 ? 0 : sum / count;
}
