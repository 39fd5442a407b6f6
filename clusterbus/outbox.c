#include "clusterbus/outbox.h"

#include <stdio.h>
#include <string.h>

#include "clusterbus/core/core.h"
#include "server/base/mem.h"

void outbox_init(struct outbox *outbox, uint64_t durable_epoch) {
    *outbox = (struct outbox){.durable_epoch = durable_epoch};
}

struct outgoing *outgoing_destroy(struct outgoing *outgoing) {
    struct outgoing *next = outgoing->next;
    bus_packet_unref(outgoing->packet);
    mem_free(outgoing);
    return next;
}

void outbox_deinit(struct outbox *outbox) {
    while (outbox->first != NULL)
        outbox->first = outgoing_destroy(outbox->first);
    *outbox = (struct outbox){0};
}

static void append(struct outbox *outbox, struct outgoing *outgoing) {
    outgoing->next = NULL;
    *(outbox->last != NULL ? &outbox->last->next : &outbox->first) = outgoing;
    outbox->last = outgoing;
    outbox->count++;
}

/* Detaches the entry after `before`, or the first one if that is NULL. */
static struct outgoing *detach_after(struct outbox *outbox, struct outgoing *before) {
    struct outgoing **link = before != NULL ? &before->next : &outbox->first;
    struct outgoing *outgoing = *link;
    *link = outgoing->next;
    if (outbox->last == outgoing) outbox->last = before;
    outbox->count--;
    return outgoing;
}

void outbox_add_state(struct outbox *outbox, struct outbox_state state) {
    struct outgoing *outgoing = mem_alloc(sizeof(*outgoing));
    *outgoing = (struct outgoing){.type = BUS_EFFECT_PERSIST, .state = state};
    append(outbox, outgoing);
}

void outbox_add(struct outbox *outbox, const struct bus_effect *effect) {
    struct outgoing *outgoing = mem_alloc(sizeof(*outgoing));
    *outgoing = (struct outgoing){.type = effect->type, .link = effect->link};
    if (effect->type == BUS_EFFECT_SEND) outgoing->packet = bus_packet_ref(effect->packet);
    if (effect->type == BUS_EFFECT_CONNECT) {
        snprintf(outgoing->ip, sizeof(outgoing->ip), "%s", effect->ip);
        outgoing->port = effect->port;
        outgoing->uses_tls = effect->tls;
    }
    append(outbox, outgoing);
}

bool outbox_is_ready(const struct outbox *outbox, uint64_t durable_version) {
    const struct outgoing *first = outbox->first;
    return first != NULL &&
           (first->type != BUS_EFFECT_PERSIST || first->state.version <= durable_version);
}

/* Other entries may share the packet, so a copy is changed. */
static void limit_epoch(struct outgoing *send, uint64_t epoch) {
    struct bus_packet *packet = send->packet;
    if (wire_peek_current_epoch(bytes_of(packet->data, packet->len)) <= epoch) return;
    send->packet = packet_create(packet->len);
    send->packet->is_message = packet->is_message;
    memcpy(send->packet->data, packet->data, packet->len);
    wire_set_current_epoch(send->packet->data, epoch);
    bus_packet_unref(packet);
}

/* The head of the queue is a state that is not durable. A disk hangs if a vote that waited for it
 * would come too late for its election. */
static bool may_overtake(const struct outbox *outbox, uint64_t now_ms, uint64_t node_timeout_ms) {
    uint64_t written_ms = outbox->first->state.written_ms;
    bool hangs =
        now_ms > later_of(written_ms, outbox->progress_ms) + election_timeout_ms(node_timeout_ms);
    return now_ms >= written_ms + OUTBOX_WAIT_MS && !hangs;
}

static void overtake(struct outbox *outbox, struct outbox *ready) {
    struct outgoing *before = outbox->first;
    bool has_barrier = before->state.is_barrier;
    while (before->next != NULL) {
        struct outgoing *next = before->next;
        bool is_send = next->type == BUS_EFFECT_SEND;
        has_barrier |= next->state.is_barrier;
        bool must_wait =
            is_send ? next->packet->awaits_disk || (has_barrier && !next->packet->passes_barriers)
                    : next->type == BUS_EFFECT_PERSIST || has_barrier;
        if (must_wait) {
            before = next;
            continue;
        }
        if (is_send) limit_epoch(next, outbox->durable_epoch);
        append(ready, detach_after(outbox, before));
    }
}

struct outgoing *outbox_detach(struct outbox *outbox, uint64_t durable_version, uint64_t now_ms,
                               uint64_t node_timeout_ms) {
    struct outbox ready = {0};
    while (outbox_is_ready(outbox, durable_version)) {
        struct outgoing *first = detach_after(outbox, NULL);
        if (first->type != BUS_EFFECT_PERSIST) {
            append(&ready, first);
            continue;
        }
        outbox->durable_epoch = first->state.current_epoch;
        outbox->progress_ms = now_ms;
        outgoing_destroy(first);
    }
    if (outbox->first != NULL && may_overtake(outbox, now_ms, node_timeout_ms))
        overtake(outbox, &ready);
    return ready.first;
}
