/* Gossip: links, packets, who is a member, who has failed, and the state of the cluster.
 *
 * It never changes a slot's owner. What it tells for the rooms above it, they write into its state.
 */
#pragma once

#include "clusterbus/gossip/node_table.h"

#define SUCCESSOR_TELL_MS 500u
#define COLLECTORS_MAX 8u

struct link_table {
    struct pointer_table by_id;
    uint32_t unidentified_count; /* Links whose peers have not said who they are. */
    struct link **closed;
    uint32_t closed_count, closed_cap;
    uint64_t next_id;
    uint32_t missing_count; /* Nodes without an outbound link at the last tick. */
};

/* Which history the data set belongs to. Offsets can be compared only within one history, so this
 * decides what the data is worth in an election. */
enum data_origin {
    /* The history of this node's shard: it is a primary, or was synchronised with its primary. */
    DATA_OF_PRIMARY,
    DATA_OF_SHARD,  /* Of another primary of this shard; not synchronised with the current one. */
    DATA_OF_OTHERS, /* Of another shard, or unknown. */
};

struct own_data {
    enum data_origin origin; /* In nodes.conf, unless it is the first start. */
    bool has_loaded_keys;
    bool is_leftover;          /* Loaded from a file that no option keeps up to date. */
    bool is_from_log;          /* Loaded from an append-only file, and not fed since. */
    uint64_t log_offset;       /* How much of `served` that file has; 0: unknown. */
    struct bus_history served; /* The last that this node served or followed. In nodes.conf. */
    /* `served` as it was at the start, with the offset of the last write in the loaded files. Zero if
     * those files are not of this shard. */
    struct bus_history loaded;
    bool awaits_successor; /* As a primary: a replica may have newer data. */
    struct node_id chosen; /* The replica that is to take over then; zero: none. */
    /* With confirmed writes: where the data ended when a node of this shard last failed. 0: unknown.
     * In nodes.conf. */
    uint64_t given_up_offset;
    uint64_t ended_id; /* A history whose primary has stopped cleanly. In nodes.conf. */
    uint64_t
        stored_offset; /* The primary's `served.offset` when this replica stopped. In nodes.conf. */
    uint64_t standby_epoch; /* See struct bus_epochs. In nodes.conf. */
    bool has_stopped;
    bool lacks_indexes;     /* As the shard was last told. */
    uint64_t follow_number; /* Number of the last BECOME_REPLICA. */
    /* When a log ended with this node outside a confirming set; 0: it has caught up since. */
    uint64_t out_of_sync_ms;
};

/* See health_update. */
struct cluster_health {
    bool is_ok;
    uint32_t size; /* Number of shards with slots at the last evaluation. */
    uint64_t first_evaluation_ms;
    uint64_t minority_ms;
    bool has_served;      /* The state was ok since the start, while this node was a primary. */
    bool is_new_primary;  /* The state has not been ok since it became one. */
    uint64_t reported_ms; /* When the others were told that; 0: not yet. */
    uint16_t awaited;     /* A member that has yet to answer that news. */
};

/* What packets need to know of the whole table. It is computed once for each version of the bus. */
struct census {
    uint64_t version;
    bool uses_lists;        /* Specification 4.7 and 6.10 apply. */
    struct buffer suspects; /* The content of WIRE_EXTENSION_SUSPECTS. */
    struct node **peers;    /* The nodes with this node's shard id. */
    uint32_t peer_count, peer_cap;
};

/* See news.c and watch.c. */
struct failure_news {
    uint32_t urgent_count; /* Suspected nodes at the last tick, and those since. */
    uint64_t reported_ms;  /* When the voters were last told of a death, */
    bool is_owed;          /* and whether there was another since. */
    uint64_t failures_told_ms;
    bool owes_failures;    /* A node has is_failure_untold. */
    bool has_told_of_data; /* The voters know that this replica has data. */
    uint64_t alerted_ms;   /* When it last told them that its primary is late. */
};

