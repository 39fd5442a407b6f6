/* For the unit tests of the bus: one real bus among scripted peers.
 *
 * The cluster comes from a nodes.conf text: `fixture_start` loads it, connects to every node and
 * skips the first pings. Then the test sends packets in the peers' names.
 */
#pragma once

#include "clusterbus/bus.h"
#include "clusterbus/topology/entry.h"
#include "clusterbus/wire/wire.h"
#include "server/base/buffer.h"

#define FIXTURE_NT UINT64_C(3000) /* The node timeout, in milliseconds. */

/* Tests write ids as letters: the id has that letter 40 times. */
struct node_id fixture_id(char letter);

struct fixture {
    struct bus *bus;
    struct bus_effects effects;
    struct bus_config config;
    struct bus_now now;
    struct rng rng;
    struct bus_facts facts;
    bool is_slow_to_follow; /* BECOME_REPLICA has not been carried out yet. */
    char log_primary;       /* Of my shard in the metadata log; 0: the peers do not speak it. */
    char down_peer;         /* Its headers say that its cluster state is fail; 0: none. */
    bool peers_speak_lists;
    uint64_t next_inbound;
    uint64_t key_count; /* How many keys each slot has from this one on: */
    uint16_t first_slot_with_keys;
};

/* A line of nodes.conf for node `letter`; `rest` is "flags primary 0 0 epoch connected slots". */
#define FIXTURE_LINE(letter40, port, rest)                                                         \
    letter40 " 127.0.0.1:" port "@1" port ",,tls-port=0,shard-id=" letter40 " " rest "\n"

/* Three primaries A (myself), B, C with epochs 1 to 3, replicas d of A, e of B. */
extern const char *const fixture_three_primaries;
/* Only the primaries a (myself) and b, which has the slots from 8192. */
extern const char *const fixture_two_primaries;
/* Myself is a, the replica of b; c and d are primaries. Epochs 1 to 3. */
extern const char *const fixture_replica;

void fixture_start(struct fixture *fixture, const char *nodes_conf);
/* The same, just after every node has answered once: the state is not ok yet. */
void fixture_start_fresh(struct fixture *fixture, const char *nodes_conf);
/* The same, before the first tick. */
void fixture_start_silent(struct fixture *fixture, const char *nodes_conf);
/* fixture_start, with cluster-fast-failover. */
void fixture_start_fast(struct fixture *fixture, const char *nodes_conf);
void fixture_end(struct fixture *fixture);

/* Each gives the bus one input. The effects are in fixture->effects. */
void fixture_input(struct fixture *fixture, struct bus_input input);
enum bus_result fixture_command(struct fixture *fixture, struct bus_command command);
void fixture_load(struct fixture *fixture, enum bus_loaded loaded);
void fixture_load_log(struct fixture *fixture, struct bus_position logged);
void fixture_tick(struct fixture *fixture);
/* Lets time pass in ticks and drops their effects. */
void fixture_advance(struct fixture *fixture, uint64_t ms);
uint64_t fixture_accept(struct fixture *fixture); /* Opens a new inbound link. */
/* The node's links end, */
void fixture_cut(struct fixture *fixture, char letter);
/* and its address refuses the one that the next tick has asked for. */
void fixture_refuse(struct fixture *fixture, char letter);
/* Both: its process has ended. A tick goes by. */
void fixture_die(struct fixture *fixture, char letter);
void fixture_packet(struct fixture *fixture, uint64_t link, const uint8_t *packet, size_t len);

/* The usual header of a peer: role, epoch and slots as this bus knows them. */
void fixture_header(struct fixture *fixture, char sender, uint16_t type, struct wire_header *out);
/* Sends a packet with this header and `payload` over the node's outbound link (`link` 0) or another
 * one. */
void fixture_receive(struct fixture *fixture, uint64_t link, const struct wire_header *header,
                     struct bytes payload);
/* Sends a PONG of a peer that changes nothing. */
void fixture_pong(struct fixture *fixture, char sender);
/* The same, with how much of its history it has. */
void fixture_pong_with_offset(struct fixture *fixture, char sender, uint64_t repl_offset);
/* All peers except those in `silent` answer; then there is a tick. Repeats until `ms` have
 * passed. */
