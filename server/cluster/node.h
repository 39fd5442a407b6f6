/* The node's state and parts, for server/cluster and the few folders that scripts/tidy.py names. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "clusterbus/bus.h"
#include "clusterbus/nodes_conf.h"
#include "server/base/async_file.h"
#include "server/base/readiness.h"
#include "server/cluster/cluster.h"
#include "server/cluster/files/moved_keys.h"
#include "server/cluster/files/nodes_file.h"
#include "server/cluster/io/link_auth.h"
#include "server/cluster/rollout_guard.h"
#include "server/cluster/routing/applied_view.h"
#include "server/cluster/routing/notifications.h"
#include "server/cluster/routing/standby_role.h"
#include "server/cluster/routing/transfers.h"
#include "server/keyspace/keyspace.h"
#include "server/net/io/link.h"

/* -- routes -- */

/* The target of struct slot's `route`: who serves the slot. It changes only while everything is
 * parked, so nobody keeps the pointer across commands. NULL: the slot has no owner, and is not
 * being imported. */
struct route {
    const struct route_node *owner;        /* NULL: none. */
    const struct route_node *migrating_to; /* From the owner to here; NULL: not. */
    const struct route_node *importing_from;
    bool is_open; /* Of one slot alone, and freed with its change; else part of its owner. */
};

/* How clients reach a node. Lives as long as a slot refers to it or the bus knows the node. */
struct route_node {
    struct route_node *next;
    struct route_node *next_in_bucket;
    struct route route; /* Of all slots that it owns and that do not move. */
    struct node_id id;
    uint32_t refs; /* From slots. */
    bool is_known;
    bool is_me;
    bool is_my_primary;
    uint16_t tcp_port;
    uint16_t tls_port;
    char ip[BUS_IP_CAP];
    char client_ipv4[BUS_IP_CAP];
    char client_ipv6[BUS_IP_CAP];
    char hostname[BUS_NAME_CAP];
    char external[BUS_NAME_CAP];
};

/* The port that a client is told: of its own kind of connection, where that is known. */
static inline uint16_t port_for(const struct session *session, uint16_t tcp_port,
                                uint16_t tls_port) {
    uint16_t own = session->is_encrypted ? tls_port : tcp_port;
    uint16_t other = session->is_encrypted ? tcp_port : tls_port;
    return own != 0 ? own : other;
}

/* -- what steps leave to be done -- */

/* An effect for the server, copied from the step. */
struct pending_effect {
    struct pending_effect *next;
    enum bus_effect_type type;
    char ip[BUS_IP_CAP];
    uint16_t port;
    bool full_resync;
    bool is_chosen;      /* BECOME_PRIMARY */
    bool has_other_copy; /* FLUSH_DATASET */
    uint64_t follow_number;
    enum bus_result result;
    uint64_t until_mono_ms;
    uint8_t *slots; /* Bitmap of BUS_SLOT_BYTES: DELETE_KEYS, DROP_CHANNELS. */
};

/* An effect for the connections, in the order of the steps. */
struct outgoing {
    struct outgoing *next;
    enum bus_effect_type type; /* SEND, CONNECT, CLOSE */
    uint64_t link;
    struct bus_packet *packet;
    char ip[BUS_IP_CAP];
    uint16_t port;
    uint64_t promise; /* The state of nodes.conf that must be durable before. */
};

/* See stalls.c. */
struct stall_watch {
    _Atomic uint32_t unanswered;       /* Workers that have not run the last probe. */
    _Atomic bool is_ending;            /* The workers have ended, so nobody answers any more. */
    _Atomic bool is_excused;           /* A worker waits for the bus with everything parked. */
    _Atomic uint64_t excused_until_ms; /* See stopping.c. */
    uint64_t progress_ms; /* The last probe, or later progress with everything parked. */
    uint64_t parked_progress;
    /* At the last probe: */
    uint64_t repl_offset;
    uint64_t gate;
    bool awaits_disk; /* The append-only file had writes beyond the gate. */
};