/* See cluster_id.c. */
struct cluster_identity {
    uint64_t id;        /* 0: none yet. */
    bool is_agreed;     /* Otherwise it is only proposed. In nodes.conf when it is. */
    bool must_announce; /* The other owners don't know the proposal yet. */
    bool is_rejecting;  /* The answer that is being written goes to a stranger. */
};

/* See seeds.c. */
struct seed_address {
    char ip[BUS_IP_CAP];
    uint16_t bus_port;
    uint64_t found_ms; /* When it was last looked up. */
    bool has_answered;
    bool is_dual_stack; /* Its name has IPv4 and IPv6 addresses. */
};

struct seeds {
    uint64_t next_ms;  /* When names are looked up next; 0: nobody is missing. */
    uint64_t pause_ms; /* Until the next time. */
    struct seed_address *addresses;
    uint32_t count, cap;
};

/* This node's part in forming a cluster. bootstrap/ writes it. Nodes are named by node_id_hash;
 * 0: none. */
struct plan {
    bool is_spare;    /* At the last tick. */
    bool is_forming;  /* Owns slots of a cluster that is not complete yet. In nodes.conf. */
    bool shares;      /* It is the planner, and gives slots away. In nodes.conf. */
    uint64_t planner; /* Whom it supports. */
};

/* By message type. */
struct bus_traffic {
    uint64_t sent[BUS_MESSAGE_TYPE_COUNT];
    uint64_t received[BUS_MESSAGE_TYPE_COUNT];
    uint64_t sent_bytes[BUS_MESSAGE_TYPE_COUNT];
    uint64_t received_bytes[BUS_MESSAGE_TYPE_COUNT];
};

struct gossip {
    struct link_table links;
    struct own_data data;
    struct cluster_health health;
    struct failure_news news;
    struct census census;
    struct cluster_identity cluster;
    struct seeds seeds;
    struct plan plan;
    struct bus_traffic traffic;
    uint64_t current_epoch;
    uint64_t has_strays_until_ms; /* See WIRE_HAS_STRAYS. slots/ writes it. */
    bool has_old_ip;              /* Its own address is from nodes.conf. */
    bool runs_manual_failover;    /* election/ writes it. */
    bool hands_slots_over;        /* Between BUS_COMMAND_BEGIN_MOVE and END_MOVE. */
    bool primary_has_failed;      /* In this step. election/ clears it. */
    uint32_t mark;                /* Number of the last packet with gossip. */
    uint32_t newcomer_count;      /* At least the nodes with is_newcomer. */
    uint32_t tick_ping_count;     /* Since the last tick began. */
};

/* ---- myself.c ---- */

/* Applies this node's own address and names from the configuration. */
void myself_configure(struct bus *bus);
void myself_set_ip(struct bus *bus, const char *ip);
/* Raises the current epoch to `epoch`, durably, if it is lower. */
void current_epoch_raise(struct bus *bus, uint64_t epoch);
/* Increments the current epoch, durably, and returns it. A faulty peer can send the highest epoch
 * there is; the epoch then stays there and does not wrap around. */
uint64_t current_epoch_increment(struct bus *bus);
/* The client port to use for replication. */
uint16_t node_replication_port(const struct bus *bus, const struct node *node);
uint16_t node_tcp_port(const struct bus *bus, const struct node *node);
uint16_t node_tls_port(const struct bus *bus, const struct node *node);
/* Tells the server which primary to follow. */
void role_follow_again(struct bus *bus, bool full_resync);
void role_set_data_origin(struct bus *bus, enum data_origin origin);

/* The offset that others may compare: the position in the history of this node's primary. 0 while
 * the data is not of that history. */
static inline uint64_t my_offset(const struct bus *bus) {
    bool counts = bus->gossip->data.origin == DATA_OF_PRIMARY && !bus->facts.data_are_incomplete;
    return counts ? bus->facts.repl_offset : 0;
}

/* The same as it is told to others, for whom 0 means that this node has no data of its shard. Data
 * from an append-only file or from an earlier primary counts as 1. */