void fixture_live(struct fixture *fixture, uint64_t ms, const char *silent);

/* -- elections -- */

void fixture_receive_fail(struct fixture *fixture, char sender, char about);
/* From now on the server is linked to its primary, and receives from it at this moment. */
void fixture_link_primary(struct fixture *fixture);
/* My primary has paused for my request: this header comes as its answer, and again for my next ping. */
void fixture_receive_pause(struct fixture *fixture, struct wire_header header);
/* Ticks until a vote request is sent, while c and d answer. Returns how long that took, UINT64_MAX:
 * there was none. */
uint64_t fixture_wait_for_request(struct fixture *fixture, uint64_t limit_ms);
/* A peer asks for my vote in this epoch. True when it gets it. */
bool fixture_ask_for_vote(struct fixture *fixture, char sender, uint64_t epoch,
                          uint8_t message_flags);
void fixture_vote(struct fixture *fixture, char sender, uint64_t epoch); /* A peer votes for me. */

/* Looks in the effects of the last input. */
const struct bus_effect *fixture_effect(const struct fixture *fixture, enum bus_effect_type type);
unsigned fixture_count(const struct fixture *fixture, enum bus_effect_type type);
/* The packet of this type that was sent to a node over its outbound link ('*': to any node, on any
 * link). False when there is none. */
bool fixture_sent(const struct fixture *fixture, char to, uint16_t type, struct wire_message *out);
bool fixture_view(const struct fixture *fixture, char letter, struct bus_node_view *out);
/* The node's letter, '-' for none. */
char fixture_owner(const struct fixture *fixture, uint16_t slot);

/* -- the metadata log: test_fixture_log.c -- */

#define FIXTURE_LOG_MESSAGE_MAX 16384u

/* fixture_three_primaries with a log in force, and a link from each peer. `primary` is 'a' or 'd'. */
void fixture_start_with_log(struct fixture *fixture, char primary);
/* Its first two steps: the peers report the log, and then its founder sends the first snapshot. */
void fixture_start_before_log(struct fixture *fixture, char primary);
void fixture_receive_first_snapshot(struct fixture *fixture);
/* The leader commits an entry of `node`, made with its incarnation and from the latest state. */
void fixture_commit(struct fixture *fixture, enum topology_entry_kind kind, char node, char other,
                    bool flag);
struct fixture_entry {
    enum topology_entry_kind kind;
    char node, other; /* With '?' as the other, the entry can't be decoded. */
    bool flag;
};
/* The same for several entries in one message. */
void fixture_commit_all(struct fixture *fixture, const struct fixture_entry *list, size_t count);
/* The same for an entry that this node has proposed. */
void fixture_commit_entry(struct fixture *fixture, const struct topology_entry *entry);
/* Whether the last input has proposed an entry of this kind. It is valid until the next input. */
bool fixture_proposed(const struct fixture *fixture, enum topology_entry_kind kind,
                      struct topology_entry *out);
/* Ticks until this node proposes such an entry. False: it has not within the limit. */
bool fixture_wait_for_proposal(struct fixture *fixture, enum topology_entry_kind kind,
                               uint64_t limit_ms, struct topology_entry *out);
/* The peer sends a WIRE_LOG message, whose first byte is its kind. */
void fixture_log_message(struct fixture *fixture, char sender, struct bytes body);
struct wire_log_status fixture_log_status(char sender); /* What a peer reports about that log. */
/* A PING of the peer with this status. */
void fixture_receive_status(struct fixture *fixture, char sender, struct wire_log_status status);
/* The peer grants a read lease of BUS_LEASE_MS that was requested at that time. */
void fixture_grant_lease(struct fixture *fixture, char sender, uint64_t asked_mono_ms);
/* Appends a well-formed WIRE_LOG message of a random kind, without the packet's header. */
void fixture_any_log_message(const struct fixture *fixture, char sender, struct rng *rng,
                             struct buffer *out);

/* Encodes a decoded packet again, from its values. `out` has space for it; returns the length. */
size_t fixture_encode(const struct wire_message *message, uint8_t *out);