/* The parts that give the bus its inputs also take its effects. cluster.c hands them down. */
struct cluster_confirmation;
struct cluster_drivers {
    void (*tick)(void *cluster);  /* On the bus's loop, */
    void (*flush)(void *cluster); /* as this one. */
    void (*apply)(void *cluster); /* On the node's loop. */
    /* In a step. */
    bool (*admit_message)(struct cluster *cluster, uint64_t link, size_t len);
    void (*look_up)(struct cluster *cluster, const struct bus_effect *effect);
    void (*fill_facts)(struct cluster_confirmation *confirmation, struct bus_facts *facts);
    void (*publish)(struct cluster_confirmation *confirmation);
};

/* What the node asks of server/migration, which lies above it. Set before the node starts. */
struct slot_moves;
struct migration_hooks {
    /* With everything parked: the data is loaded; routes or the role have changed; */
    void (*start)(struct slot_moves *moves);
    void (*follow)(struct slot_moves *moves);
    /* BUS_EFFECT_DELETE_KEYS; the slots' clients begin or cease to wait for a pending command. */
    uint64_t (*discard)(struct slot_moves *moves, struct dispatch_worker *worker,
                        const uint8_t *bitmap);
    void (*hold_arriving)(struct slot_moves *moves, const struct slot_set *slots, bool is_held);
    /* With the slot locked: whether a command behind ASKING waits. */
    bool (*holds_asking)(struct slot_moves *moves, const struct command_context *context,
                         uint16_t slot);
    bool (*is_exporting)(const struct slot_moves *moves, unsigned slot);    /* In a turn. */
    bool (*is_handing_over)(const struct slot_moves *moves, unsigned slot); /* Any thread. */
};
#define MOVES_COPY_REMAINS "TRYAGAIN Old copies of the slot's keys are still being deleted"

struct awaited_answer;
struct awaited_promise;
struct meeting;
struct name_question;
struct bus_link; /* A connection to another node: links.c. */
enum { LINK_BUCKETS = 1024, NODE_BUCKETS = 1021, BUS_LISTENER_MAX = 16, BUS_PORT_OFFSET = 10000 };

/* A replica is behind unless it reaches its primary's `offset` by `due_ms`. */
struct replica_lag {
    uint64_t offset;
    uint64_t due_ms;
    bool is_behind;
};

struct cluster {
    struct cluster_create_options made_of;
    struct unsharded unsharded; /* As configured, also during a load. Never changes. */
    enum cluster_data loaded;   /* At the start. */
    bool has_stopped_cleanly;
    bool may_hold_backup;       /* See cluster_note_backup. Changes while everything is parked. */
    struct bus_position logged; /* At the end of the loaded file. */
    struct bus_history log_history; /* See cluster_note_log_history. */
    bool is_new_node;               /* It has started without a nodes.conf. */
    const struct cluster_options *options;
    const struct cluster_drivers *drivers;