static inline uint64_t my_advertised_offset(const struct bus *bus) {
    if (my_offset(bus) > 0 || i_am_primary(bus)) return my_offset(bus);
    bool has_keys = bus->facts.stream_number == 0 ? bus->gossip->data.has_loaded_keys
                                                  : bus->host.key_count(bus->host.context) > 0;
    return bus->gossip->data.origin != DATA_OF_OTHERS && !bus->facts.data_are_incomplete &&
           (bus->facts.repl_offset > 0 || has_keys);
}

/* How the server is linked to the current primary, not to a former one. */
static inline enum bus_primary_link my_primary_link(const struct bus *bus) {
    bool is_its =
        bus->facts.replicates && bus->facts.follow_number == bus->gossip->data.follow_number;
    return is_its ? bus->facts.primary_link : BUS_PRIMARY_NEVER_LINKED;
}

/* A new node that wants to join a cluster. */
static inline bool i_am_seeking(const struct bus *bus) {
    return bus->gossip->plan.is_spare && bus->gossip->cluster.id == 0 &&
           slot_map_assigned_count(bus->slots) == 0;
}

/* ---- census.c ---- */

const struct census *census_view(const struct bus *bus); /* Valid until a node changes. */
void census_note_header(struct bus *bus, struct node *sender, const struct wire_header *header);

static inline bool node_takes_lists(const struct bus *bus, const struct node *node) {
    return node != NULL && node->dialect == DIALECT_LISTS && census_view(bus)->uses_lists;
}

/* ---- news.c ---- */

/* The node answers, as far as this one can tell before the node timeout. */
bool news_is_responsive(const struct bus *bus, const struct node *node);
/* Returns their number. This node may be among them. O(nodes). */
uint32_t news_find_collectors(const struct bus *bus, struct node *out[COLLECTORS_MAX]);
void news_flush(struct bus *bus); /* At the end of each step. */
void news_list_add(struct buffer *list, const struct node *node);
/* Takes the next known node, other than myself, off a received list. NULL: there is none. */
struct node *news_list_next(const struct bus *bus, struct bytes *list);

/* ---- data_status.c ---- */

/* The history of this node's data; zero if the data is not a copy of its shard's. */
struct bus_history data_history(const struct bus *bus);
/* False: there is nothing to tell that node. */
bool data_status_for(const struct bus *bus, const struct node *to, struct wire_data_status *out);
void data_status_note(struct bus *bus, struct node *sender, const struct wire_message *message);
void data_note_history(struct bus *bus); /* At each step. */
void data_note_indexes(struct bus *bus); /* Likewise. */
void data_note_failure(struct bus *bus, const struct node *node);

static inline bool node_is_in_my_shard(const struct bus *bus, const struct node *node) {
    return node_same_shard(node, bus->myself) || node->primary == bus->myself ||
           node == bus->myself->primary;
}

/* ---- links.c ---- */

struct link *link_find(const struct bus *bus, uint64_t id);
void link_dial(struct bus *bus, struct node *node);
void link_accept(struct bus *bus, uint64_t id, const char *peer_ip, const char *local_ip);
void link_connected(struct bus *bus, struct link *link, const char *local_ip);
void link_send_first_ping(struct bus *bus, struct link *link); /* Sends the first PING or MEET. */
void link_progress(struct bus *bus, struct link *link, bool is_received);
/* The adapter has closed it, or could not connect. */
void link_closed(struct bus *bus, struct link *link, bool is_refused);
/* Ends a link. `is_told`: the adapter has closed it already. */
void link_end(struct bus *bus, struct link *link, bool is_told);
void link_set_inbound(struct bus *bus, struct link *link, struct node *node);
void links_reap(struct bus *bus);
void links_destroy_all(struct bus *bus);

static inline bool node_is_connected(const struct node *node) {
    return node->out_link != NULL && node->out_link->is_connected;
}

static inline bool node_answers(const struct node *node) {
    return node->answered_ms != 0 && node_is_connected(node) &&
           !node_is(node, BUS_NODE_SUSPECTED | BUS_NODE_FAILED);
}

/* ---- open_runs.c ---- */

enum { OPEN_RUN_SIZE = 8 + NODE_ID_LENGTH };
enum { OPEN_MIGRATING, OPEN_IMPORTING, OPEN_DIRECTION_COUNT };

