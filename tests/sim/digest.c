/* A digest of everything that the buses of a run do. scripts/sim-digest compares it between two
 * builds, to show that a refactoring has not changed behaviour.
 *
 * It covers each packet, each write of nodes.conf and of the metadata log, the other effects, and the
 * views that the server acts on. It leaves out the text of log lines, which may be reworded.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/sim/sim_internal.h"

static void add(uint64_t *digest, uint64_t value) {
    *digest = (*digest ^ value) * 0xff51afd7ed558ccdu + 1;
    *digest ^= *digest >> 32;
}

static void add_all(uint64_t *digest, const uint64_t *values, size_t count) {
    for (size_t i = 0; i < count; i++)
        add(digest, values[i]);
}

static void add_bytes(uint64_t *digest, struct bytes bytes) {
    add(digest, bytes.len);
    for (size_t at = 0; at < bytes.len; at += 8) {
        uint64_t value = 0;
        if (bytes.len - at >= 8)
            memcpy(&value, bytes.data + at, 8);
        else
            memcpy(&value, bytes.data + at, bytes.len - at);
        add(digest, value);
    }
}

static void add_effect(struct sim *sim, uint32_t node, const struct bus_effect *effect) {
    const struct bus_effects *effects = &sim->machines[node].effects;
    bool is_file = effect->type == BUS_EFFECT_PERSIST || effect->type == BUS_EFFECT_WRITE_LOG;
    uint64_t *digest = effect->type == BUS_EFFECT_SEND ? &sim->digest.packets
                       : is_file                       ? &sim->digest.files
                                                       : &sim->digest.effects;
    add(digest, sim->now_ms << 16 | node << 8 | effect->type);
    switch (effect->type) {
    case BUS_EFFECT_SEND:
        add(digest, effect->link);
        add_bytes(digest, bytes_of(effect->packet->data, effect->packet->len));
        break;
    case BUS_EFFECT_CONNECT:
    case BUS_EFFECT_CLOSE:
        add(digest, effect->link ^ effect->port);
        break;
    case BUS_EFFECT_PERSIST:
        add(digest, effect->must_fsync);
        break;
    case BUS_EFFECT_WRITE_LOG:
        add(digest, effect->replaces_log);
        add_bytes(digest, effect->log_bytes);
        break;
    case BUS_EFFECT_ROUTES:
        add_bytes(digest, bytes_of(effects->routes, BUS_SLOT_BYTES));
        break;
    case BUS_EFFECT_DELETE_KEYS:
        add_bytes(digest, bytes_of(effects->deleted_keys, BUS_SLOT_BYTES));
        break;
    case BUS_EFFECT_BECOME_REPLICA:
        add(digest, effect->follow_number << 17 | (uint64_t)effect->primary_port << 1 |
                        effect->full_resync);
        break;
    case BUS_EFFECT_BECOME_PRIMARY:
        add(digest, effect->is_chosen);
        break;
    case BUS_EFFECT_PAUSE_WRITES:
        add(digest, effect->until_mono_ms);
        break;
    case BUS_EFFECT_ANSWER:
        add(digest, effect->ticket << 8 | effect->answer);
        break;
    default:
        break;
    }
}

static void add_views(uint64_t *digest, const struct bus *bus) {
    struct bus_confirmation confirmation = bus_confirmation_view(bus);
    struct bus_copy_view copy = bus_copy_view(bus);
    struct bus_position position = bus_position_view(bus);
    struct bus_status status;
    struct bus_log_view log;
    bus_status_view(bus, &status);
    bus_log_view(bus, &log);
    const uint64_t values[] = {
        status.is_ok,
        status.manual_failover_runs,
        status.version,
        log.reachable_weight,
        (uint64_t)log.state[0] << 8 | strlen(log.reason),
        confirmation.link_count,
        confirmation.limit_offset,
        confirmation.lease_end_mono_ms,
        (uint64_t)copy.has_left_shard << 2 | (uint64_t)copy.has_other_copy << 1 | copy.is_contained,
        position.term_id,
        position.offset,
        bus_awaits_successor(bus),
        bus_is_changing_primary(bus),
        bus_is_awaited(bus),
        bus_certain_until_mono_ms(bus),
        bus_primary_proven_mono_ms(bus),
    };
    add_all(digest, values, ARRAY_COUNT(values));
}

void sim_digest_step(struct sim *sim, uint32_t node, const struct bus_input *input) {
    const struct machine *machine = &sim->machines[node];
    if (!sim->options.records_digest) return;
    for (size_t i = 0; i < machine->effects.count; i++)
        add_effect(sim, node, &machine->effects.list[i]);
    add(&sim->digest.effects, bus_due_mono_ms(machine->bus));
    if (input->type == BUS_INPUT_TICK) add_views(&sim->digest.effects, machine->bus);
}

void sim_digest_file(struct sim *sim, struct bytes nodes_conf) {
    if (sim->options.records_digest) add_bytes(&sim->digest.files, nodes_conf);
}

void sim_print_digest(const struct sim *sim, const char *name, uint64_t seed) {
    printf("digest %s %" PRIu64 " %s %016" PRIx64 " %016" PRIx64 " %016" PRIx64 "\n", name, seed,
           sim->counts.logs > 0 ? "log" : "gossip", sim->digest.packets, sim->digest.files,
           sim->digest.effects);
    fflush(stdout); /* The workers share one pipe, so each line is written whole. */
}
