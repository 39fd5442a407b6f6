#include "tests/sentinel_sim/data_node.h"

#include "tests/sentinel_sim/sim_internal.h"

void data_node_start(struct data_node *node, uint64_t now_ms, struct rng *rng) {
    node->is_up = true;
    rng_hex(rng, node->run_id, 40);
    node->follows = node->saved_follows;
    node->data = node->saved_data;
    node->is_linked = node->is_synchronising = false;
    node->unlinked_ms = node->paused_until_ms = node->transfer_ms = 0;
    node->hands_over_to = NOBODY;
    node->heard_ms = node->started_ms = now_ms;
    node->loaded_keys = node->data.offset;
    node->has_replicated = node->is_restored = false;
    node->loaded_ms = node->data.branch != 0 ? now_ms + rng_below(rng, 1500) : now_ms;
}

static void write_replica(const struct data_node *node, uint64_t now_ms, struct buffer *out) {
    long long down_s = node->unlinked_ms != 0 ? (long long)(now_ms - node->unlinked_ms) / 1000 : -1;
    buffer_append_format(out,
                         "role:slave\r\nmaster_host:" NODE_HOST "\r\nmaster_port:%u\r\n"
                         "master_link_status:%s\r\nmaster_sync_in_progress:%d\r\n"
                         "slave_repl_offset:%llu\r\n",
                         node->follows + 1, NODE_PORT, node->is_linked ? "up" : "down",
                         node->is_synchronising,
                         node->is_synchronising ? 1 : (unsigned long long)node->data.offset);
    if (!node->is_linked)
        buffer_append_format(out, "master_link_down_since_seconds:%lld\r\n", down_s);
    buffer_append_format(out, "slave_priority:%u\r\nreplica_announced:1\r\n", node->priority);
}

static void write_primary(const struct data_node *nodes, uint32_t count, uint32_t self,
                          uint64_t now_ms, struct buffer *out) {
    buffer_append_text(out, "role:master\r\n");
    buffer_append_format(out, "restored_data:%d\r\n", nodes[self].is_restored);
    if (nodes[self].needs_replicas) buffer_append_text(out, "min_slaves_good_slaves:1\r\n");
    uint32_t listed = 0;
    for (uint32_t i = 0; i < count; i++)
        if (nodes[i].is_up && nodes[i].follows == self && nodes[i].is_linked)
            buffer_append_format(
                out, "slave%u:ip=" NODE_HOST ",port=%u,state=online,offset=%llu,lag=%llu\r\n",
                listed++, i + 1, NODE_PORT, (unsigned long long)nodes[i].data.offset,
                (unsigned long long)(now_ms - nodes[i].heard_ms) / 1000);
    bool hands_over = nodes[self].hands_over_to != NOBODY;
    buffer_append_format(out, "master_failover_state:%s\r\n",
                         hands_over ? "waiting-for-sync" : "no-failover");
}

static void write_history(const struct sim *sim, const struct data_node *node, struct buffer *out) {
    const struct branch *branch = &sim->branches[node->data.branch];
    if (node->data.branch == 0 || sim->now_ms < node->loaded_ms) return;
    buffer_append_format(out, "master_replid:%040u\r\nrepl_last_write_offset:%llu\r\n",
                         node->data.branch, (unsigned long long)node->data.offset);
    if (node->follows == NOBODY && branch->parent != 0)
        buffer_append_format(out, "master_replid2:%040u\r\nsecond_repl_offset:%llu\r\n",
                             branch->parent, (unsigned long long)branch->offset + 1);
}

void data_node_write_info(const struct sim *sim, uint32_t self, struct buffer *out) {
    const struct data_node *node = &sim->nodes[self];
    uint64_t now_ms = sim->now_ms;
    buffer_append_format(out,
                         "uptime_in_seconds:%llu\r\nconfig_file:/%d\r\ninstallation_id:%u\r\n"
                         "rdb_last_load_keys_loaded:%llu\r\ntotal_net_repl_input_bytes:%d\r\n",
                         (unsigned long long)(now_ms - node->started_ms) / 1000,
                         node->has_other_config, node->installation,
                         (unsigned long long)node->loaded_keys, node->has_replicated);
    buffer_append_format(out, "# Server\r\nrun_id:%s\r\nloading:%d\r\n# Replication\r\n",
                         node->run_id, data_node_is_loading(node, now_ms));
    if (node->follows != NOBODY)
        write_replica(node, now_ms, out);
    else
        write_primary(sim->nodes, sim->options.node_count, self, now_ms, out);
    write_history(sim, node, out);
    buffer_append_format(out, "master_repl_offset:%llu\r\n# Keyspace\r\n",
                         (unsigned long long)node->data.offset);
    if (node->data.branch != 0 && node->data.offset > 0 && !data_node_is_loading(node, now_ms))
        buffer_append_format(out, "db0:keys=%llu,expires=0,avg_ttl=0\r\n",
                             (unsigned long long)node->data.offset);
}