    pthread_mutex_t lock; /* Protects all of the bus, down to `stats`. A leaf. */
    struct bus *bus;
    struct bus_effects effects;
    struct rng rng;
    struct outgoing *outgoing_first;
    struct outgoing *outgoing_last;
    uint32_t outgoing_count;
    struct pending_effect *pending_first;
    struct pending_effect *pending_last;
    uint64_t pending_promise; /* The state that must be durable before they are applied; 0: none. */
    struct slot_set changed_slots; /* Slots whose routes must be looked up again. */
    bool has_changed_slots;
    bool has_changed_nodes;
    _Atomic uint64_t view_expiry_ms; /* Monotonic. See applied_view_lock. */
    /* The other members at CLUSTER RESET ... REDIRECT, which get this node's clients; else no nodes.
     * Changed with the lock while everything is parked. */
    struct applied_view former;
    struct bus_copy_view copy; /* After the last step. */
    uint64_t stopping_ms;      /* For struct bus_facts. */
    bool lacks_indexes;        /* Likewise, as of the last tick. */
    struct replica_lag lag;
    struct rollout_guard rollout_guard;
    struct readiness as_replica; /* The result of cluster_judge_replica after the last step. */
    bool is_in_transaction;      /* An EXEC is changing it: the bus's thread takes no step. */
    pthread_cond_t transaction_over;
    bool is_apply_posted;
    bool is_flush_posted;
    uint64_t step_promise; /* The state that the last step needs to be durable; 0: none. */
    uint64_t last_promise; /* The same of all steps. */
    bool is_unwritten;     /* See promises_note_step. */
    struct awaited_promise *awaited_promises;
    struct awaited_answer *awaited_answers; /* Oldest first. */
    pthread_cond_t answer_came;
    struct meeting *meetings; /* Clients of CLUSTER MEET that wait. */
    struct link_secrets next_secrets;
    bool next_needs_proof;
    _Atomic bool has_next_secrets; /* The bus's thread has yet to take them. */

    pthread_mutex_t view_lock; /* Taken before `lock`. */
    struct applied_view applied;

    struct nodes_file *nodes_file;
    struct async_file *log_file;
    struct moved_keys *moved_keys;
    struct slot_moves *moves;
    const struct migration_hooks *migration;
    struct cluster_confirmation *confirmation;
    struct sharing *sharing;
    struct failover_request *failover_request; /* The node thread's; NULL: none waits. */

    /* The bus thread's. */
    struct loop *loop;
    struct loop_timer *timer;
    struct loop_timer *early_timer; /* See bus_due_mono_ms. */
    struct stall_watch stalls;
    struct bus_link *links[LINK_BUCKETS];
    struct name_question *questions; /* Names that are being looked up. */
    uint32_t limit_ticks;            /* Calls of links_check_limits. */
    uint64_t last_inbound;
    uint64_t full_link; /* The last one that was found to hold publishers back. */
    struct link_secrets secrets;
    bool needs_proof;           /* The bus carries rights, so a link needs a secret or TLS. */
    uint64_t refusal_logged_ms; /* When a peer without the secret was last logged. */
    struct listener *listeners[BUS_LISTENER_MAX];
    uint32_t listener_count;
    uint32_t link_count;
    size_t stranger_bytes; /* Bytes of unfinished packets from senders that are not members. */
    _Atomic uint32_t rest_packet_count;
    _Atomic uint64_t follow_number;    /* The last change of primary that was applied. */
    _Atomic uint64_t certain_until_ms; /* Monotonic: later the state is not ok, whatever it says. */
    _Atomic uint64_t limit_exceeded_count;
    _Atomic uint64_t dropped_message_count;
    _Atomic uint64_t takeover_count;
    _Atomic uint64_t last_backup_s; /* Unix time of the last CLUSTER NOTEBACKUP. */
    _Atomic bool is_full;           /* Publishing clients have to wait. */
    _Atomic uint64_t link_bytes;
    _Atomic uint64_t key_moves;              /* Counts MIGRATE and RESTORE-ASKING. */
    _Atomic uint64_t moves_delayed_until_ms; /* Monotonic. See cluster_delay_key_moves. */
    _Atomic uint64_t mark_promise;           /* The last slot that SETSLOT opened. */
    struct standby_state standby;
    _Atomic bool is_taking_over; /* bus_is_taking_over, until the promotion has been applied. */
    _Atomic uint32_t replica_reasons; /* Those of `as_replica`, once that step is applied. */
    _Atomic bool is_needed_spare;     /* This node has no shard yet, and some shard lacks a node. */
    _Atomic bool awaits_successor;    /* Until a replica has taken over, or none can. */

