/* The CLUSTER subcommands that only look: at the applied view, the bus's links or the keyspace. */
#include <stdlib.h>
#include <string.h>

#include "clusterbus/core/slot_map.h"
#include "clusterbus/wire/wire.h"
#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/cluster/node.h"

static struct bytes id_bytes(const struct node_id *id) {
    return bytes_of(id->text, NODE_ID_LENGTH);
}

static bool is_over_ipv6(const struct session *session) {
    const char *first = strchr(session->local, ':');
    return first != NULL && strchr(first + 1, ':') != NULL;
}

static struct nodes_line_options line_options(const struct session *session) {
    return (struct nodes_line_options){.tls_port = session->is_encrypted,
                                       .is_ipv6 = is_over_ipv6(session)};
}

/* -- myself -- */

void cluster_command_myid(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    struct cluster *cluster = context_modules(context)->cluster;
    cluster_lock(cluster); // The id changes only in cluster_apply, so no new copy is needed.
    reply_bulk(context->reply, id_bytes(&cluster->applied.nodes[0].view.id));
    cluster_unlock(cluster);
}

void cluster_command_myshardid(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    struct cluster *cluster = context_modules(context)->cluster;
    const struct applied_view *applied = applied_view_lock(cluster);
    reply_bulk(context->reply, id_bytes(&applied->nodes[0].view.shard_id));
    cluster_unlock(cluster);
}

/* -- NODES, REPLICAS -- */

static void write_line(const struct applied_view *applied, size_t index,
                       const struct nodes_line_options *options, struct buffer *out) {
    nodes_line_write(&applied->nodes[index].view, options, out);
    if (index == 0) buffer_append_bytes(out, buffer_view(&applied->open_slots));
}

void cluster_command_nodes(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    struct cluster *cluster = context_modules(context)->cluster;
    const struct nodes_line_options options = line_options(context->session);
    struct buffer text = {0};
    const struct applied_view *applied = applied_view_lock(cluster);
    for (size_t i = 0; i < applied->node_count; i++) {
        write_line(applied, i, &options, &text);
        buffer_append_u8(&text, '\n');
    }
    cluster_unlock(cluster);
    reply_verbatim(context->reply, buffer_view(&text));
    buffer_deinit(&text);
}

struct ranked_node {
    struct bus_node_view view;
    size_t index;
    struct buffer serving; /* For SLOTS: it and its replicas, encoded once for all its ranges, */
    size_t serving_count;  /* and how many these are. */
};

static int compare_with_ranked(const void *id, const void *node) {
    return node_id_compare(id, &((const struct ranked_node *)node)->view.id);
}

static int compare_ranked(const void *a, const void *b) {
    return compare_with_ranked(&((const struct ranked_node *)a)->view.id, b);
}

/* All nodes in the order of their ids, so that every node answers in the same order. The lock is
 * held; the caller frees the array. */
static struct ranked_node *rank_nodes(const struct applied_view *applied) {
    size_t count = applied->node_count;
    struct ranked_node *nodes = mem_alloc((count + 1) * sizeof(*nodes));
    for (size_t i = 0; i < count; i++)
        nodes[i] = (struct ranked_node){.view = applied->nodes[i].view, .index = i};
    qsort(nodes, count, sizeof(*nodes), compare_ranked);
    return nodes;
}

/* The lock is held. */
static void reply_replicas(struct command_context *context, const struct applied_view *applied,
                           const struct bus_node_view *primary) {
    const struct nodes_line_options options = line_options(context->session);
    struct ranked_node *nodes = rank_nodes(applied);
    size_t mark = reply_begin(context->reply);
    size_t count = 0;
    for (size_t i = 0; i < applied->node_count; i++) {
        const struct bus_node_view *view = &nodes[i].view;
        if (!view->has_primary || !node_id_equal(&view->primary_id, &primary->id)) continue;
        struct buffer line = {0};
        write_line(applied, nodes[i].index, &options, &line);
        reply_bulk(context->reply, buffer_view(&line));
        buffer_deinit(&line);
        count++;
    }
    reply_end_array(context->reply, mark, count);
    mem_free(nodes);
}

static void unknown_node(struct command_context *context) {
    char text[129];
    reply_error_format(context->reply, "ERR Unknown node %s",
                       bytes_to_text(context->argv[2], text, sizeof(text)));
}

