/* Checks the promise of cluster-bus.md 4.9 while faults last.
 *
 * A *core* is a set of healthy nodes that all reach each other, and hold a majority of the votes. It
 * is computed from the virtual network and from the votes when the faults begin. There may be several.
 *
 *   1. A shard with a member in a core serves again within three node timeouts, and stays available.
 *   2. A shard whose members are all in one core never stops.
 *   3. Roles settle: a shard fails over at most once, and a flapping member does not pause it each time.
 *
 * Where the first would cost writes or the shard's last replica, the shard only has to keep answering.
 */
#include "server/base/check.h"
#include "tests/sim/lasting.h"
#include "tests/sim/sim_internal.h"

#define SAMPLE_MS 20u
#define PAUSE_MS 400u /* Clients write twice in this time. A longer gap is a pause. */
#define RECOVERY_TIMEOUTS 3u
/* No rule can foresee that a node will fail a second time, so its shard may pause once more. */
#define FLAP_PAUSES_MAX 1u

/* With more loss, a primary may never complete a handover. With less, its time is statistical. */
#define HANDOVER_LOSS_MAX_PERMILLE 300u
#define LOSSY_RECOVERY_TIMEOUTS 10u

enum duty { DUTY_NONE, DUTY_ANSWERS, DUTY_RECOVERS, DUTY_NEVER_STOPS };

struct shard_watch {
    uint32_t members; /* One bit for each node. */
    enum duty duty;
    uint32_t recovery_timeouts;
    uint32_t primary;
    uint32_t failover_count;
    uint32_t pauses_left;
    bool is_paused;
    uint64_t written_ms, served_ms;
    uint64_t outage_count; /* Of its first primary. */
};

static bool is_healthy(const struct sim *sim, uint32_t node) {
    return sim->machines[node].bus != NULL && sim->machines[node].sickness.ailment == SIM_HEALTHY;
}

uint32_t sim_votes_of(const struct sim *sim, uint32_t node) {
    const struct machine *machine = &sim->machines[node];
    if (machine->bus == NULL) return 0;
    struct bus_log_view log;
    bus_log_view(machine->bus, &log);
    return bus_has_log(machine->bus) ? log.own_weight : sim_shard_led(sim, node) != NO_SHARD;
}

uint32_t sim_total_votes(const struct sim *sim, uint32_t viewer) {
    if (!bus_has_log(sim->machines[viewer].bus)) return sim->options.primary_count;
    struct bus_log_view log;
    bus_log_view(sim->machines[viewer].bus, &log);
    return log.total_weight;
}

/* Raises the duty of each shard to what the cores demand. Returns whether there is a core. */
static bool find_duties(const struct sim *sim, struct shard_watch *shards) {
    uint32_t count = sim->options.node_count;
    uint32_t neighbours[SMALL_CLUSTER_MAX] = {0};
    uint32_t votes[SMALL_CLUSTER_MAX];
    uint32_t total = 0;
    bool has_core = false;
    ASSERT(count <= SMALL_CLUSTER_MAX);
    for (uint32_t a = 0; a < count; a++) {
        votes[a] = sim_votes_of(sim, a);
        if (total == 0 && sim->machines[a].bus != NULL) total = sim_total_votes(sim, a);
        for (uint32_t b = 0; b < count; b++)
            if (is_healthy(sim, a) && is_healthy(sim, b) &&
                (a == b || sim_has_sound_path(sim, a, b)))
                neighbours[a] |= 1u << b;
    }
    for (uint32_t set = 1; set < 1u << count; set++) {
        uint32_t weight = 0;
        bool is_connected = true;
        for (uint32_t i = 0; i < count && is_connected; i++) {
            if (!(set >> i & 1)) continue;
            is_connected = (neighbours[i] & set) == set;
            weight += votes[i];
        }
        if (!is_connected || weight * 2 <= total) continue;
        has_core = true;
        for (uint32_t i = 0; shards != NULL && i < sim->options.primary_count; i++) {
            uint32_t inside = shards[i].members & set;
            /* A write needs the primary and min-replicas-to-ack replicas. */
            if ((uint32_t)__builtin_popcount(inside) <= sim->options.acks_wanted) continue;
            enum duty duty = inside == shards[i].members ? DUTY_NEVER_STOPS : DUTY_RECOVERS;
            if (duty > shards[i].duty) shards[i].duty = duty;
        }
    }
    return has_core;
}

bool sim_has_core(const struct sim *sim) {
    return find_duties(sim, NULL);
}

uint32_t sim_log_leader(const struct sim *sim) {
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        if (sim->machines[i].bus == NULL) continue;
        struct bus_log_view log;
        bus_log_view(sim->machines[i].bus, &log);
        if (log.has_leader && node_id_equal(&log.leader, &sim->machines[i].id)) return i;
    }
    return NOBODY;
}

/* With cluster-require-full-coverage, a shard that is lost stops the others on purpose. */
static void waive_full_coverage(struct sim *sim) {
    sim->config.require_full_coverage = false;
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        if (sim->machines[i].bus == NULL) continue;
        struct bus_config config = *bus_config_view(sim->machines[i].bus);
        config.require_full_coverage = false;
        sim_step(sim, i, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &config});
    }
}

/* Such a member keeps its shard waiting often, but never for a node timeout. */
static bool is_sluggish(const struct sim *sim, uint32_t node, uint32_t primary) {
    enum sim_ailment ailment = sim->machines[node].sickness.ailment;
    return ailment == SIM_SLOW || ailment == SIM_SLOW_READS || ailment == SIM_LOSSY ||
           (node != primary && sim_loss_permille(sim, node, primary) > 0);
}