    /* Changed while everything is parked. */
    struct route_node *nodes;
    struct route_node *node_buckets[NODE_BUCKETS]; /* `nodes`, hashed by id. */
    uint64_t owners_version;
    struct transfers transfers;
    struct notifications notifications;
    bool is_primary;
    _Atomic bool is_ok;    /* Which any thread may read. */
    uint64_t grace_end_ms; /* Monotonic: until then blocked clients get no CLUSTERDOWN; or 0. */
    bool is_started;
};

/* The cluster's state, by which commands are served and which CLUSTER INFO shows. Any thread. */
static inline bool cluster_is_ok_at(const struct cluster *cluster, uint64_t monotonic_ms) {
    return monotonic_ms <= atomic_load(&cluster->certain_until_ms) && atomic_load(&cluster->is_ok);
}

static inline size_t route_bucket_of(const struct node_id *id) {
    uint64_t first;
    uint64_t last;
    memcpy(&first, id->text, 8);
    memcpy(&last, id->text + NODE_ID_LENGTH - 8, 8);
    return (first + last) % NODE_BUCKETS;
}

/* NULL: there is none. In a turn. */
static inline struct route_node *route_find_node(const struct cluster *cluster,
                                                 const struct node_id *id) {
    struct route_node *node = cluster->node_buckets[route_bucket_of(id)];
    while (node != NULL && !node_id_equal(&node->id, id))
        node = node->next_in_bucket;
    return node;
}

/* -- node.c, step.c, run_command.c -- */

/* The lock keeps the bus still. Replies show the applied view instead (applied_view.h). */
void cluster_lock(struct cluster *cluster);
void cluster_unlock(struct cluster *cluster);

/* One step; the lock is held. Persists, queues the rest. */
enum bus_result cluster_step(struct cluster *cluster, const struct bus_input *input);
/* Its first and its last part. */
struct bus_facts cluster_tell_facts(struct cluster *cluster);
void cluster_take_effects(struct cluster *cluster);
void cluster_set_awaits_successor(struct cluster *cluster, bool awaits);
bool cluster_may_send(const struct cluster *cluster, const struct outgoing *outgoing);
/* Publishes until when workers may rely on the last step (bus_certain_until_mono_ms) and what this
 * node waits for, and releases the commands that waited for a promotion. The lock is held, and no
 * effect waits to be applied. */
void cluster_renew_certainty(struct cluster *cluster);
/* To be called after steps, without the lock: starts the work that they left. On the bus's thread
 * the connections are served at once. */
void cluster_after_steps(struct cluster *cluster, bool is_bus_thread);

/* Takes the lock on the bus's thread: commands of one EXEC have no packet between them. */
void cluster_lock_for_bus(struct cluster *cluster);

/* Runs a CLUSTER command that changes something, applies the result and answers; false if the
 * answer was an error, or if the client is blocked until the metadata log has decided. With only_checks a success is not answered. Everything is parked. */
bool cluster_run_command(struct command_context *context, const struct bus_command *command);

/* Fills in both clocks. */
struct bus_now cluster_now(void);

/* -- messages.c -- */

/* Gives a received message to its subscribers, on the bus's thread. False: the packet needs a step. */
bool cluster_try_deliver(struct cluster *cluster, uint64_t link, struct bytes packet);

/* -- apply.c: in the server -- */

/* Applies everything that is queued. Everything parked, the lock not held. `worker` is the
 * caller's. */
void cluster_apply(struct cluster *cluster, struct dispatch_worker *worker);
/* The same for a caller without a worker. Everything is parked. */
void cluster_apply_as_node(struct cluster *cluster);
void cluster_apply_posted(void *cluster); /* On the node's loop. */
/* Whether the routes and the role are those of the bus's last step. In a turn; the lock is held. */
bool cluster_is_applied(const struct cluster *cluster);
/* A task: refuses blocked clients when the cluster has been down for long enough. */
uint64_t cluster_end_grace(struct command_modules *modules);
/* For blocking_refuse: redirects or refuses a blocked client whose keys are not served here. */
bool cluster_redirect_blocked(void *arg, struct command_context *context, uint64_t flags,
                              const struct key *keys, uint32_t key_count);