void cluster_command_replicas(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    struct cluster *cluster = context_modules(context)->cluster;
    const struct applied_view *applied = applied_view_lock(cluster);
    const struct bus_node_view *view = applied_view_find(applied, context->argv[2]);
    if (view == NULL) {
        unknown_node(context);
    } else if ((view->flags & BUS_NODE_PRIMARY) == 0) {
        reply_error(context->reply, "ERR The specified node is not a master");
    } else {
        reply_replicas(context, applied, view);
    }
    cluster_unlock(cluster);
}

void cluster_command_count_failure_reports(struct command_context *context) {
    uint32_t count = 0;
    if (!cluster_is_enabled(context)) return;
    struct cluster *cluster = context_modules(context)->cluster;
    cluster_lock(cluster);
    bool is_known = bus_failure_report_count(cluster->bus, context->argv[2], cluster_now(), &count);
    cluster_unlock(cluster);
    if (is_known) {
        reply_integer(context->reply, count);
    } else {
        unknown_node(context);
    }
}

/* -- SLOTS -- */

static const char *view_ip(const struct bus_node_view *view, const struct session *session) {
    return route_ip(view->ip, view->client_ipv4, view->client_ipv6, session);
}

static void reply_zone(struct reply_writer *reply, const struct bus_node_view *view) {
    if (view->zone[0] == '\0') return;
    reply_bulk_text(reply, "availability-zone");
    reply_bulk_text(reply, view->zone);
}

/* endpoint, port, id, metadata */
static void add_serving(const struct command_context *context, struct ranked_node *owner,
                        const struct bus_node_view *view) {
    const struct cluster_options *options = context_modules(context)->cluster->options;
    struct reply_writer *reply =
        &(struct reply_writer){.out = &owner->serving, .resp = context->reply->resp};
    owner->serving_count++;
    bool has_hostname = view->hostname[0] != '\0';
    int type = options->preferred_endpoint;
    reply_array(reply, 4);
    if (type == CLUSTER_ENDPOINT_IP) {
        reply_bulk_text(reply, view_ip(view, context->session));
    } else if (type == CLUSTER_ENDPOINT_HOSTNAME) {
        reply_bulk_text(reply, has_hostname ? view->hostname : "?");
    } else {
        reply_null(reply);
    }
    reply_integer(reply, port_for(context->session, view->client_port, view->client_tls_port));
    reply_bulk(reply, id_bytes(&view->id));
    bool shows_ip = type != CLUSTER_ENDPOINT_IP;
    bool shows_hostname = type != CLUSTER_ENDPOINT_HOSTNAME && has_hostname;
    bool has_zone = view->zone[0] != '\0';
    reply_map(reply, (size_t)shows_ip + shows_hostname + has_zone);
    if (shows_ip) {
        reply_bulk_text(reply, "ip");
        reply_bulk_text(reply, view_ip(view, context->session));
    }
    if (shows_hostname) {
        reply_bulk_text(reply, "hostname");
        reply_bulk_text(reply, view->hostname);
    }
    reply_zone(reply, view);
}

static struct ranked_node *find_ranked(struct ranked_node *nodes, size_t count,
                                       const struct node_id *id) {
    return bsearch(id, nodes, count, sizeof(*nodes), compare_with_ranked);
}

/* Each owner of slots, then the replicas that clients may read from. */
static void encode_serving(const struct command_context *context, struct ranked_node *nodes,
                           size_t count) {
    for (size_t i = 0; i < count; i++)
        if (nodes[i].view.slot_count > 0) add_serving(context, &nodes[i], &nodes[i].view);
    for (size_t i = 0; i < count; i++) {
        const struct bus_node_view *view = &nodes[i].view;
        if (!view->has_primary || (view->flags & BUS_NODE_FAILED) != 0 || view->repl_offset == 0)
            continue;
        struct ranked_node *primary = find_ranked(nodes, count, &view->primary_id);
        if (primary != NULL) add_serving(context, primary, view);
    }
}

/* Sets the owner at the first slot of each range, and marks that slot in `out_firsts`. */
static void find_ranges(const struct ranked_node *nodes, size_t count, uint8_t *out_firsts,
                        uint16_t *out_owners) {
    for (size_t i = 0; i < count; i++) {
        const uint8_t *slots = nodes[i].view.slots;
        for (uint32_t end = 0, left = nodes[i].view.slot_count; left > 0;) {
            uint32_t first = slot_bits_next(slots, end, true);
            end = slot_bits_next(slots, first, false);
            left -= end - first;
            slot_bits_add(out_firsts, (uint16_t)first);
            out_owners[first] = (uint16_t)i;
        }
    }
}