size_t open_slots_size(const struct bus *bus); /* Size of the extension; 0 when no slot is open. */
uint8_t *open_slots_put(const struct bus *bus, uint8_t *at, struct wire_header *header);

/* ---- message.c ---- */

void message_send_gossip(struct bus *bus, struct link *link, enum wire_type type);
/* Like message_send_gossip, but with few gossip entries if the cluster uses lists. */
void message_send_brief(struct bus *bus, struct link *link, enum wire_type type);
/* A brief PONG with this extension, if the node has a link. */
void message_send_extension(struct bus *bus, const struct node *to, struct wire_extension news);
/* Pings the node, unless it has no link or still owes an answer. */
void message_ping_if_idle(struct bus *bus, const struct node *node);
/* An UPDATE with the slots that the node claims. */
void message_send_update(struct bus *bus, struct link *link, const struct node *about);
/* A message of the metadata log: `kind` and `body`. Returns its size, or 0 if there is no link. */
uint32_t message_send_log(struct bus *bus, const struct node *to, uint8_t kind, struct bytes body);
void message_add_newcomer(struct bus *bus, struct node *node);
void message_introduce_newcomers(struct bus *bus); /* Tells all nodes of them. At each tick. */
void message_send_vote(struct bus *bus, struct node *to, uint64_t epoch);
void message_send_mfstart(struct bus *bus, struct node *to);
void message_broadcast_fail(struct bus *bus, const struct node *failed);
/* `is_selective`: only to this shard, and to the voters whose vote in that epoch is missing. */
void message_request_votes(struct bus *bus, uint64_t epoch, bool is_selective);
void message_broadcast_pong(struct bus *bus, bool only_my_shard);
/* An UPDATE about the node that has replaced this primary, to servers of other kinds. It must precede
 * the news of my new role: Redis 7 leaves the slots of a demoted primary without an owner, and
 * answers CLUSTERDOWN until it hears the winner. */
void message_introduce_successor(struct bus *bus, const struct node *successor);
void message_pong_voters(struct bus *bus); /* A PONG to each, for what it says of others. */
void message_publish(struct bus *bus, struct bytes channel, struct bytes message, bool is_shard);

/* ---- cluster_id.c ---- */

void cluster_id_fill(const struct bus *bus, struct wire_header *header);
/* The member has agreed on an id that this node has not proposed. Ask before cluster_id_note. */
bool cluster_id_is_overruled(const struct bus *bus, const struct wire_header *header);
/* Learns from a member's packet. */
void cluster_id_note(struct bus *bus, struct node *sender, const struct wire_header *header);
void cluster_id_run(struct bus *bus); /* At each tick. */
void cluster_id_forget(struct bus *bus);
/* Whether the packet's sender (NULL: it is unknown) may be a mate. BUS_OK, or the reason why not:
 * then its packet must change nothing. */
enum bus_result cluster_id_check(const struct bus *bus, const struct node *sender,
                                 const struct wire_header *header);
/* The member still proposes another id. It takes the agreed one from our next packet, and until then
 * its claims don't count. */
bool cluster_id_differs(const struct bus *bus, const struct wire_header *header);
void cluster_id_log(struct bus *bus, enum bus_result why, const struct wire_header *header,
                    const char *ip);
void cluster_id_send_rejection(struct bus *bus, struct link *link,
                               const struct wire_header *header);

/* ---- seeds.c ---- */

void seeds_run(struct bus *bus); /* At each tick. */
void seeds_found(struct bus *bus, const char *ip, uint16_t bus_port, bool is_dual_stack);
void seeds_answered(struct bus *bus, const struct node *probe);
/* An address that was found lately and has not answered yet; NULL: there is none. */
const struct seed_address *seeds_silent(struct bus *bus);

/* ---- handshake.c, gossip.c ---- */

/* Starts a handshake with this address. NULL when one runs already, or there are too many. */
struct node *handshake_start(struct bus *bus, const char *ip, uint16_t port, uint16_t other_port,
                             uint16_t bus_port, uint16_t flags);
