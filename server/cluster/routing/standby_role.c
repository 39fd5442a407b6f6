#include "server/cluster/routing/standby_role.h"

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/cluster/node.h"
#include "server/cluster/routing/owners.h"
#include "server/dispatch/session/blocking.h"
#include "server/journal/journal.h"
#include "server/keyspace/labels.h"
#include "server/keyspace/positions.h"
#include "server/replication/archiving.h"
#include "server/replication/replication.h"

static bool refuse_writer(void *arg UNUSED, struct command_context *context, uint64_t flags,
                          const struct key *keys UNUSED, uint32_t key_count UNUSED) {
    if ((flags & COMMAND_WRITE) == 0) return false;
    reply_error(context->reply, STANDBY_READONLY_ERROR);
    return true;
}

static void change_role(struct cluster *cluster, struct dispatch_worker *worker, bool is_standby) {
    const struct command_modules *modules = cluster->made_of.modules;
    log_notice(is_standby ? "The cluster is a standby: it refuses writes."
                          : "The cluster is no standby any more: it takes writes.");
    dispatcher_set_admission(modules->dispatcher, ADMISSION_IMPORT,
                             is_standby || modules->settings.types->memory.is_importing);
    cluster->standby.since_ms = clock_wall_ms();
    standby_role_update_guard(cluster);
    replication_update_admission(modules->replication);
    if (is_standby) blocking_refuse(worker, refuse_writer, NULL);
}

/* Invariant 3. An atomic move brings its positions before the slots. */
static void drop_positions(struct cluster *cluster) {
    struct databases *databases = cluster->made_of.databases;
    struct journal *journal = cluster->made_of.modules->journal;
    struct position *positions = databases_positions(databases);
    struct slot_set dropped = {0};
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        const struct route *route = databases_slot(databases, (uint16_t)slot)->route;
        bool is_arriving = databases_label(databases, slot) == SLOT_LABEL_IMPORTING &&
                           route != NULL && !route->is_open;
        if (positions[slot].state == POSITION_NONE || is_arriving ||
            cluster_has_all_keys(cluster, slot))
            continue;
        positions[slot] = (struct position){0};
        slot_set_add(&dropped, slot);
    }
    if (slot_set_is_empty(&dropped) || !journal_is_wanted(journal)) return;
    struct buffer text = {0};
    struct journal_unit unit = {0};
    struct journal_mark mark;
    databases_write_positions(databases, &dropped, &text);
    const struct bytes argv[] = {POSITIONS_COMMAND, buffer_view(&text)};
    journal_unit_add(&unit, 0, argv, ARRAY_COUNT(argv));
    journal_append(journal, &unit, JOURNAL_FOR_ALL, &mark);
    journal_unit_deinit(&unit);
    buffer_deinit(&text);
}

/* A partition may hide the follower's log from the operator, so each side logs how to resolve the
 * switchover. */
static void log_switchover(enum standby_role role) {
    const char *advice = standby_undecided_advice(role);
    if (advice != NULL) log_notice("A switchover has begun, and is undecided for now. %s", advice);
}

/* Finds the slots that were assigned without their keys. A follower must not mistake them for
 * migrated slots (invariant 6). The same scan gives an archiver this node's slots. */
static void survey_slots(struct cluster *cluster) {
    struct databases *databases = cluster->made_of.databases;
    struct standby_state *state = &cluster->standby;
    struct slot_set expected;
    struct archived_slots slots = {0};
    databases_find_label(databases, SLOT_LABEL_IMPORTING, &expected);
    for (uint16_t slot = 0; slot < SLOT_COUNT; slot++) {
        const struct route *route = databases_slot(databases, slot)->route;
        bool is_mine = route != NULL && route->owner != NULL && route->owner->is_me;
        if (!is_mine)
            slot_set_remove(&state->assigned, slot);
        else if (state->has_routes && !slot_set_has(&state->expected, slot))
            slot_set_add(&state->assigned, slot);
        if (cluster_has_slot(databases, slot) || (route != NULL && route->is_open))
            slot_set_add(&expected, slot);
        if (is_mine) slot_set_add(&slots.owned, slot);
        if (route != NULL && route->is_open) slot_set_add(&slots.open, slot);
        if (route == NULL || route->owner == NULL) slot_set_add(&slots.unassigned, slot);
    }
    archiving_note_slots(cluster->made_of.modules->replication, &slots);
    state->expected = expected;
    state->has_routes = true;
}

void standby_role_follow(struct cluster *cluster, struct dispatch_worker *worker, uint64_t epoch) {
    struct databases *databases = cluster->made_of.databases;
    bool was_standby = databases_are_standby(databases);
    if (epoch != databases_standby_epoch(databases)) log_switchover(standby_epoch_of(epoch).role);
    databases_set_standby_epoch(databases, epoch);
    bool is_standby = databases_are_standby(databases);
    if (is_standby != was_standby) change_role(cluster, worker, is_standby);
    if (is_standby && cluster->routing.is_primary) drop_positions(cluster);
    survey_slots(cluster);
}

void standby_role_update_guard(struct cluster *cluster) {
    static const _Atomic uint64_t never = 0;
    struct standby_state *state = &cluster->standby;
    state->guards_slots =
        databases_are_standby(cluster->made_of.databases) || !slot_set_is_empty(&state->installing);
    dispatcher_set_home(cluster->made_of.modules->dispatcher, state->home,
                        state->guards_slots ? &never : &cluster->shared.certain_until_ms);
}

bool standby_is_installing(const struct cluster *cluster) {
    return cluster != NULL && !slot_set_is_empty(&cluster->standby.installing);
}