void cluster_command_slots(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    struct cluster *cluster = context_modules(context)->cluster;
    struct reply_writer *reply = context->reply;
    size_t mark = reply_begin(reply);
    size_t range_count = 0;
    uint8_t firsts[BUS_SLOT_BYTES] = {0};
    uint16_t owners[BUS_SLOT_COUNT];
    const struct applied_view *applied = applied_view_lock(cluster);
    if (cluster->former.node_count > 0) applied = &cluster->former; // Clients ask after a MOVED.
    size_t count = applied->node_count;
    struct ranked_node *nodes = rank_nodes(applied);
    encode_serving(context, nodes, count);
    find_ranges(nodes, count, firsts, owners);
    for (unsigned slot = slot_bits_next(firsts, 0, true); slot < BUS_SLOT_COUNT;
         slot = slot_bits_next(firsts, slot + 1, true)) {
        const struct ranked_node *owner = &nodes[owners[slot]];
        reply_array(reply, 2 + owner->serving_count);
        reply_integer(reply, slot);
        slot = slot_bits_next(owner->view.slots, slot + 1, false) - 1;
        reply_integer(reply, slot);
        reply_raw(reply, buffer_view(&owner->serving));
        range_count++;
    }
    cluster_unlock(cluster);
    for (size_t i = 0; i < count; i++)
        buffer_deinit(&nodes[i].serving);
    mem_free(nodes);
    reply_end_array(reply, mark, range_count);
}

/* -- SHARDS -- */

static void reply_shard_node(struct command_context *context, const struct applied_node *node,
                             const struct bus_log_view *log) {
    const struct bus_node_view *view = &node->view;
    struct cluster *cluster = context_modules(context)->cluster;
    struct reply_writer *reply = context->reply;
    bool is_replica = view->has_primary;
    bool has_hostname = view->hostname[0] != '\0';
    const char *ip = view_ip(view, context->session);
    const char *endpoint = ip;
    const char *health = "online";
    if (cluster->options->preferred_endpoint == CLUSTER_ENDPOINT_HOSTNAME)
        endpoint = has_hostname ? view->hostname : "?";
    if (cluster->options->preferred_endpoint == CLUSTER_ENDPOINT_UNKNOWN) endpoint = "";
    if ((view->flags & BUS_NODE_FAILED) != 0) {
        health = "fail";
    } else if (is_replica && view->repl_offset == 0) {
        health = "loading";
    }
    size_t pairs = (node->is_in_log ? 8 : 6) + (view->client_port != 0) +
                   (view->client_tls_port != 0) + has_hostname + (view->zone[0] != '\0');
    reply_map(reply, pairs);
    reply_bulk_text(reply, "id");
    reply_bulk(reply, id_bytes(&view->id));
    if (view->client_port != 0) {
        reply_bulk_text(reply, "port");
        reply_integer(reply, view->client_port);
    }
    if (view->client_tls_port != 0) {
        reply_bulk_text(reply, "tls-port");
        reply_integer(reply, view->client_tls_port);
    }
    reply_bulk_text(reply, "ip");
    reply_bulk_text(reply, ip);
    reply_bulk_text(reply, "endpoint");
    reply_bulk_text(reply, endpoint);
    if (has_hostname) {
        reply_bulk_text(reply, "hostname");
        reply_bulk_text(reply, view->hostname);
    }
    reply_bulk_text(reply, "role");
    reply_bulk_text(reply, is_replica ? "replica" : "master");
    reply_bulk_text(reply, "replication-offset");
    reply_integer(reply, (int64_t)view->repl_offset);
    reply_bulk_text(reply, "health");
    reply_bulk_text(reply, health);
    reply_zone(reply, view);
    if (!node->is_in_log) return;
    bool is_leader = log->has_leader && node_id_equal(&log->leader, &view->id);
    reply_bulk_text(reply, "log-role");
    reply_bulk_text(reply, is_leader ? "leader" : node->member.is_voter ? "voter" : "learner");
    reply_bulk_text(reply, "standing");
    reply_bulk_text(reply, node->member.standing);
}

