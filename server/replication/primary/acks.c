/* Moves the gate of acknowledged writes (waiting/ack_gate.h): what replicas have, how many there are,
 * and what a change of role means for replies that wait. */
#include "server/replication/primary/primary_internal.h"

static struct ack_gate *gate_of(const struct replication *replication) {
    return dispatcher_acks(replication->modules->dispatcher);
}

void acks_ask(struct replication *replication, uint64_t offset) {
    if (!dispatcher_writes_paused(replication->modules->dispatcher))
        replicas_ask_acknowledgement(replication, offset);
}

/* On the worker whose clients wait. */
static void ask(void *state, uint64_t offset) {
    acks_ask(state, offset);
}

static void ask_all(void *arg) {
    struct replication *replication = arg;
    acks_ask(replication, journal_offset(replication->journal));
}

/* On a worker, since the role or a pause may change while another thread appends to the stream. */
void replication_ask_acks(struct replication *replication) {
    loop_post(replication->loop, ask_all, replication);
}

static void switched(void *state) {
    confirmation_tell_facts(state);
}

void replication_before_pause(struct replication *replication) {
    ASSERT_PARKED();
    if (atomic_load(&gate_of(replication)->is_on))
        acks_ask(replication, journal_offset(replication->journal));
}

void acks_init(struct replication *replication) {
    struct ack_gate *gate = gate_of(replication);
    gate->ask = ask;
    gate->switched = switched;
    gate->ask_state = replication;
}

void acks_start(struct replication *replication) {
    atomic_store(&gate_of(replication)->inherited_offset, journal_offset(replication->journal));
}

static uint32_t count_wanted(const struct replication *replication) {
    return atomic_load(&replication->waives_acks) ? 0 : atomic_load(&replication->acks_wanted);
}

/* The option and the waiver change on different threads, so the result is checked again. */
static void update_wanted(struct replication *replication) {
    uint32_t wanted = 0;
    do {
        wanted = count_wanted(replication);
        atomic_store(&gate_of(replication)->wanted, wanted);
    } while (wanted != count_wanted(replication));
}

void replication_waive_acks(struct replication *replication, bool is_waived) {
    if (atomic_load(&replication->waives_acks) == is_waived) return;
    atomic_store(&replication->waives_acks, is_waived);
    update_wanted(replication);
}

void acks_apply_options(struct replication *replication) {
    ASSERT_PARKED();
    struct ack_gate *gate = gate_of(replication);
    const struct replication_options *options = replication->options;
    uint32_t wanted = (uint32_t)options->acks_wanted;
    bool was_on = atomic_load(&gate->is_on);
    atomic_store(&replication->acks_wanted, wanted);
    update_wanted(replication);
    atomic_store(&gate->confirms_writes, options->confirms_writes);
    atomic_store(&gate->timeout_ms, options->acks_timeout_ms);
    // Once a client has used CLIENT DURABILITY the gate stays on: others may follow.
    bool is_on = wanted > 0 || options->confirms_writes || atomic_load(&gate->has_own_wishes);
    dispatcher_enable_acks(replication->modules->dispatcher, is_on);
    if (was_on) network_recheck_held(replication->network);
    confirmation_tell_facts(replication);
}

/* Replicas have come or gone, or time has passed. */
static void acks_count_replicas(struct replication *replication) {
    atomic_store(&gate_of(replication)->good_replicas, replicas_count_candidates(replication));
}

void acks_advance(struct replication *replication) {
    enum { COUNTED_MAX = 64 };
    uint64_t offsets[COUNTED_MAX];
    uint32_t count = 0;
    struct ack_gate *gate = gate_of(replication);
    if (!atomic_load(&gate->is_on) || atomic_load(&replication->is_replica)) return;
    pthread_mutex_lock(&replication->lock);
    for (const struct replica *replica = replication->replicas;
         replica != NULL && count < COUNTED_MAX; replica = replica->next)
        if (replica_has(replica, 0) && replica_can_take_over(replica))
            offsets[count++] = replica->ack.offset;
    bool has_moved = ack_gate_advance(gate, offsets, count);
    has_moved |= confirmation_advance(replication);
    pthread_mutex_unlock(&replication->lock);
    if (has_moved) network_recheck_held(replication->network);
}

void acks_change_role(struct replication *replication, bool is_replica) {
    ASSERT_PARKED();
    if (is_replica) {
        network_disown_held(replication->network);
    } else {
        ack_gate_restart(gate_of(replication), journal_offset(replication->journal));
    }
}

void acks_tick(struct replication *replication) {
    if (!atomic_load(&gate_of(replication)->is_on)) return;
    acks_count_replicas(replication);
    acks_advance(replication); // A replica that continues has its offset without an ACK.
    network_recheck_held(replication->network);
}

void replication_update_admission(struct replication *replication) {
    const struct replication_options *options = replication->options;
    struct dispatcher *dispatcher = replication->modules->dispatcher;
    bool is_replica = atomic_load(&replication->is_replica);
    bool is_linked = atomic_load(&replication->primary.state) == LINK_CONNECTED;
    bool needs_replicas =
        !is_replica && options->min_replicas > 0 && options->min_replicas_max_lag_s > 0;
    dispatcher_set_admission(dispatcher, ADMISSION_REPLICA, is_replica);
    dispatcher_set_admission(dispatcher, ADMISSION_READ_ONLY, is_replica && options->is_read_only);
    dispatcher_set_admission(dispatcher, ADMISSION_STALE,
                             is_replica && !options->serves_stale_data && !is_linked);
    dispatcher_set_admission(dispatcher, ADMISSION_FEW_REPLICAS,
                             needs_replicas &&
                                 replicas_count_good(replication) < options->min_replicas);
    acks_count_replicas(replication);
}
