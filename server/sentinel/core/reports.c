/* What SENTINEL MASTERS and its like answer, field by field (specification 10.2). Clients read some
 * of them by position: new fields go to the end. */
#include "server/base/utf8.h"
#include "server/sentinel/core/commands_internal.h"
#include "server/sentinel/core/scripts_internal.h"

/* ---- Maps ---- */

struct map map_begin(struct reply_writer *reply) {
    return (struct map){.reply = reply, .mark = reply_begin(reply)};
}

void map_name(struct map *map, const char *name) {
    map->count++;
    reply_bulk_text(map->reply, name);
}

void map_text(struct map *map, const char *name, const char *value) {
    map_name(map, name);
    reply_bulk_text(map->reply, value);
}

void map_number(struct map *map, const char *name, uint64_t value) {
    map_name(map, name);
    reply_bulk_integer(map->reply, (int64_t)value);
}

void map_end(struct map *map) {
    reply_end_map(map->reply, map->mark, map->count);
}

/* ---- Flags ---- */

static void add_flag(struct buffer *out, bool is_set, const char *name) {
    if (!is_set) return;
    if (out->len > 0) buffer_append_u8(out, ',');
    buffer_append_text(out, name);
}

static void add_node_flags(const struct instance *instance, struct buffer *out) {
    const struct data_node *node = &instance->node;
    const struct failover *failover = &instance->shard->failover;
    bool has_failover = instance->kind == KIND_PRIMARY && failover->state != FAILOVER_NONE;
    add_flag(out, has_failover, "failover_in_progress");
    add_flag(out, node->is_promoted, "promoted");
    add_flag(out, node->reconf == RECONF_SENT, "reconf_sent");
    add_flag(out, node->reconf == RECONF_IN_PROGRESS, "reconf_inprog");
    add_flag(out, node->reconf == RECONF_DONE, "reconf_done");
    add_flag(out, has_failover && failover->way == WAY_FORCED, "force_failover");
    add_flag(out, has_failover && failover->way == WAY_COORDINATED, "coordinated_failover");
    add_flag(out, node->script_kill_is_sent, "script_kill_sent");
    add_flag(out, node->reboot_ms != 0, "master_reboot");
}

static void put_flags(struct map *map, const struct instance *instance) {
    static const char *const kinds[] = {"master", "slave", "sentinel"};
    struct buffer flags = {0};
    bool is_o_down = instance->kind == KIND_PRIMARY && instance->shard->o_down_ms != 0;
    add_flag(&flags, instance->s_down_ms != 0, "s_down");
    add_flag(&flags, is_o_down, "o_down");
    add_flag(&flags, true, kinds[instance->kind]);
    add_flag(&flags, !is_reachable(instance), "disconnected");
    if (instance->kind == KIND_PEER)
        add_flag(&flags, instance->peer.says_down, "master_down");
    else
        add_node_flags(instance, &flags);
    map_name(map, "flags");
    reply_bulk(map->reply, buffer_view(&flags));
    buffer_deinit(&flags);
}

/* ---- Instances ---- */

/* 0 for what has never happened. */
static uint64_t age_or_zero(const struct sentinel *s, uint64_t moment_ms) {
    return moment_ms != 0 ? age_ms(s, moment_ms) : 0;
}