/* Replaces `former`; cluster_apply has to follow. Everything is parked, the lock not held. */
void routes_take_former(struct cluster *cluster, struct applied_view former);
void routes_deinit(struct cluster *cluster);

/* -- links.c: sockets of the bus, on its thread -- */

bool links_listen(struct cluster *cluster, char *error, size_t cap);
/* Carries out the queued effects, up to the first that has to wait for the disk. */
void links_flush(struct cluster *cluster);
void links_check_limits(struct cluster *cluster);
/* Notes the secrets of the options. Links that rely on others deliver nothing more, and are closed.
 * Any thread; the lock is held. */
void links_note_secrets(struct cluster *cluster);
/* Whether a link has room for a published message of `len` bytes, which is then booked on it. When
 * much is waiting already, the next PUBLISH waits. The lock is held. */
bool links_admit_message(struct cluster *cluster, uint64_t link, size_t len);
void links_deinit(struct cluster *cluster);
/* For a packet of bus_packet_needs_rest, on the bus's thread. */
void failover_request_post(struct cluster *cluster, uint64_t link, struct bytes packet);
void failover_request_drop(struct cluster *cluster); /* On the node's thread. */
/* For CLUSTER LINKS: the contents of a connection's queue. False: there is no such connection. The
 * lock is held; the bus's thread changes its table only under that lock. */
struct link_figures {
    uint64_t created_wall_ms;
    uint64_t queued_bytes;
    uint64_t allocated_bytes;
};
bool links_figures(struct cluster *cluster, uint64_t link, struct link_figures *out);

/* -- promises.c -- */

/* Writes the bus's state to nodes.conf and notes the promise. The lock is held. */
void promises_note(struct cluster *cluster, bool must_be_durable);
/* Like promises_note, for a step. A large cluster's state is only announced: the file's thread
 * formats it once for all steps until its next write. */
void promises_note_step(struct cluster *cluster, bool must_be_durable);
/* Writes an announced state, with the result of nodes_file_put. The lock is held. */
uint64_t promises_write(struct cluster *cluster);
/* Waits until all promises are durable. The lock is not held. */
void promises_wait(struct cluster *cluster);
/* Posts fn(arg) to a worker once this state is durable. False: it already is, and nothing is
 * posted. */
bool promises_await(struct cluster *cluster, uint64_t number, uint32_t worker,
                    void (*fn)(void *arg), void *arg);
/* Replies to a command once this state is durable. Blocks the session until then; a command that
 * can't block waits here. */
void promises_answer(struct command_context *context, uint64_t number, const char *text);
/* Wakes everything that waits for states that are durable now. Runs on the thread of nodes.conf. */
void promises_kept(void *cluster);
void promises_deinit(struct cluster *cluster);
/* Whether the reply can be given later. */
bool promises_can_sleep(const struct command_context *context);

/* -- answers.c: results of commands that wait for the metadata log -- */

struct bus_answer {
    enum bus_result result;
    uint64_t epoch;
    struct buffer text; /* The reply, with a NUL. Its owner deinits it. */
};
void answer_init(struct bus_answer *answer, enum bus_result result,
                 const struct bus_result_args *args);
static inline const char *answer_text(const struct bus_answer *answer) {
    return (const char *)answer->text.data;
}
static inline bool answer_is_success(const struct bus_answer *answer) {
    return answer->result == BUS_OK || answer->result == BUS_OK_BUMPED ||
           answer->result == BUS_OK_STILL;
}

/* Runs with everything parked, when the effects before the answer have been applied. It is not
 * called if the server ends first. */
typedef void answer_fn(struct cluster *cluster, uint64_t owner, const struct bus_answer *answer);

