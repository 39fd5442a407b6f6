/* The nodes that this one knows, and their links. */
#pragma once

#include "clusterbus/core/core.h"

#define BUS_BLACKLIST_MAX 4096u
#define BUS_LINKS_MAX 65536u

struct link {
    uint64_t id;
    struct node *node; /* NULL: an inbound link whose peer has not said who it is. */
    bool is_outbound;
    bool is_connected;
    bool peer_has_extensions;
    bool peer_speaks_log;
    bool peer_is_dunlin;
    bool has_withheld_ids; /* From a PING or MEET, which is repeated if the peer is Dunlin. */
    bool has_received;     /* A packet has arrived on it. */
    bool is_closed;        /* Closed in this step; freed when the step ends. */
    uint64_t created_ms;
    uint64_t received_ms; /* When a packet last came on it. */
    uint64_t progress_ms; /* When a part of a long packet was last received or sent. */
    char peer_ip[BUS_IP_CAP];
    char local_ip[BUS_IP_CAP];
};

/* A report that `reporter` suspects the node to which the report belongs. */
struct failure_report {
    struct node *reporter;
    uint64_t time_ms;
    uint16_t member; /* The reporter's. A node's reports are sorted by it. */
    bool is_failure; /* The reporter does not only suspect it. */
};

enum node_name {
    NAME_HOST,
    NAME_HUMAN,
    NAME_CLIENT_IPV4,
    NAME_CLIENT_IPV6,
    NAME_ZONE,
    NAME_MACHINE,
    NAME_EXTERNAL,
    NAME_CLIENT_PORT, /* As text; so is the next. */
    NAME_CLIENT_TLS_PORT,
    NAME_COUNT,
};

/* A node's part in the metadata log. agreement/ writes it. */
struct node_log {
    struct wire_log_status reported;
    uint64_t reported_ms;          /* 0: it has told nothing since the start. */
    struct node_id reported_shard; /* All zero: it is a replica by its own word. */
    uint64_t released_ms; /* When the last ping was sent that it answered with WIRE_LOG_RELEASES. */
    uint64_t term;        /* Of its shard, */
    uint64_t elected_ms;  /* and when a new one was seen to begin with this node as the primary. */
    uint64_t restarted_ms; /* When the log last showed a new process of this shard mate. */
    bool is_member;
    uint8_t vote_weight; /* 0: it is no voter. */
    bool is_introduced;
    bool is_released; /* I lead its shard, and do not await it. */
    uint32_t
        stale_count;   /* Its last entries about slots that failed only because they were stale, */
    uint64_t stale_ms; /* and when the last one did. */
};

/* Whether a node can take part in the log, by its last header. */
enum node_kind { NODE_KIND_UNKNOWN, NODE_SPEAKS_LOG, NODE_OTHER_KIND };

/* Whether a node has WIRE_SPEAKS_LISTS, by its last header. */
enum node_dialect { DIALECT_UNKNOWN, DIALECT_PLAIN, DIALECT_LISTS };

struct node {
    /* Each tick or gossip entry reads the fields up to the blank line, so they share cache lines. */
    uint16_t member; /* The node's number in the slot map. */
    uint16_t flags;
    bool is_newcomer; /* Each packet names it, until all nodes were told. */
    /* The node came by a handshake, and has not shown yet that its own half is complete. */
    bool is_awaited;
    struct link *out_link;
    uint64_t ping_sent_ms; /* 0: no ping is outstanding. */
    uint64_t pong_received_ms;
    uint64_t data_received_ms;
    uint64_t orphaned_ms;   /* When the primary lost its last replica; 0: it has one. */
    struct node **replicas; /* Sorted by id. */
    uint32_t replica_count;
    enum node_dialect dialect;
    struct node_id id;
    struct node *primary;
    uint32_t report_count;
    uint32_t gossip_mark; /* Number of the packet that last mentioned this node. */
    uint64_t dialled_ms;
    uint64_t version; /* The bus's, at the last node_changed. */
    uint64_t repl_offset;