static void put_common(struct map *map, const struct instance *instance) {
    const struct shard *shard = instance->shard;
    const struct sentinel *s = shard->sentinel;
    const struct link *link = instance->link;
    char name[INSTANCE_NAME_CAP];
    bool is_primary = instance->kind == KIND_PRIMARY;
    // Some clients read it here: they are sent to the new primary as soon as there is one.
    const struct address *address = is_primary ? shard_current_address(shard) : &instance->address;
    map_text(map, "name", instance_name(instance, name));
    map_text(map, "ip", address_shown(address, s->announces_names));
    map_number(map, "port", address->port);
    map_text(map, "runid", instance->run_id);
    put_flags(map, instance);
    map_number(map, "link-pending-commands", link->pending_count);
    map_number(map, "link-refcount", link->user_count);
    if (is_primary && shard->failover.state != FAILOVER_NONE)
        map_text(map, "failover-state", failover_state_name(shard->failover.state));
    map_number(map, "last-ping-sent", age_or_zero(s, link->unanswered_ms));
    map_number(map, "last-ok-ping-reply", age_ms(s, link->valid_ms));
    map_number(map, "last-ping-reply", age_ms(s, link->answered_ms));
    if (instance->s_down_ms != 0) map_number(map, "s-down-time", age_ms(s, instance->s_down_ms));
    if (is_primary && shard->o_down_ms != 0)
        map_number(map, "o-down-time", age_ms(s, shard->o_down_ms));
    map_number(map, "down-after-milliseconds", shard->options.down_after_ms);
    if (instance->kind == KIND_PEER) return;
    const struct data_node *node = &instance->node;
    map_number(map, "info-refresh", age_or_zero(s, node->info_ms));
    map_text(map, "role-reported", node->reports_primary ? "master" : "slave");
    map_number(map, "role-reported-time", age_ms(s, node->role_ms));
}

static void write_primary(struct reply_writer *reply, const struct shard *shard) {
    struct map map = map_begin(reply);
    put_common(&map, shard->primary);
    map_number(&map, "config-epoch", shard->config_epoch);
    map_number(&map, "num-slaves", shard->replicas.count);
    map_number(&map, "num-other-sentinels", shard->peers.count);
    map_number(&map, "quorum", shard->options.quorum);
    map_number(&map, "failover-timeout", shard->options.failover_timeout_ms);
    map_number(&map, "parallel-syncs", shard->options.parallel_syncs);
    if (shard->options.notification_script != NULL)
        map_text(&map, "notification-script", shard->options.notification_script);
    if (shard->options.reconfig_script != NULL)
        map_text(&map, "client-reconfig-script", shard->options.reconfig_script);
    map_end(&map);
}

static void write_replica(struct reply_writer *reply, const struct instance *replica) {
    const struct node_info *info = &replica->node.info;
    struct map map = map_begin(reply);
    put_common(&map, replica);
    uint64_t down_s = info->link_down_s > 0 ? (uint64_t)info->link_down_s : 0;
    map_number(&map, "master-link-down-time", down_s * 1000);
    map_text(&map, "master-link-status", info->link_is_up ? "ok" : "err");
    map_text(&map, "master-host", info->primary_host[0] != 0 ? info->primary_host : "?");
    map_number(&map, "master-port", info->primary_port);
    map_number(&map, "slave-priority", info->priority);
    map_number(&map, "slave-repl-offset", info->offset);
    map_number(&map, "replica-announced", info->is_announced);
    map_end(&map);
}

static void write_peer(struct reply_writer *reply, const struct instance *instance) {
    const struct peer *peer = &instance->peer;
    struct map map = map_begin(reply);
    put_common(&map, instance);
    map_number(&map, "last-hello-message", age_ms(instance->shard->sentinel, peer->hello_ms));
    map_text(&map, "voted-leader", peer->vote[0] != 0 ? peer->vote : "?");
    map_number(&map, "voted-leader-epoch", peer->vote_epoch);
    map_end(&map);
}

void answer_primaries(struct command_call *call) {
    const struct sentinel *s = call->sentinel;
    reply_array(call->reply, s->shard_count);
    for (size_t i = 0; i < s->shard_count; i++)
        write_primary(call->reply, s->shards[i]);
}

void answer_primary(struct command_call *call) {
    const struct shard *shard = named_shard(call);
    if (shard != NULL) write_primary(call->reply, shard);
}

void answer_replicas(struct command_call *call) {
    const struct shard *shard = named_shard(call);
    if (shard == NULL) return;
    size_t mark = reply_begin(call->reply);
    size_t count = 0;
    for (size_t i = 0; i < shard->replicas.count; i++) {
        const struct instance *replica = shard->replicas.items[i];
        if (replica->node.info_ms != 0 && !replica->node.info.is_announced) continue;
        write_replica(call->reply, replica);
        count++;
    }
    reply_end_array(call->reply, mark, count);
}

