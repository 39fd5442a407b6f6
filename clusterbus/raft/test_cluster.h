/* For tests: servers on a simulated network with simulated disks, all driven by one seed.
 *
 * Every step is checked against Raft's safety properties, and every vote and acknowledgement
 * against the sender's disk. A violation prints the seed and aborts. The state machine is a
 * checksum of all commands.
 */
#pragma once

#include "clusterbus/raft/raft.h"

#define TEST_NODES_MAX 9
#define TEST_TICK_MS 10u
#define TEST_HEARTBEAT_MS 50u
#define TEST_LEARNER_HEARTBEAT_MS 1000u
#define TEST_ELECTION_MS 200u

struct test_node {
    struct node_id id;
    struct raft *raft; /* NULL while it is down. */
    uint64_t state;
    uint64_t last_command;
    uint64_t checked_index;
    uint32_t restore_count, received_count;

    struct buffer file;
    struct raft_stored on_disk; /* What `file` decodes to. */
    struct raft_effect write;   /* Under way, if it has bytes. */
    uint64_t write_ends_at_ms;
    uint32_t write_ms; /* The longest that a write takes. */
    bool is_disk_full, is_disk_stalled;
};

struct test_packet {
    int from, to;
    uint64_t arrives_at_ms;
    struct buffer bytes;
};

/* A committed entry. */
struct test_commit {
    uint64_t term, checksum;
    uint64_t state;        /* After it. */
    uint64_t committed_in; /* The term of the leader that committed it first. */
};

struct test_cluster {
    uint64_t seed, now_ms;
    struct rng rng;
    int node_count;
    struct test_node nodes[TEST_NODES_MAX];

    bool is_cut[TEST_NODES_MAX][TEST_NODES_MAX]; /* From, to. */
    uint32_t loss_percent, repeat_percent, delay_ms;
    struct buffer packets;

    struct buffer commits;     /* Entry 1 is the first. */
    struct buffer leaders;     /* For each term the file id of its leader, or 0. */
    struct raft_voters voters; /* The latest committed set. */
    uint64_t voters_index;
    uint64_t lost_file_count;
    uint64_t command_count;
};

/* Starts the nodes. Node 0 founds a log whose voters are the first `voter_count`. */
struct test_cluster *test_cluster_create(uint64_t seed, int node_count, int voter_count);
void test_cluster_destroy(struct test_cluster *cluster);

void test_require(const struct test_cluster *cluster, bool condition, const char *what);

/* Fills in the time and the random source. */
enum status test_step(struct test_cluster *cluster, int node, struct raft_input input);
void test_run(struct test_cluster *cluster, uint32_t duration_ms);

/* The leader of the highest term; -1 if there is none. */
int test_leader(const struct test_cluster *cluster);
struct raft_id test_id(const struct test_cluster *cluster, int node); /* Also while it is down. */

/* Proposes the next number; cluster->command_count is that number afterwards. */
enum status test_propose(struct test_cluster *cluster, int node);
enum status test_weigh(struct test_cluster *cluster, int node, struct raft_id server,
                       uint8_t weight);
enum status test_toggle(struct test_cluster *cluster, int node, struct raft_id server);
void test_compact(struct test_cluster *cluster, int node);

void test_crash(struct test_cluster *cluster, int node);     /* A write under way may be torn. */
void test_lose_file(struct test_cluster *cluster, int node); /* It crashes too. */
void test_start(struct test_cluster *cluster, int node);
void test_isolate(struct test_cluster *cluster, int node, bool is_cut);