/* Tells the operator how the meeting went that he has asked for. */
void handshake_report(struct bus *bus, const struct node *node, enum bus_result result);
void gossip_apply(struct bus *bus, struct node *sender, const struct wire_message *message);
/* True when nodes.conf can hold this name of a node or a zone. */
bool gossip_is_name(struct bytes text);
/* Applies what the packet says about its sender's shard. */
void gossip_apply_shard(struct bus *bus, struct node *sender, const struct wire_message *message);
void gossip_apply_extensions(struct bus *bus, struct node *sender,
                             const struct wire_message *message);
void gossip_raise_standby_epoch(struct bus *bus, uint64_t epoch);
/* The IP address if it is valid in a file and a reply, else "". */
const char *address_clean(const char *ip);

/* ---- failure.c ---- */

/* The reporter suspects the node, or with `is_failure` holds it for failed. */
void failure_add_report(struct bus *bus, struct node *node, struct node *reporter, bool is_failure);
void failure_set(struct bus *bus, struct node *node); /* Sets the FAIL flag, for whatever reason. */
/* The node says that it has failed: it waits for its successor. It repeats that every
 * SUCCESSOR_TELL_MS until it has one, or serves again. */
bool failure_is_own_word(const struct bus *bus, const struct node *node);
/* This node hears that primary, which says that it serves. Whatever flags it has, they are no reason
 * to replace it. */
bool failure_is_refuted(const struct bus *bus, const struct node *node);
/* Whether the next answer of a failed node makes it well again. */
bool failure_may_end(const struct bus *bus, const struct node *node);
void failure_clear_if_possible(struct bus *bus, struct node *node);
/* The node was well a moment ago, its links are gone, and its address refuses connections. Always
 * false without cluster-fast-failover, and with confirmed writes that no log protects. */
bool failure_has_died(const struct bus *bus, const struct node *node);
/* This node may tell the voters that the other one has failed: it has died, or says so. Silence is
 * no such proof: this node may have stood still itself, or have just started. */
bool failure_may_be_told(const struct bus *bus, const struct node *node);
/* The same, or it has been silent for long: an election need not wait for a second. */
bool failure_is_evident(const struct bus *bus, const struct node *node);
/* Whether a replica is there that may take its slots. Without one it is better to wait: other
 * servers hold a node for failed until long after it is back. */
bool failure_has_candidate(const struct node *node);
/* This node has reason to suspect that one. If it matters, the other voters hear of it at once. */
void failure_suspect(struct bus *bus, struct node *node);
/* A link of the node has ended. */
void failure_note_end(struct bus *bus, struct node *node);
/* Whether it counts for a failure that this node suspects another. */
static inline bool failure_may_report(const struct bus *bus, const struct node *node) {
    return node->log.vote_weight > 0 || node_is_voting(bus, node);
}
/* Its links are gone, and its address refuses connections. */
static inline bool node_refuses(const struct node *node) {
    return node->is_refused && node->in_link == NULL;
}
void health_update(struct bus *bus);
/* This new primary is about to serve, when the other primaries have heard of it. */
bool health_awaits_pongs(const struct bus *bus);
/* This process was suspended for longer than the node timeout: my replica may serve my slots by
 * now, so the state is fail until the other nodes have been heard. */
void health_note_stall(struct bus *bus);
/* True when my replica may have taken over without my knowledge. */
bool health_can_be_replaced(const struct bus *bus);
/* A replica of this node may have been elected without this node hearing of it. */
bool health_misses_replica(const struct bus *bus);
/* A moment ago a majority was out of reach, or this process stood still. What has happened since
 * may not have arrived yet. */
bool health_had_minority(const struct bus *bus);
uint32_t primary_quorum(const struct bus *bus);

/* ---- watch.c ---- */

bool watch_is_due(const struct bus *bus, const struct node *node); /* Whether to ping it now. */
void watch_run(struct bus *bus);                                   /* On a replica, once a tick. */
/* A replica of this primary says that it waits for an answer from it. */
void watch_on_alert(struct bus *bus, const struct node *primary);