void answer_peers(struct command_call *call) {
    const struct shard *shard = named_shard(call);
    if (shard == NULL) return;
    reply_array(call->reply, shard->peers.count);
    for (size_t i = 0; i < shard->peers.count; i++)
        write_peer(call->reply, shard->peers.items[i]);
}

/* ---- Short answers ---- */

void answer_address(struct command_call *call) {
    const struct sentinel *s = call->sentinel;
    const struct shard *shard = shard_find(s, call->words[0]);
    if (shard == NULL) {
        reply_null_array(call->reply);
        return;
    }
    const struct address *address = shard_current_address(shard);
    reply_array(call->reply, 2);
    reply_bulk_text(call->reply, address_shown(address, s->announces_names));
    reply_bulk_integer(call->reply, address->port);
}

void answer_id(struct command_call *call) {
    reply_bulk_text(call->reply, call->sentinel->id);
}

static void append_unusable(const struct shard *shard, struct buffer *out) {
    const char *separator = "; unusable: ";
    for (size_t i = 0; i < shard->peers.count; i++) {
        const struct instance *peer = shard->peers.items[i];
        const char *why = peer->s_down_ms != 0   ? "s_down"
                          : !is_reachable(peer)  ? "disconnected"
                          : peer->peer.is_denied ? "refuses our commands"
                                                 : NULL;
        if (why == NULL) continue;
        buffer_append_format(out, "%s%s %s:%u (%s)", separator, peer->run_id, shown_host(peer),
                             peer->address.port, why);
        separator = ", ";
    }
}

void answer_quorum(struct command_call *call) {
    const struct shard *shard = named_shard(call);
    if (shard == NULL) return;
    size_t usable = usable_count(shard);
    bool has_quorum = usable >= shard->options.quorum;
    bool has_majority = usable >= majority(shard);
    struct buffer text = {0};
    if (has_quorum && has_majority) {
        buffer_append_format(&text,
                             "OK %zu usable Sentinels. Quorum and failover authorization can be "
                             "reached",
                             usable);
        buffer_append_u8(&text, 0);
        reply_simple(call->reply, (const char *)text.data);
    } else {
        buffer_append_format(&text, "NOQUORUM %zu usable Sentinels. ", usable);
        if (!has_quorum)
            buffer_append_text(&text, "Not enough available Sentinels to reach the specified "
                                      "quorum for this master");
        if (!has_quorum && !has_majority) buffer_append_text(&text, ". ");
        if (!has_majority)
            buffer_append_text(&text, "Not enough available Sentinels to reach the majority and "
                                      "authorize a failover");
        append_unusable(shard, &text);
        buffer_append_u8(&text, 0);
        reply_error(call->reply, (const char *)text.data);
    }
    buffer_deinit(&text);
}

/* ---- INFO-CACHE ---- */

static void write_cached(struct reply_writer *reply, const struct instance *instance) {
    const struct data_node *node = &instance->node;
    reply_array(reply, 2);
    reply_integer(reply, (int64_t)age_or_zero(instance->shard->sentinel, node->info_ms));
    if (node->info_ms != 0)
        reply_bulk(reply, buffer_view(&node->info_text));
    else
        reply_null(reply);
}

/* Shards that are named twice are told once, as they would be in a map. */
static bool is_asked_for(const struct command_call *call, const struct shard *shard) {
    for (size_t i = 0; i < call->count; i++)
        if (bytes_equal_text(call->words[i], shard->name)) return true;
    return false;
}

void answer_info_cache(struct command_call *call) {
    const struct sentinel *s = call->sentinel;
    size_t mark = reply_begin(call->reply);
    size_t count = 0;
    for (size_t i = 0; i < s->shard_count; i++) {
        const struct shard *shard = s->shards[i];
        if (!is_asked_for(call, shard)) continue;
        reply_bulk_text(call->reply, shard->name);
        reply_array(call->reply, shard->replicas.count + 1);
        write_cached(call->reply, shard->primary);
        for (size_t j = 0; j < shard->replicas.count; j++)
            write_cached(call->reply, shard->replicas.items[j]);
        count += 2;
    }
    reply_end_array(call->reply, mark, count);
}

