/* What all rooms of the bus share: the configuration, the running step, and its effects.
 *
 * The rooms are layers, and each calls only those below it (docs/internals/architecture.md). A
 * room's state is declared in its header, so a lower room can't reach it.
 *
 * Times are milliseconds of a clock that never goes back and is far from zero: bus->now_ms =
 * mono_ms + BUS_TIME_BASE. So 0 can mean "never", and intervals cannot underflow.
 */
#pragma once

#include "clusterbus/bus.h"
#include "clusterbus/core/slot_map.h"
#include "clusterbus/wire/wire.h"

#define BUS_TIME_BASE (UINT64_C(1) << 41)

/* What the other rooms need to know of the metadata log. agreement/ writes it. */
struct log_summary {
    /* As it is told to others. `generation`, `ended` and `term` are in nodes.conf. */
    struct wire_log_status status;
    uint32_t voter_count;   /* 0: the voters are unknown. */
    uint32_t total_weight;  /* Of the voters. */
    bool knows_all_members; /* Gossip's table marks each member of the view that `status` tells. */
    /* The log had forgotten this node by that entry; 0: not, or it is a member again. */
    uint64_t forgotten_index;
    bool may_lead;      /* As a primary this node may serve, and synchronise replicas. */
    bool is_confirming; /* The log has that mark for this node's shard. */
    bool is_needed;     /* This node has a reason of its own to have a log. */
    bool is_busy;       /* Commands wait for the log. */
};

/* A command that this node gives itself, at the end of the step. */
struct own_command {
    bool is_given;
    enum bus_command_type type;
    struct node_id node;
};

struct bus {
    struct bus_config config;
    struct bus_host host;
    struct bus_facts facts;
    bool has_loaded; /* BUS_INPUT_DATASET_LOADED has come. */
    uint64_t version;
    /* The rooms' state, from the lowest room up. */
    struct slot_map *slots;
    uint8_t released_slots[BUS_SLOT_BYTES]; /* Slots after DELSLOTS that still have their owner. */
    struct log_summary log;
    struct node *myself;
    struct node_table *table;
    struct gossip *gossip;
    struct slot_state *slot_state;
    struct elections *elections;
    struct bootstrap *boot;
    struct agreement *agreement;
    /* Ticks. */
    uint64_t tick_count;
    uint64_t ticked_ms; /* The last tick, or the start. */
    uint64_t due_ms;    /* See bus_due_mono_ms. */
    /* The running step. */
    uint64_t now_ms;
    struct bus_now now;
    struct rng *rng;
    struct bus_effects *out;
    uint64_t answered_ping_ms; /* When the ping was sent that this packet answers; 0: none. */
    struct own_command own_command;
    bool wants_health_check;
    bool wants_log_run;
};

/* ---- effects.c ---- */

void effects_persist(struct bus_effects *out, bool must_fsync);
/* Takes a reference. */
void effects_send(struct bus_effects *out, uint64_t link, struct bus_packet *packet);
void effects_link(struct bus_effects *out, enum bus_effect_type type, uint64_t link);
struct bus_effect *effects_add(struct bus_effects *out, enum bus_effect_type type);
const char *effects_copy_text(struct bus_effects *out, const char *text);
struct bytes effects_copy_bytes(struct bus_effects *out, struct bytes bytes);
/* A text that lives as long as the effects; cut at 511 bytes. */
const char *effects_format(struct bus_effects *out, const char *format, ...) PRINTF_LIKE(2, 3);
/* The bitmap of a bitmap effect, which is added if it was not there. */
uint8_t *effects_slots(struct bus_effects *out, enum bus_effect_type type);
void effects_log(struct bus_effects *out, enum log_level level, const char *format, ...)
    PRINTF_LIKE(3, 4);
void effects_finish(struct bus_effects *out);
struct bus_packet *packet_create(uint32_t len); /* With one reference. */

#define bus_log(bus, level, ...) effects_log((bus)->out, level, __VA_ARGS__)
#define ID_FORMAT "%.40s"

static inline uint64_t digest_mix(uint64_t digest, uint64_t value) {
    digest = (digest ^ value) * 0xff51afd7ed558ccdu;
    return digest ^ digest >> 32;
}

static inline void bus_save(struct bus *bus) {
    effects_persist(bus->out, false);
}

static inline void bus_save_durably(struct bus *bus) {
    effects_persist(bus->out, true);
}

static inline bool log_is_held(const struct bus *bus) {
    return bus->log.status.generation != 0;
}

/* Asks for a tick at this moment, unless a regular one comes first. */
static inline void bus_tick_at(struct bus *bus, uint64_t at_ms) {
    if (at_ms <= bus->now_ms || at_ms >= bus->now_ms + BUS_TICK_MS) return;
    if (bus->due_ms <= bus->now_ms || at_ms < bus->due_ms) bus->due_ms = at_ms;
}