struct awaited_answer {
    struct awaited_answer *next;
    uint64_t ticket;
    answer_fn *fn; /* NULL: a thread waits in answers_wait. */
    uint64_t owner;
    struct slot_set *arriving; /* Slots whose clients wait for it, or NULL. */
    bool has_come;
    struct bus_answer answer;
};

/* Three ways to get the answer after a step has returned BUS_PENDING. The lock is held since that
 * step. */
void answers_await(struct cluster *cluster, answer_fn *fn, uint64_t owner);
void answers_block_client(struct cluster *cluster, struct session *session);
/* Waits here, without the lock meanwhile. Everything is parked; the caller applies the effects. */
void answers_wait(struct cluster *cluster, struct bus_answer *out);

/* Removes those that have come, to be given after the effects so far. The lock is held. */
struct awaited_answer *answers_take(struct cluster *cluster);
void answers_give(struct cluster *cluster, struct awaited_answer *taken);
void answers_deinit(struct cluster *cluster);

/* -- stalls.c -- */

/* Returns when the server is not stalled. On the bus's thread, before each tick, without the lock. */
void stalls_wait(struct cluster *cluster);

/* -- names.c -- */

void names_look_up(struct cluster *cluster, const struct bus_effect *effect);
void names_deinit(struct cluster *cluster); /* When the bus's thread has ended. */

/* -- meetings.c -- */

/* The bus has begun to meet a node for this command: blocks the client until it knows more. False:
 * this client can't wait, and is to be answered. The lock is held. */
bool meetings_await(struct command_context *context, const struct bus_command *command);
/* Answers those who wait for this BUS_EFFECT_MET. */
void meetings_end(struct cluster *cluster, const struct pending_effect *effect);
void meetings_deinit(struct cluster *cluster);

/* -- departed.c -- */

/* Keys have left this node, or are about to come back: a start from the last dump is to know. */
void departed_note(struct cluster *cluster, const struct moved_key *keys, uint32_t count,
                   bool has_come_back);
void departed_tidy(struct cluster *cluster); /* Forgets them when there is a newer dump. */
/* Deletes keys that a dump has brought back. Everything is parked; called before the bus is told of
 * the data. */
void departed_delete(struct cluster *cluster);

/* -- redirect.c -- */

/* The address to show to clients, according to cluster-preferred-endpoint-type. */
const char *route_endpoint(const struct cluster *cluster, const struct route_node *node,
                           const struct session *session);
/* The address of a node for this client: the one that the node announces to clients of the same
 * address family. */
const char *route_ip(const char *ip, const char *client_ipv4, const char *client_ipv6,
                     const struct session *session);

/* Sends the client to a node with "MOVED" or "ASK". Returns true. */
bool route_send_to(const struct cluster *cluster, struct command_context *context, const char *word,
                   uint16_t slot, const struct route_node *node);
/* Answers that the command can't run here now, and may later. Returns true. */
bool route_refuse(struct command_context *context, const char *text);

/* -- commands -- */

void cluster_command_config(struct command_context *context);
struct slot_span cluster_clusterscan_slots(struct command_context *context);
void cluster_command_clusterscan(struct command_context *context);

/* False after "This instance has cluster support disabled" was answered. */
bool cluster_is_enabled(struct command_context *context);
/* Answers with the text of a bus's result. */
void cluster_answer(struct command_context *context, enum bus_result result,
                    const struct bus_result_args *args);
/* Parses a slot number; false after the error was answered. */
bool cluster_parse_slot(struct command_context *context, uint32_t argument, uint16_t *out);

/* -- readiness.c -- */

/* The reasons why this node could not take over from its primary. After a step, with the lock. */
struct readiness cluster_judge_replica(struct cluster *cluster, const struct bus_facts *facts);
void cluster_add_readiness(const struct command_modules *modules, struct readiness *readiness);