/* ---- Scripts ---- */

static void write_script(struct reply_writer *reply, const struct sentinel *s,
                         const struct script_job *job) {
    struct map map = map_begin(reply);
    map_name(&map, "argv");
    reply_array(reply, job->word_count);
    for (size_t i = 0; i < job->word_count; i++)
        reply_bulk_text(reply, job->words[i]);
    map_text(&map, "flags", job->is_running ? "running" : "scheduled");
    map_number(&map, "pid", (uint64_t)job->pid);
    if (job->is_running)
        map_number(&map, "run-time", age_ms(s, job->start_ms));
    else
        map_number(&map, "run-delay", job->start_ms > s->now_ms ? job->start_ms - s->now_ms : 0);
    map_number(&map, "retry-num", job->run_count);
    map_end(&map);
}

void answer_scripts(struct command_call *call) {
    const struct sentinel *s = call->sentinel;
    reply_array(call->reply, s->scripts.count);
    for (size_t i = 0; i < s->scripts.count; i++)
        write_script(call->reply, s, &s->scripts.jobs[i]);
}

/* ---- INFO ---- */

static const char *status_of(const struct shard *shard) {
    if (shard->o_down_ms != 0) return "odown";
    return shard->primary->s_down_ms != 0 ? "sdown" : "ok";
}

void sentinel_write_info(const struct sentinel *s, struct sentinel_now now, struct buffer *out) {
    uint64_t now_ms = now.mono_ms + TIME_BASE;
    buffer_append_format(out, "sentinel_masters:%zu\r\nsentinel_tilt:%d\r\n", s->shard_count,
                         s->tilt_ms != 0);
    buffer_append_format(out, "sentinel_tilt_since_seconds:%lld\r\n",
                         s->tilt_ms != 0 ? (long long)(now_ms - s->tilt_ms) / 1000 : -1);
    buffer_append_format(out, "sentinel_total_tilt:%llu\r\n", (unsigned long long)s->tilt_count);
    buffer_append_format(out, "sentinel_running_scripts:%zu\r\n", scripts_running(s));
    buffer_append_format(out, "sentinel_scripts_queue_length:%zu\r\n", s->scripts.count);
    buffer_append_format(out, "sentinel_simulate_failure_flags:%u\r\n", s->simulated_failures);
    for (size_t i = 0; i < s->shard_count; i++) {
        const struct shard *shard = s->shards[i];
        buffer_append_format(out, "master%zu:name=", i);
        utf8_append_printable(out, bytes_of_text(shard->name));
        buffer_append_format(out,
                             ",status=%s,address=%s:%u,slaves=%zu,"
                             "sentinels=%zu\r\n",
                             status_of(shard), shown_host(shard->primary),
                             shard->primary->address.port, shard->replicas.count,
                             shard->peers.count + 1);
    }
}

void sentinel_read(const struct sentinel *s, struct sentinel_figures *out) {
    *out = (struct sentinel_figures){
        .shards = s->shard_count,
        .is_in_tilt = s->tilt_ms != 0,
        .running_scripts = scripts_running(s),
        .waiting_scripts = s->scripts.count,
    };
}

static uint64_t count_answering(const struct instances *instances) {
    uint64_t count = 0;
    for (size_t i = 0; i < instances->count; i++)
        count += instances->items[i]->s_down_ms == 0 && is_reachable(instances->items[i]);
    return count;
}

void sentinel_shard_read(const struct sentinel *s, size_t index,
                         struct sentinel_shard_figures *out) {
    const struct shard *shard = s->shards[index];
    uint64_t usable = usable_count(shard);
    *out = (struct sentinel_shard_figures){
        .status = status_of(shard),
        .replicas = shard->replicas.count,
        .ok_replicas = count_answering(&shard->replicas),
        .sentinels = shard->peers.count + 1,
        .ok_sentinels = usable,
        .quorum = shard->options.quorum,
        .can_fail_over = usable >= shard->options.quorum && usable >= majority(shard),
        .is_failing_over = shard->failover.state != FAILOVER_NONE,
        .switches = shard->switch_count,
    };
}