static size_t reply_bitmap_ranges(struct reply_writer *reply, const uint8_t *slots) {
    size_t count = 0;
    for (unsigned slot = slot_bits_next(slots, 0, true); slot < BUS_SLOT_COUNT; count += 2) {
        unsigned end = slot_bits_next(slots, slot, false);
        reply_integer(reply, slot);
        reply_integer(reply, end - 1);
        slot = slot_bits_next(slots, end, true);
    }
    return count;
}

static bool is_member(const struct bus_node_view *view, const struct node_id *shard) {
    return (view->flags & (BUS_NODE_HANDSHAKE | BUS_NODE_NOADDR)) == 0 &&
           node_id_equal(&view->shard_id, shard);
}

/* The lock is held. */
static void reply_shard(struct command_context *context, const struct applied_view *applied,
                        const struct ranked_node *nodes, const struct applied_node *node) {
    struct reply_writer *reply = context->reply;
    size_t node_count = applied->node_count;
    const struct node_id *shard = &node->view.shard_id;
    reply_map(reply, node->is_in_log ? 6 : 3);
    reply_bulk_text(reply, "slots");
    size_t mark = reply_begin(reply);
    size_t count = 0;
    for (size_t i = 0; i < node_count && count == 0; i++) {
        const struct bus_node_view *view = &nodes[i].view;
        if (view->slot_count > 0 && is_member(view, shard))
            count = reply_bitmap_ranges(reply, view->slots);
    }
    reply_end_array(reply, mark, count);
    reply_bulk_text(reply, "nodes");
    mark = reply_begin(reply);
    count = 0;
    // Its primary first, as clients are used to.
    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i < node_count; i++) {
            const struct bus_node_view *view = &nodes[i].view;
            if (view->has_primary != (pass == 1) || !is_member(view, shard)) continue;
            reply_shard_node(context, &applied->nodes[nodes[i].index], &applied->log);
            count++;
        }
    }
    reply_end_array(reply, mark, count);
    reply_bulk_text(reply, "id");
    reply_bulk(reply, id_bytes(shard));
    if (!node->is_in_log) return;
    reply_bulk_text(reply, "term");
    reply_integer(reply, (int64_t)node->member.term);
    reply_bulk_text(reply, "confirming");
    reply_bulk_text(reply, node->member.is_confirming ? "yes" : "no");
    reply_bulk_text(reply, "problem");
    reply_bulk_text(reply, node->member.problem[0] != '\0' ? node->member.problem : "none");
}

void cluster_command_shards(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    struct cluster *cluster = context_modules(context)->cluster;
    size_t mark = reply_begin(context->reply);
    size_t shard_count = 0;
    const struct applied_view *applied = applied_view_lock(cluster);
    size_t node_count = applied->node_count;
    struct ranked_node *nodes = rank_nodes(applied);
    for (size_t i = 0; i < node_count; i++) {
        const struct bus_node_view *view = &nodes[i].view;
        bool is_first = is_member(view, &view->shard_id);
        for (size_t k = 0; is_first && k < i; k++)
            is_first = !is_member(&nodes[k].view, &view->shard_id);
        if (!is_first) continue;
        reply_shard(context, applied, nodes, &applied->nodes[nodes[i].index]);
        shard_count++;
    }
    cluster_unlock(cluster);
    mem_free(nodes);
    reply_end_array(context->reply, mark, shard_count);
}

/* -- LINKS -- */

static size_t reply_link(struct command_context *context, uint64_t link, const char *direction,
                         const struct node_id *node) {
    struct link_figures figures;
    struct reply_writer *reply = context->reply;
    if (link == BUS_LINK_NONE || !links_figures(context_modules(context)->cluster, link, &figures))
        return 0;
    reply_map(reply, 6);
    reply_bulk_text(reply, "direction");
    reply_bulk_text(reply, direction);
    reply_bulk_text(reply, "node");
    reply_bulk(reply, id_bytes(node));
    reply_bulk_text(reply, "create-time");
    reply_integer(reply, (int64_t)figures.created_wall_ms);
    reply_bulk_text(reply, "events");
    reply_bulk_text(reply, figures.queued_bytes > 0 ? "rw" : "r");
    reply_bulk_text(reply, "send-buffer-allocated");
    reply_integer(reply, (int64_t)figures.allocated_bytes);
    reply_bulk_text(reply, "send-buffer-used");
    reply_integer(reply, (int64_t)figures.queued_bytes);
    return 1;
}

