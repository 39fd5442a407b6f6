/* What all submodules of the bus share: the configuration, the running step and its effects.
 *
 * Submodules are layers, and each calls only those below it (README.md). Only a submodule writes its
 * own state. A struct belongs to the directory that declares it, except where an "Owner:" comment
 * names another one for the fields that follow. scripts/tidy.py checks both rules.
 *
 * Times are milliseconds of a monotonic clock that starts far from zero: bus->now_ms is
 * mono_ms + BUS_TIME_BASE. So 0 can mean "never", and intervals cannot underflow.
 */
#pragma once

#include "clusterbus/bus.h"
#include "clusterbus/core/slot_map.h"
#include "clusterbus/wire/wire.h"
#include "server/base/check.h"

#define BUS_TIME_BASE (UINT64_C(1) << 41)

/* Asserts one of the numbered invariants of README.md. No packet or file may be able to break it. */
#define INVARIANT(number, condition)                                                               \
    do {                                                                                           \
        if (!(condition))                                                                          \
            check_failed("bus invariant " #number ": " #condition, __FILE__, __LINE__);            \
    } while (0)

/* A higher layer publishes a summary of its state, which lower layers read and gossip advertises. */

struct log_summary {
    /* Owner: agreement/ */
    struct wire_log_status status; /* `generation`, `ended` and `term` are in nodes.conf. */
    uint32_t voter_count;          /* 0: the voters are unknown. */
    uint32_t total_weight;         /* Of the voters. */
    bool knows_all_members;   /* node->log.is_member is complete as of `status.applied_index`. */
    uint64_t forgotten_index; /* The entry that removed this node from the log; 0: none. */
    bool may_lead;            /* As a primary, this node may serve and synchronise replicas. */
    bool is_confirming;       /* The log says that this node's shard confirms writes. */
    bool is_needed;           /* This node has a reason of its own to have a log. */
    bool is_busy;             /* Commands are waiting for the log. */
};

struct bootstrap_summary {
    /* Owner: bootstrap/ */
    bool is_spare;    /* As of the last tick. */
    bool is_forming;  /* This node owns slots of a cluster that is not complete. In nodes.conf. */
    bool shares;      /* This node is the planner, and is giving slots away. In nodes.conf. */
    uint64_t planner; /* node_id_hash of the node that this one supports; 0: none. */
};

struct election_summary {
    /* Owner: election/ */
    bool runs_manual_failover;
    bool advertises_pause; /* This primary has paused writes for one, and its offset is final. */
    bool doubts_primary;   /* This replica asks witnesses whether its primary is impaired. */
    bool is_undecided;     /* This primary has restarted, and a replica may have newer data. */
    struct node_id chosen; /* The replica that is to take over from it; zero: none. */
    uint64_t keeps_role_until_ms; /* This primary does not hand over for lateness before then. */
};

struct slot_summary {
    /* Owner: slots/ */
    uint64_t has_strays_until_ms; /* See WIRE_HAS_STRAYS. */
    bool is_handing_over;         /* Between BUS_COMMAND_BEGIN_MOVE and END_MOVE. */
};

/* A command that this node gives itself, and that runs at the end of the step. */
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
    bool checks_invariants;
    uint64_t version; /* See struct bus_status. */
    struct slot_map *slots;
    const struct consensus *consensuses; /* Use consensus_of. */
    /* The submodules, from the lowest layer up. */
    struct node *myself;
    struct node_table *table;
    struct gossip *gossip;
    struct slot_state *slot_state;
    struct slot_summary slot_summary;
    struct elections *elections;
    struct election_summary election;
    struct bootstrap *boot;
    struct bootstrap_summary plan;
    struct agreement *agreement;
    struct log_summary log;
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
    /* Work that any layer may request for the end of the step. */
    struct own_command own_command;
    bool wants_health_check;
    bool wants_log_run;
    /* Owner: slots/ */
    uint8_t released_slots[BUS_SLOT_BYTES]; /* Slots that still have their owner after DELSLOTS. */
};

/* ---- effects.c ---- */

void effects_persist(struct bus_effects *out, bool must_fsync);
void effects_persist_without_barrier(struct bus_effects *out);
/* Takes a reference to the packet. */
void effects_send(struct bus_effects *out, uint64_t link, struct bus_packet *packet);
void effects_link(struct bus_effects *out, enum bus_effect_type type, uint64_t link);
struct bus_effect *effects_add(struct bus_effects *out, enum bus_effect_type type);
const char *effects_copy_text(struct bus_effects *out, const char *text);
struct bytes effects_copy_bytes(struct bus_effects *out, struct bytes bytes);
/* Returns a text that lives as long as the effects. It is cut at 511 bytes. */
const char *effects_format(struct bus_effects *out, const char *format, ...) PRINTF_LIKE(2, 3);
/* Returns the bitmap of an effect that has one, and adds the effect if it is missing. */
uint8_t *effects_slots(struct bus_effects *out, enum bus_effect_type type);
void effects_log(struct bus_effects *out, enum log_level level, const char *format, ...)
    PRINTF_LIKE(3, 4);
void effects_finish(struct bus_effects *out);
struct bus_packet *packet_create(uint32_t len); /* The caller has the only reference. */

#define bus_log(bus, level, ...) effects_log((bus)->out, level, __VA_ARGS__)
#define ID_FORMAT "%.40s"

static inline uint64_t digest_mix(uint64_t digest, uint64_t value) {
    digest = (digest ^ value) * 0xff51afd7ed558ccdu;
    return digest ^ digest >> 32;
}

static inline uint64_t later_of(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

/* For how long after its request a vote counts. */
static inline uint64_t election_timeout_ms(uint64_t node_timeout_ms) {
    return later_of(node_timeout_ms * 2, 2000);
}

static inline int compare_numbers(uint64_t a, uint64_t b) {
    return (a > b) - (a < b);
}

/* Converts a time of the bus to the server's monotonic clock, or to Unix time. 0 stays 0. */
static inline uint64_t mono_of(uint64_t moment_ms) {
    return later_of(moment_ms, BUS_TIME_BASE) - BUS_TIME_BASE;
}

static inline uint64_t wall_of(const struct bus *bus, uint64_t moment_ms) {
    uint64_t ago_ms = bus->now_ms - moment_ms;
    return moment_ms != 0 && ago_ms < bus->now.wall_ms ? bus->now.wall_ms - ago_ms : 0;
}

static inline uint64_t key_count(const struct bus *bus) {
    return bus->host.key_count(bus->host.context);
}

static inline uint64_t slot_key_count(const struct bus *bus, uint32_t slot) {
    return bus->host.slot_key_count(bus->host.context, (uint16_t)slot);
}

static inline void bus_save(struct bus *bus) {
    effects_persist(bus->out, false);
}

/* Has nodes.conf written and fsynced before any other effect of this step, even an earlier one. */
static inline void bus_save_durably(struct bus *bus) {
    effects_persist(bus->out, true);
}

/* The same, but on a slow disk only packets with `awaits_disk` wait (outbox.h). Use it only if other
 * nodes rely on nothing that a heartbeat reveals of the change, apart from the current epoch. */
static inline void bus_save_without_barrier(struct bus *bus) {
    effects_persist_without_barrier(bus->out);
}

/* Asks for a tick at this moment, unless a regular one comes first. */
static inline void bus_tick_at(struct bus *bus, uint64_t at_ms) {
    if (at_ms <= bus->now_ms || at_ms >= bus->now_ms + BUS_TICK_MS) return;
    if (bus->due_ms <= bus->now_ms || at_ms < bus->due_ms) bus->due_ms = at_ms;
}