    struct node_id shard_id;
    bool has_shard_id;      /* The node has sent this shard id itself; it was not made up here. */
    uint32_t index;         /* Index in the table. */
    bool is_failure_untold; /* This node has reached the quorum, and has yet to tell the others. */
    uint32_t replica_cap;
    uint64_t config_epoch;     /* Change it with node_set_epoch, since the slot map has it, too. */
    uint64_t settled_epoch;    /* At most config_epoch: slots/epochs.c. node_set_epoch sets both. */
    uint64_t answered_epoch;   /* The current epoch in its last answer to a ping. */
    bool lacks_settled_epochs; /* The node runs another server. */
    bool is_replaced; /* The node has a successor, but may keep slots that the successor lacks. */
    uint64_t created_ms;
    uint64_t answered_ms; /* When the last ping was sent that the node has answered. */
    uint64_t failed_ms;
    uint64_t gave_up_ms; /* When the node last said that it has failed; 0: never. */
    /* When this node voted for a replica of that primary; 0: not, or the replica has won. */
    uint64_t voted_ms;
    struct node_id voted_for;
    uint64_t meet_sent_ms; /* When a MEET was last sent to the node, on any link. */
    /* When it was first heard since the start; 0: known from the file or from others only. */
    uint64_t met_ms;
    bool claims_primary;  /* In its last header. A metadata log may give it another role. */
    bool claims_ok;       /* Its cluster state, in that header. */
    bool has_data_status; /* The node's last gossip packet had `data`, which is zero otherwise. */
    struct wire_data_status data;
    uint64_t gossip_ms;  /* When its last packet with gossip came. It names all whom it suspects. */
    uint64_t vote_epoch; /* The election epoch in which it has voted for this node. */
    uint64_t spent_epoch; /* The last one that it could not grant to this node. */
    char ip[BUS_IP_CAP];
    uint16_t port;       /* Client port for the bus's transport. */
    uint16_t other_port; /* The other client port. */
    uint16_t bus_port;
    char *names[NAME_COUNT]; /* By enum node_name; NULL: not set. */
    struct failure_report *reports;
    uint32_t report_cap;
    bool is_refused;   /* Nobody listened at its address when we dialled it last. */
    bool is_soon_well; /* A shorter wait until it counts again: see failure_may_end. */
    /* What its last packet said of the cluster's id, and its enum wire_own_flag. */
    uint64_t cluster_id;
    uint8_t own_flags;
    uint64_t planner;   /* Whom it supports: bootstrap.c. */
    struct slot_order { /* The planner's: the node is to take these slots under this epoch. */
        struct slot_range range;
        uint64_t epoch;    /* 0: there is no order. */
        uint64_t given_ms; /* Stays when the order has expired. */
    } order;
    bool is_probe; /* A temporary node at an address that was looked up: seeds.c. */
    enum node_kind kind;
    struct node_log log;
    struct link *in_link;
};

/* A hash table of pointers with open addressing, at most half full. */
struct pointer_table {
    uint64_t *hashes;
    void **items; /* NULL: free. */
    uint32_t cap;
    uint32_t count;
};

struct blacklist_entry {
    struct node_id id;
    uint64_t until_ms;
};

struct node_table {
    struct node **nodes; /* The first one is myself. */
    uint32_t count, cap;
    struct pointer_table by_id;
    struct node **by_member;
    uint32_t member_cap;
    struct blacklist_entry *blacklist;
    uint32_t blacklist_count;
};

