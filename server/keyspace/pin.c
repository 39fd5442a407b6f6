#include "server/keyspace/pin.h"

#include "server/keyspace/keyspace_internal.h"
#include "server/keyspace/passes.h"

struct keyspace_orphan {
    struct record *record;
    unsigned pin_count;
    enum ledger_account account;
    size_t bytes;
};

static void place(struct keyspace_pin *pin, struct keyspace *keyspace, uint16_t slot) {
    ASSERT(is_ours(keyspace->databases, slot));
    keyspace_ref(keyspace);
    pin->databases = keyspace->databases;
    pin->keyspace = keyspace;
    pin->slot = slot;
}

void keyspace_pin(struct keyspace_pin *pin, struct keyspace *keyspace, uint16_t slot) {
    place(pin, keyspace, slot);
    pin->databases->pin_count++;
}

bool keyspace_pin_is_forgotten(const struct keyspace_pin *pin) {
    return !has_pins(pin->databases);
}

static void each_reader(const struct keyspace_pin *pin, void (*visit)(struct cow_reader *reader)) {
    for (struct cow_reader *reader = pin->owner.first; reader != NULL;
         reader = reader->next_of_owner)
        visit(reader);
}

void keyspace_unpin(struct keyspace_pin *pin) {
    each_reader(pin, cow_detach);
    pin->databases->pin_count--;
    keyspace_unref_lazily(pin->keyspace);
    struct keyspace_orphan *orphan = pin->orphan;
    if (orphan == NULL || --orphan->pin_count > 0) return;
    // In this order: data must not look larger for a moment, or keys would be evicted.
    keyspace_destroy_record(pin->databases, orphan->record, true);
    ledger_move(orphan->account, LEDGER_DATA, orphan->bytes);
    ledger_free(orphan->account, orphan);
}

NOINLINE void pins_follow(struct keyspace *keyspace, uint16_t slot, const struct record *record) {
    struct cow_reader *reader = databases_type(keyspace->databases, record)->readers(record);
    while (reader != NULL) {
        struct keyspace_pin *pin = (struct keyspace_pin *)reader->owner;
        struct keyspace *old = pin->keyspace;
        ASSERT(is_ours(pin->databases, pin->slot));
        reader = reader->next;
        if (pin->databases->is_cluster && slot != pin->slot) {
            each_reader(pin, cow_keep_rest); // A slot move locks only its own slot.
        } else {
            place(pin, keyspace, slot);
            keyspace_unref_lazily(old);
        }
    }
}

NOINLINE bool pins_adopt(struct databases *databases, struct record *record) {
    const struct data_type *type = databases_type(databases, record);
    struct cow_reader *reader = type->readers(record);
    if (reader == NULL) return false;
    struct keyspace_orphan *orphan = ledger_alloc(reader->owner->account, sizeof(*orphan));
    *orphan = (struct keyspace_orphan){
        .record = record,
        .account = reader->owner->account,
        .bytes = record_memory_used(record) + type->memory_used(record),
    };
    ledger_move(LEDGER_DATA, orphan->account, orphan->bytes);
    for (; reader != NULL; reader = reader->next) {
        struct keyspace_pin *pin = (struct keyspace_pin *)reader->owner;
        ASSERT(pin->orphan == NULL);
        pin->orphan = orphan;
        orphan->pin_count++;
        pin->orphaned(pin, orphan->bytes);
    }
    return true;
}
