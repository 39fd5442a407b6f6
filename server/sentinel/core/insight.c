/* Subcommands that the sentinels of Redis and Valkey lack: how a failover goes, which replicas can
 * be promoted and why others can't, what has happened, and where everything runs. */
#include "server/base/number.h"
#include "server/sentinel/core/commands_internal.h"

/* ---- Candidates ---- */

void write_problems(const struct shard *shard, struct buffer *out) {
    for (size_t i = 0; i < shard->replicas.count; i++) {
        const struct instance *replica = shard->replicas.items[i];
        const char *problem = replica_problem(replica);
        char name[INSTANCE_NAME_CAP];
        if (problem == NULL) continue;
        if (out->len > 0) buffer_append_text(out, "; ");
        buffer_append_format(out, "%s %s", instance_name(replica, name), problem);
    }
}

static void write_candidates(struct reply_writer *reply, const struct shard *shard) {
    reply_array(reply, shard->replicas.count);
    for (size_t i = 0; i < shard->replicas.count; i++) {
        const struct instance *replica = shard->replicas.items[i];
        const char *problem = replica_problem(replica);
        char name[INSTANCE_NAME_CAP];
        reply_array(reply, 2);
        reply_bulk_text(reply, instance_name(replica, name));
        reply_bulk_text(reply, problem != NULL ? problem : "ok");
    }
}

void answer_candidates(struct command_call *call) {
    const struct shard *shard = named_shard(call);
    if (shard != NULL) write_candidates(call->reply, shard);
}

/* ---- Failover ---- */

static void put_last(struct map *map, const struct shard *shard) {
    const struct sentinel *s = shard->sentinel;
    const struct failover *failover = &shard->failover;
    const char *reason = failover->last_reason;
    bool has_switched = reason != NULL && strcmp(reason, "switched") == 0;
    bool is_abort = reason != NULL && !has_switched;
    map_text(map, "last-result", has_switched ? "switched" : is_abort ? "aborted" : "none");
    map_text(map, "last-reason", is_abort ? reason + 1 : "-"); /* Without the event's sign. */
    char last_switch[2 * INSTANCE_NAME_CAP + 8] = "";
    if (failover->last_to.host[0] != 0)
        snprintf(last_switch, sizeof(last_switch), "%s:%u -> %s:%u",
                 address_shown(&failover->last_from, s->announces_names), failover->last_from.port,
                 address_shown(&failover->last_to, s->announces_names), failover->last_to.port);
    map_text(map, "last-switch", last_switch);
    map_name(map, "last-ms-ago");
    reply_bulk_integer(map->reply,
                       failover->last_ms != 0 ? (int64_t)age_ms(s, failover->last_ms) : -1);
}

static void put_progress(struct map *map, const struct shard *shard) {
    const struct sentinel *s = shard->sentinel;
    const struct failover *failover = &shard->failover;
    bool is_running = failover->state != FAILOVER_NONE;
    uint64_t done = 0;
    for (size_t i = 0; i < shard->replicas.count; i++)
        done += shard->replicas.items[i]->node.reconf == RECONF_DONE;
    uint64_t others = shard->replicas.count - (failover->promoted != NULL);
    map_text(map, "state", failover_state_name(failover->state));
    map_number(map, "in-progress", is_running);
    map_number(map, "forced", is_running && failover->way == WAY_FORCED);
    map_number(map, "coordinated", is_running && failover->way == WAY_COORDINATED);
    map_number(map, "epoch", is_running ? failover->epoch : shard->config_epoch);
    map_text(map, "leader", shard->leader[0] != 0 ? shard->leader : "?");
    map_number(map, "started-ms-ago", is_running ? age_ms(s, failover->started_ms) : 0);
    map_number(map, "state-ms", is_running ? age_ms(s, failover->state_ms) : 0);
    map_number(map, "timeout-ms",
               is_running ? failover->timeout_ms : shard->options.failover_timeout_ms);
    char name[INSTANCE_NAME_CAP];
    map_text(map, "selected-replica",
             failover->promoted != NULL ? instance_name(failover->promoted, name) : "");
    map_number(map, "replicas-pending", is_running ? others - done : 0);
    map_number(map, "replicas-done", done);
    map_number(map, "next-attempt-ms",
               failover->retry_ms > s->now_ms ? failover->retry_ms - s->now_ms : 0);
}