/* The body of these loops must not add or remove nodes. */
#define FOR_EACH_OF(name, array, first, count)                                                     \
    for (struct node **name##_at = (array), *name;                                                 \
         name##_at != NULL && name##_at + (first) < (array) + (count) &&                           \
         (name = name##_at[first], true);                                                          \
         name##_at++)
#define FOR_EACH_NODE(name, bus) FOR_EACH_OF(name, (bus)->table->nodes, 0, (bus)->table->count)
#define FOR_EACH_OTHER_NODE(name, bus)                                                             \
    FOR_EACH_OF(name, (bus)->table->nodes, 1, (bus)->table->count)
#define FOR_EACH_REPLICA(name, of) FOR_EACH_OF(name, (of)->replicas, 0, (of)->replica_count)

/* Adds a node; `id` NULL: a random one. NULL when the table is full. The first node is myself. */
struct node *node_create(struct bus *bus, const struct node_id *id, uint16_t flags);
/* The last part of node_delete (claims/claims.h): the node has no slots any more. */
void node_remove(struct bus *bus, struct node *node);
void node_destroy_all(struct bus *bus);
void node_rename(struct bus *bus, struct node *node, const struct node_id *id);
struct node *node_find(const struct bus *bus, const struct node_id *id);
struct node *node_find_by_hash(const struct bus *bus, uint64_t hash);
uint64_t node_id_hash(const struct node_id *id);                     /* The same in all nodes. */
struct node *node_of_member(const struct bus *bus, uint16_t member); /* NULL for MEMBER_NONE. */
void node_set_epoch(struct bus *bus, struct node *node, uint64_t epoch);
/* Makes the node a replica of `primary`; NULL: of an unknown one. */
void node_set_primary(struct node *node, struct node *primary);
/* Sets or clears (NULL, empty) a name. True when it changed. */
bool node_set_name(struct node *node, enum node_name which, struct bytes text);
/* The port that the node announces for clients; 0: none. */
uint16_t node_client_port(const struct node *node, enum node_name which);
/* Emits NODE_CHANGED. */
void node_changed(struct bus *bus, const struct node *node);
uint32_t node_working_replicas(const struct node *node); /* Replicas that have not failed. */
/* The node's primary; for a primary the node itself. */
struct node *node_top_primary(struct node *node);

bool node_add_report(struct bus *bus, struct node *node, struct node *reporter, bool is_failure);
bool node_remove_report(struct node *node, const struct node *reporter);
/* Counts the failure reports and drops old ones, and suspicions that the reporter's last packet does not
 * repeat. */
uint32_t node_count_reports(struct node *node, uint64_t not_before_ms);

void blacklist_add(struct bus *bus, const struct node_id *id, uint64_t ttl_ms);
void blacklist_remove(struct bus *bus, const struct node_id *id);
bool blacklist_has(struct bus *bus, const struct node_id *id);
void blacklist_purge(struct bus *bus);

void *pointer_table_find(const struct pointer_table *table, uint64_t hash, const void *key,
                         bool (*matches)(const void *item, const void *key));
void pointer_table_add(struct pointer_table *table, uint64_t hash, void *item);
void pointer_table_remove(struct pointer_table *table, uint64_t hash, const void *item);
void pointer_table_deinit(struct pointer_table *table);

/* The reporter has sent gossip since, and does not suspect the node any more. */
static inline bool report_is_withdrawn(const struct failure_report *report) {
    return !report->is_failure && report->time_ms < report->reporter->gossip_ms;
}

static inline bool node_is(const struct node *node, unsigned flags) {
    return (node->flags & flags) != 0;
}

static inline void node_add_flags(struct node *node, unsigned flags) {
    node->flags = (uint16_t)(node->flags | flags);
}

static inline void node_drop_flags(struct node *node, unsigned flags) {
    node->flags = (uint16_t)(node->flags & ~flags);
}

static inline bool node_same_shard(const struct node *a, const struct node *b) {
    return node_id_equal(&a->shard_id, &b->shard_id);
}

static inline uint32_t node_slot_count(const struct bus *bus, const struct node *node) {
    return slot_map_count(bus->slots, node->member);
}

/* NULL if the slot has no owner. */
static inline struct node *slot_owner(const struct bus *bus, uint32_t slot) {
    return node_of_member(bus, slot_map_owner(bus->slots, (uint16_t)slot));
}

/* The node to which the slot is migrating, or NULL. */
static inline struct node *slot_target(const struct bus *bus, uint16_t slot) {
    return node_of_member(bus, slot_map_migrating(bus->slots, slot));
}

static inline bool node_is_voting(const struct bus *bus, const struct node *node) {
    return node_is(node, BUS_NODE_PRIMARY) && node_slot_count(bus, node) > 0;
}

static inline bool i_am_primary(const struct bus *bus) {
    return node_is(bus->myself, BUS_NODE_PRIMARY);
}

/* The node whose slots this node serves: itself or its primary (NULL when unknown). */
static inline struct node *my_primary(const struct bus *bus) {
    return i_am_primary(bus) ? bus->myself : bus->myself->primary;
}

static inline void bus_command_self(struct bus *bus, enum bus_command_type type,
                                    const struct node *node) {
    bus->own_command = (struct own_command){.is_given = true, .type = type, .node = node->id};
}
