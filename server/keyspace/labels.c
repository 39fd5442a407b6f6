#include "server/keyspace/labels.h"

#include "server/keyspace/keyspace_internal.h"

enum slot_label databases_label(const struct databases *databases, unsigned slot) {
    return atomic_load_explicit(&databases->labels[slot], memory_order_relaxed);
}

bool databases_have_labels(const struct databases *databases) {
    return atomic_load(&databases->label_count) > 0;
}

void databases_find_labelled(const struct databases *databases, struct slot_set *out) {
    *out = (struct slot_set){0};
    if (!databases_have_labels(databases)) return;
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
        if (databases_label(databases, slot) != SLOT_LABEL_NONE) slot_set_add(out, slot);
}

void databases_find_label(const struct databases *databases, enum slot_label label,
                          struct slot_set *out) {
    databases_find_labelled(databases, out);
    SLOT_SET_FOR_EACH (slot, out)
        if (databases_label(databases, slot) != label) slot_set_remove(out, slot);
}

void databases_set_label(struct databases *databases, unsigned slot, enum slot_label label) {
    enum slot_label old = databases_label(databases, slot);
    if (!databases->is_cluster || label == old) return;
    atomic_store(&databases->labels[slot], (uint8_t)label);
    if (old == SLOT_LABEL_NONE) atomic_fetch_add(&databases->label_count, 1);
    if (label != SLOT_LABEL_NONE) return;
    atomic_fetch_sub(&databases->label_count, 1);
    if (databases_is_hidden(databases, (uint16_t)slot))
        databases_hide_slot(databases, (uint16_t)slot, false);
}

void databases_read_labels(struct databases *databases, struct bytes line) {
    enum slot_label label;
    struct slot_set slots;
    if (!slot_label_parse(line, &label, &slots)) {
        label = SLOT_LABEL_NONE;
        databases_find_labelled(databases, &slots);
    }
    SLOT_SET_FOR_EACH (slot, &slots)
        databases_set_label(databases, slot, label);
}

void databases_on_adopt(struct databases *databases, void (*fn)(void *arg), void *arg) {
    databases->adopted = fn;
    databases->adopted_arg = arg;
}