void cluster_command_links(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    struct cluster *cluster = context_modules(context)->cluster;
    size_t mark = reply_begin(context->reply);
    size_t count = 0;
    cluster_lock(cluster);
    for (size_t i = 0; i < bus_node_count(cluster->bus); i++) {
        struct bus_node_view view;
        bus_node_view_at(cluster->bus, i, &view);
        count += reply_link(context, view.out_link, "to", &view.id);
        count += reply_link(context, view.in_link, "from", &view.id);
    }
    cluster_unlock(cluster);
    reply_end_array(context->reply, mark, count);
}

/* -- keys of slots -- */

void cluster_command_keyslot(struct command_context *context) {
    reply_integer(context->reply,
                  databases_key_slot(context->databases, context->session->db, context->argv[2]));
}

/* Tools that repair the cluster give a slot to the node with most of its keys. So these numbers are
 * refused while a replica may have newer data. False after an error was answered. */
static bool may_tell_keys(struct command_context *context) {
    if (!cluster_is_enabled(context)) return false;
    if (!atomic_load(&context_modules(context)->cluster->awaits_successor)) return true;
    cluster_answer(context, BUS_AWAITS_SUCCESSOR, &(struct bus_result_args){0});
    return false;
}

struct slot_span cluster_slot_of_argument(struct command_context *context) {
    int64_t slot = 0;
    if (!context_integer_in(context, 2, 0, BUS_SLOT_COUNT - 1, &slot, NULL))
        return (struct slot_span){0};
    return (struct slot_span){(uint32_t)slot, (uint32_t)slot + 1};
}

void cluster_command_countkeysinslot(struct command_context *context) {
    int64_t slot = 0;
    if (!may_tell_keys(context)) return;
    if (!context_integer(context, 2, &slot, NULL)) return;
    if (slot < 0 || slot >= BUS_SLOT_COUNT) {
        reply_error(context->reply, "ERR Invalid slot");
        return;
    }
    bool is_hidden = databases_is_hidden(context->databases, (uint16_t)slot);
    uint32_t count = databases_slot_count(context->databases, context->session->db, (uint16_t)slot);
    reply_integer(context->reply, is_hidden ? 0 : count);
}

struct some_keys {
    struct reply_writer *reply;
    uint64_t count;
    uint64_t wanted;
};

static void reply_key(void *arg, struct record *record) {
    struct some_keys *keys = arg;
    if (keys->count == keys->wanted) return;
    reply_bulk(keys->reply, record_key(record));
    keys->count++;
}

void cluster_command_getkeysinslot(struct command_context *context) {
    int64_t number = 0;
    int64_t wanted = 0;
    if (!may_tell_keys(context)) return;
    if (!context_integer(context, 2, &number, NULL) || !context_integer(context, 3, &wanted, NULL))
        return;
    if (number < 0 || number >= BUS_SLOT_COUNT || wanted < 0) {
        reply_error(context->reply, "ERR Invalid slot or number of keys");
        return;
    }
    uint16_t slot = (uint16_t)number;
    if (databases_is_hidden(context->databases, slot)) wanted = 0;
    struct some_keys keys = {.reply = context->reply, .wanted = (uint64_t)wanted};
    size_t mark = reply_begin(context->reply);
    const struct table_hasher *hasher = databases_hasher(context->databases);
    const struct table *table = context_slot_table(context, slot);
    uint64_t place = 0;
    do {
        enum { BUCKETS_A_STEP = 16 };
        uint64_t next = table->count == 0 ? 0 : table_place_after(table, place, BUCKETS_A_STEP);
        if (table->count > 0) table_walk(table, place, next, hasher, reply_key, &keys);
        place = next;
    } while (place != 0 && keys.count < keys.wanted);
    reply_end_array(context->reply, mark, keys.count);
}

/* -- HELP -- */