/* The exceptions that invariants 15 and 17 of the bus demand. */
static void limit_duty(const struct sim *sim, struct shard_watch *shard) {
    /* A confirming shard waits a node timeout for its last replica, also after a failover. */
    shard->recovery_timeouts = RECOVERY_TIMEOUTS + sim_confirms(sim);
    if (shard->duty != DUTY_RECOVERS || shard->primary == NOBODY) return;
    const struct sim_sickness *sickness = &sim->machines[shard->primary].sickness;
    if (sickness->ailment == SIM_LOSSY) shard->recovery_timeouts = LOSSY_RECOVERY_TIMEOUTS;
    if (sickness->loss_permille > HANDOVER_LOSS_MAX_PERMILLE) {
        /* Its confirmed writes wait for TCP, as its clients would. */
        shard->duty = sim_confirms(sim) ? DUTY_NONE : DUTY_ANSWERS;
        return;
    }
    if (!sim_confirms(sim) || __builtin_popcount(shard->members) > 2) return;
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        if (shard->members >> i & 1 && is_sluggish(sim, i, shard->primary))
            shard->duty = DUTY_ANSWERS;
}

static void begin_watch(struct sim *sim, struct shard_watch *shards) {
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        const struct machine *machine = &sim->machines[i];
        uint32_t shard =
            machine->bus != NULL ? machine->server.memory.shard : machine->disk.data.data.shard;
        if (shard == NO_SHARD) continue;
        shards[shard].members |= 1u << i;
        if (machine->sickness.ailment == SIM_FLAPPING ||
            machine->sickness.ailment == SIM_SLOW_READS)
            shards[shard].pauses_left = FLAP_PAUSES_MAX;
    }
    find_duties(sim, shards);
    for (uint32_t i = 0; i < sim->options.primary_count; i++) {
        struct shard_watch *shard = &shards[i];
        shard->primary = sim_primary_of(sim, i);
        shard->served_ms = shard->written_ms = sim->now_ms;
        if (shard->primary != NOBODY)
            shard->outage_count = sim->machines[shard->primary].outage_count;
        if (shard->duty == DUTY_NONE && sim->config.require_full_coverage) waive_full_coverage(sim);
        limit_duty(sim, shard);
    }
}

static void watch_shard(struct sim *sim, uint32_t number, struct shard_watch *shard,
                        uint64_t began_ms) {
    const struct key *key = &sim->keys[sim_home_key(sim, 0, number)];
    if (key->written_ms > shard->written_ms &&
        (shard->duty == DUTY_ANSWERS || is_healthy(sim, key->written_by))) {
        shard->written_ms = key->written_ms;
        shard->served_ms = sim->now_ms;
        shard->is_paused = false;
    }
    uint32_t primary = sim_primary_of(sim, number);
    if (primary != NOBODY && primary != shard->primary) {
        shard->primary = primary;
        shard->failover_count++;
    }
    bool is_stopped = sim->now_ms - shard->served_ms > PAUSE_MS;
    uint64_t due_ms = began_ms + sim->config.node_timeout_ms * shard->recovery_timeouts;
    if (shard->failover_count > 1) sim_fail(sim, "shard %u fails over a second time", number);
    if (shard->duty == DUTY_NEVER_STOPS &&
        (is_stopped || shard->failover_count > 0 ||
         sim->machines[shard->primary].outage_count != shard->outage_count))
        sim_fail(sim, "shard %u stops although all its members are in the core", number);
    if (shard->duty == DUTY_ANSWERS && sim->now_ms - shard->served_ms > due_ms - began_ms)
        sim_fail(sim, "shard %u answers no write from %.3f on", number,
                 (double)shard->served_ms / 1000);
    if (shard->duty != DUTY_RECOVERS || !is_stopped || sim->now_ms <= due_ms) return;
    if (shard->served_ms + PAUSE_MS <= due_ms && shard->served_ms < began_ms + PAUSE_MS)
        sim_fail(sim, "shard %u does not serve within %u node timeouts", number,
                 shard->recovery_timeouts);
    else if (sim->now_ms - shard->served_ms > due_ms - began_ms ||
             (!shard->is_paused && shard->pauses_left-- == 0))
        sim_fail(sim, "shard %u has no service from %.3f on", number,
                 (double)shard->served_ms / 1000);
    shard->is_paused = true;
}

bool sim_check_promise(struct sim *sim, uint64_t duration_ms) {
    struct shard_watch shards[SMALL_CLUSTER_MAX] = {0};
    uint64_t began_ms = sim->now_ms;
    begin_watch(sim, shards);
    sim->has_steady_clients = true;
    while (sim->now_ms < began_ms + duration_ms && sim_run(sim, SAMPLE_MS))
        for (uint32_t i = 0; i < sim->options.primary_count; i++)
            watch_shard(sim, i, &shards[i], began_ms);
    sim->has_steady_clients = false;
    return !sim->is_broken;
}

bool sim_check_roles_stay(struct sim *sim, uint64_t duration_ms) {
    uint64_t failovers = sim->counts.failovers;
    uint64_t end_ms = sim->now_ms + duration_ms;
    while (sim->now_ms < end_ms && sim_run(sim, BUS_TICK_MS) && !sim->may_lose_writes)
        if (sim->counts.failovers != failovers) sim_fail(sim, "a failover that can't help");
    return !sim->is_broken;
}