static void write_status(struct reply_writer *reply, const struct shard *shard) {
    struct map map = map_begin(reply);
    map_text(&map, "name", shard->name);
    put_progress(&map, shard);
    put_last(&map, shard);
    map_name(&map, "candidates");
    write_candidates(reply, shard);
    map_end(&map);
}

/* Of the shard that is named, or of all. */
static void answer_each(struct command_call *call,
                        void (*write)(struct reply_writer *reply, const struct shard *shard)) {
    const struct sentinel *s = call->sentinel;
    const struct shard *shard = call->count > 0 ? named_shard(call) : NULL;
    if (call->count > 0) {
        if (shard != NULL) write(call->reply, shard);
        return;
    }
    reply_array(call->reply, s->shard_count);
    for (size_t i = 0; i < s->shard_count; i++)
        write(call->reply, s->shards[i]);
}

void answer_failover_status(struct command_call *call) {
    answer_each(call, write_status);
}

/* ---- Events ---- */

/* [unix time in ms, name, text], the newest last. */
void answer_events(struct command_call *call) {
    const struct sentinel *s = call->sentinel;
    uint64_t kept = smaller(s->event_count, EVENTS_KEPT);
    uint64_t wanted = kept;
    if (call->count > 0 && !number_parse_u64(call->words[0], &wanted)) {
        reply_not_an_integer(call->reply);
        return;
    }
    uint64_t count = smaller(wanted, kept);
    reply_array(call->reply, count);
    for (uint64_t i = s->event_count - count; i < s->event_count; i++) {
        const struct event_record *record = &s->events[i % EVENTS_KEPT];
        reply_array(call->reply, 3);
        reply_integer(call->reply, (int64_t)record->wall_ms);
        reply_bulk_text(call->reply, record->name);
        reply_bulk_text(call->reply, record->text);
    }
}

/* ---- Topology ---- */

static const char *status_of(const struct instance *instance) {
    if (instance->s_down_ms != 0) return "s_down";
    return is_reachable(instance) ? "ok" : "disconnected";
}

static void write_node(struct reply_writer *reply, const struct instance *node) {
    struct map map = map_begin(reply);
    map_text(&map, "ip", shown_host(node));
    map_number(&map, "port", node->address.port);
    map_text(&map, "runid", node->run_id);
    map_text(&map, "status", status_of(node));
    if (node->kind != KIND_PEER) map_number(&map, "offset", node->node.info.offset);
    map_end(&map);
}

static void put_list(struct map *map, const char *name, const struct instances *list) {
    map_name(map, name);
    reply_array(map->reply, list->count);
    for (size_t i = 0; i < list->count; i++)
        write_node(map->reply, list->items[i]);
}

/* What will be regretted one day. */
static void put_warnings(struct map *map, const struct shard *shard) {
    const struct data_node *primary = &shard->primary->node;
    const char *texts[5];
    size_t count = 0;
    bool is_withheld = false;
    bool has_stranger = false;
    for (size_t i = 0; i < shard->replicas.count; i++) {
        const struct instance *replica = shard->replicas.items[i];
        is_withheld |=
            replica->node.is_withheld && !is_stranger(replica) && replica->s_down_ms == 0;
        has_stranger |= is_stranger(replica);
    }
    if (is_withheld)
        texts[count++] =
            "a server does not follow the primary, and its reconfiguration waits for a "
            "majority of the sentinels (+reconf-withheld)";
    if (shard->disputed_ms != 0) texts[count++] = "the sentinels name different primaries";
    if (has_stranger)
        texts[count++] = "another server has the address of a replica, and is not reconfigured";
    if (primary->info_ms != 0 && !primary->info.needs_replicas)
        texts[count++] = "min-replicas-to-write is not set: a primary that is cut off goes on "
                         "taking writes, which will be lost";
    if (primary->info.is_clustered)
        texts[count++] = "the primary is a node of a cluster, which has failovers of its own";
    map_name(map, "warnings");
    reply_array(map->reply, count);
    for (size_t i = 0; i < count; i++)
        reply_bulk_text(map->reply, texts[i]);
}

static void write_topology(struct reply_writer *reply, const struct shard *shard) {
    struct map map = map_begin(reply);
    map_text(&map, "name", shard->name);
    map_number(&map, "config-epoch", shard->config_epoch);
    map_name(&map, "master");
    write_node(reply, shard->primary);
    put_list(&map, "replicas", &shard->replicas);
    put_list(&map, "sentinels", &shard->peers);
    put_warnings(&map, shard);
    map_end(&map);
}

void answer_topology(struct command_call *call) {
    answer_each(call, write_topology);
}