void cluster_command_help(struct command_context *context) {
    static const char *const lines[] = {
        "ADDSLOTS <slot> [<slot> ...]",
        "    Take slots that have no owner.",
        "ADDSLOTSRANGE <start slot> <end slot> [<start slot> <end slot> ...]",
        "    Take ranges of slots that have no owner.",
        "BUMPEPOCH",
        "    Raise the configuration epoch of this node above all others.",
        "CANCELSLOTMIGRATIONS",
        "    Stop the moves of slots that this node has begun.",
        "CONFIG SET <option> <value> [...] | GET <pattern> [...] | RESET <option> [...] | DIFF",
        "    Options that hold on all nodes (cluster-shared-state), and where this node differs.",
        "COUNT-FAILURE-REPORTS <node-id>",
        "    How many nodes say that this one has failed.",
        "COUNTKEYSINSLOT <slot>",
        "    How many keys of the slot are here.",
        "DELSLOTS <slot> [<slot> ...]",
        "    Forget who owns these slots.",
        "DELSLOTSRANGE <start slot> <end slot> [<start slot> <end slot> ...]",
        "    Forget who owns these ranges of slots.",
        "FAILOVER [FORCE|TAKEOVER]",
        "    Sent to a replica: take over from the primary.",
        "FORGET <node-id>",
        "    Remove a node from the table, and do not take it in again for a while.",
        "GETKEYSINSLOT <slot> <count>",
        "    Names of some keys of the slot that are here.",
        "FLUSHSLOT <slot> [ASYNC|SYNC]",
        "    Delete all keys of the slot that are here.",
        "FLUSHSLOTS",
        "    Give up all slots of this node.",
        "GETSLOTMIGRATIONS",
        "    Moves of whole slots: running ones, and the last that ended.",
        "INFO",
        "    The state of the cluster, as lines of text.",
        "KEYSLOT <key>",
        "    The slot that a key belongs to.",
        "LINKS",
        "    The connections to and from other nodes.",
        "MEET <ip> <port> [<bus-port>]",
        "    Get acquainted with another node, and with all that it knows.",
        "MIGRATESLOTS SLOTSRANGE <start slot> <end slot> [...] NODE <node-id> [SLOTSRANGE ...]",
        "    Move slots with all their keys to other nodes.",
        "MIGRATION IMPORT <start slot> <end slot> [<start slot> <end slot> ...]",
        "    Move slots with all their keys to this node. The reply is the id of the task.",
        "MIGRATION (STATUS|CANCEL) (ID <task-id>|ALL)",
        "    Show or stop moves of whole slots from and to this node.",
        "MYID",
        "    The id of this node.",
        "MYSHARDID",
        "    The id of the shard that this node belongs to.",
        "NODES",
        "    The table of nodes, in the form of nodes.conf.",
        "NOTEBACKUP",
        "    Records that a backup is complete, for monitoring.",
        "REPLICATE (<node-id>|NO ONE)",
        "    Become a replica of this node, or an empty primary without slots.",
        "REPLICAS <node-id>",
        "    The replicas of a node, as lines of NODES.",
        "RESET [HARD|SOFT] [REDIRECT]",
        "    Forget the cluster; HARD also forgets id and epochs.",
        "    With REDIRECT, clients are still sent to the owners of the slots.",
        "SAVECONFIG",
        "    Write nodes.conf now.",
        "SET-CONFIG-EPOCH <epoch>",
        "    Give a new node its first configuration epoch.",
        "SETSLOT <slot> (IMPORTING <node-id>|MIGRATING <node-id>|STABLE|NODE <node-id>)"
        " [TIMEOUT <ms>]",
        "    Open a slot for a move, end a move, or say who owns the slot.",
        "SHARDS",
        "    Slots and nodes, by shard.",
        "SLOT-STATS SLOTSRANGE <start slot> <end slot> [FULL]",
        "SLOT-STATS ORDERBY <metric> [LIMIT <limit>] [ASC|DESC] [FULL]",
        "    Figures of the slots of this shard: KEY-COUNT, and with cluster-slot-stats-enabled",
        "    CPU-USEC, NETWORK-BYTES-IN and NETWORK-BYTES-OUT. Ordered by READS, WRITES or",
        "    MEMORY-BYTES, the reply has that metric, too; with FULL it has all of them.",
        "TRIMSLOTS",
        "    Delete the keys that are here while other nodes own their slots. They may be the only",
        "    copy: '--cluster fix' takes them to the owners instead.",
        "SLOTS",
        "    Ranges of slots with the nodes that serve them.",
        NULL,
    };
    if (cluster_is_enabled(context)) context_help(context, lines);
}
