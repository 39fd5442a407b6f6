#include "clusterbus/raft/test_cluster.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "clusterbus/raft/message.h"
#include "server/base/crc.h"
#include "server/base/mem.h"

#define FIRST_STATE UINT64_C(1)
#define ITEMS(type, buffer) ((type *)(void *)(buffer).data)
#define COUNT(type, buffer) ((buffer).len / sizeof(type))

void test_require(const struct test_cluster *cluster, bool condition, const char *what) {
    if (condition) return;
    (void)fprintf(stderr, "seed %" PRIu64 ", %" PRIu64 " ms: violated: %s\n", cluster->seed,
                  cluster->now_ms, what);
    abort();
}

static uint64_t draw(struct test_cluster *cluster, uint64_t bound) {
    return rng_below(&cluster->rng, bound);
}

/* ---- Checks ---- */

static bool holds(const struct raft_entries *entries, uint64_t index, uint64_t term) {
    return index < entries->snapshot.index || raft_entries_match(entries, index, term);
}

static void check_message(const struct test_cluster *cluster, const struct test_node *node,
                          const struct raft_effect *send) {
    const struct raft_stored *disk = &node->on_disk;
    struct raft_message message;
    test_require(cluster, raft_message_decode(buffer_view(&send->bytes), &message) == STATUS_OK,
                 "a message decodes");
    bool is_request = message.type == RAFT_MESSAGE_VOTE;
    bool is_grant = message.type == RAFT_MESSAGE_VOTE_REPLY && message.is_accepted;
    if ((is_request || is_grant) && !message.is_pre_vote)
        test_require(cluster,
                     disk->term == message.term &&
                         node_id_equal(&disk->vote.node, is_grant ? &send->node : &node->id),
                     "a vote is on disk before it is sent");
    if (message.type != RAFT_MESSAGE_APPEND_REPLY || message.durable_index == 0) return;
    const struct raft_entries *entries = &raft_stored_view(node->raft)->entries;
    uint64_t index = message.durable_index;
    test_require(cluster,
                 disk->term == message.term && raft_entries_last(&disk->entries) >= index &&
                     (index < entries->snapshot.index ||
                      holds(&disk->entries, index, raft_entries_term(entries, index))),
                 "entries and their term are on disk before they are acknowledged");
}

static void check_leader(struct test_cluster *cluster, const struct raft_stored *stored) {
    while (COUNT(uint64_t, cluster->leaders) <= stored->term)
        codec_write(&cluster->leaders, 8, 0);
    uint64_t *leader = &ITEMS(uint64_t, cluster->leaders)[stored->term];
    if (*leader == stored->myself.file_id) return;
    test_require(cluster, *leader == 0, "a term has one leader");
    *leader = stored->myself.file_id;
    for (size_t i = 0; i < COUNT(struct test_commit, cluster->commits); i++) {
        const struct test_commit *commit = &ITEMS(struct test_commit, cluster->commits)[i];
        test_require(cluster,
                     commit->committed_in > stored->term ||
                         holds(&stored->entries, i + 1, commit->term),
                     "a leader has what earlier terms committed");
    }
}

static void check_quorum(const struct test_cluster *cluster, const struct raft_stored *leader,
                         uint64_t index) {
    const struct raft_voters *voters = &leader->entries.voters;
    uint32_t weight = 0;
    uint32_t total = 0;
    for (uint32_t i = 0; i < voters->count; i++) {
        const struct raft_stored *disk = &cluster->nodes[voters->ids[i].node.text[0] - 'a'].on_disk;
        bool is_lost =
            cluster->lost_file_count > 0 && !raft_id_equal(&disk->myself, &voters->ids[i]);
        if (is_lost || holds(&disk->entries, index, leader->term)) weight += voters->weights[i];
        total += voters->weights[i];
    }
    test_require(cluster, weight > total / 2,
                 "a majority has an entry of the leader's term on disk before a commit");
}

static void record_commit(struct test_cluster *cluster, const struct raft_stored *stored,
                          uint64_t index) {
    const struct raft_entry *entry = raft_entries_at(&stored->entries, index);
    struct test_commit commit = ITEMS(struct test_commit, cluster->commits)[index - 2];
    commit.term = entry->term;
    commit.checksum = crc64(entry->kind, entry->data);
    commit.committed_in = stored->term;
    if (entry->kind == RAFT_ENTRY_COMMAND) commit.state = crc64(commit.state, entry->data);
    if (entry->kind == RAFT_ENTRY_VOTERS)
        cluster->voters_index = raft_entries_voters(&stored->entries, index, &cluster->voters);
    buffer_append(&cluster->commits, &commit, sizeof(commit));
}

static void check_commits(struct test_cluster *cluster, struct test_node *node) {
    const struct raft_stored *stored = raft_stored_view(node->raft);
    uint64_t commit_index = raft_status(node->raft).commit_index;
    if (commit_index == 0) return;
    test_require(cluster, commit_index >= node->checked_index, "the commit index does not fall");
    if (commit_index > COUNT(struct test_commit, cluster->commits))
        check_quorum(cluster, stored, commit_index);
    if (node->checked_index < stored->entries.snapshot.index)
        node->checked_index = stored->entries.snapshot.index;
    while (node->checked_index < commit_index) {
        uint64_t index = ++node->checked_index;
        if (index > COUNT(struct test_commit, cluster->commits))
            record_commit(cluster, stored, index);
        const struct test_commit *commit = &ITEMS(struct test_commit, cluster->commits)[index - 1];
        const struct raft_entry *entry = raft_entries_at(&stored->entries, index);
        test_require(cluster,
                     commit->term == entry->term &&
                         commit->checksum == crc64(entry->kind, entry->data),
                     "all commit the same entries");
    }
    test_require(cluster,
                 node->state == ITEMS(struct test_commit, cluster->commits)[commit_index - 1].state,
                 "each command is applied once, in its order");
}

/* ---- Disks ---- */

static void read_disk(struct test_cluster *cluster, struct test_node *node) {
    struct raft_stored stored = {0};
    if (node->file.len > 0) {
        test_require(cluster, raft_file_decode(buffer_view(&node->file), &stored) == STATUS_OK,
                     "the file decodes");
        const struct raft_stored *old = &node->on_disk;
        test_require(cluster,
                     stored.log.generation != old->log.generation || stored.term != old->term ||
                         old->vote.file_id == 0 || raft_id_equal(&old->vote, &stored.vote) ||
                         stored.term == 0,
                     "a server votes once in a term");
    }
    raft_entries_deinit(&node->on_disk.entries);
    node->on_disk = stored;
}

/* A write that does not succeed may still be there in full. An append may be there in part, and
 * with a hole. */
static void end_write(struct test_cluster *cluster, struct test_node *node, bool succeeds) {
    struct buffer *bytes = &node->write.bytes;
    if (succeeds || draw(cluster, 3) == 0) {
        if (node->write.type == RAFT_EFFECT_REPLACE_FILE) buffer_clear(&node->file);
        buffer_append_bytes(&node->file, buffer_view(bytes));
    } else if (node->write.type == RAFT_EFFECT_APPEND_FILE) {
        if (draw(cluster, 2) == 0) memset(bytes->data, 0, draw(cluster, bytes->len));
        buffer_append(&node->file, bytes->data, draw(cluster, bytes->len + 1));
    }
    buffer_deinit(bytes);
    read_disk(cluster, node);
}

/* ---- Steps ---- */

static void send_packet(struct test_cluster *cluster, int from, const struct raft_effect *send) {
    int to = send->node.text[0] - 'a';
    if (cluster->is_cut[from][to] || draw(cluster, 100) < cluster->loss_percent) return;
    do {
        // Now and then a packet outlives several terms.
        bool is_late = cluster->repeat_percent > 0 && draw(cluster, 50) == 0;
        uint64_t delay_ms =
            draw(cluster, (is_late ? 10 * TEST_ELECTION_MS : cluster->delay_ms) + 1);
        struct test_packet packet = {from, to, cluster->now_ms + delay_ms, {0}};
        buffer_append_bytes(&packet.bytes, buffer_view(&send->bytes));
        buffer_append(&cluster->packets, &packet, sizeof(packet));
    } while (draw(cluster, 100) < cluster->repeat_percent);
}

static void carry_out(struct test_cluster *cluster, int number, struct raft_effect *effect) {
    struct test_node *node = &cluster->nodes[number];
    struct codec_reader reader = {.rest = buffer_view(&effect->bytes)};
    switch (effect->type) {
    case RAFT_EFFECT_SEND:
        check_message(cluster, node, effect);
        send_packet(cluster, number, effect);
        break;
    case RAFT_EFFECT_APPEND_FILE:
    case RAFT_EFFECT_REPLACE_FILE:
        test_require(cluster, node->write.bytes.len == 0, "one write is under way");
        node->write = *effect;
        effect->bytes = (struct buffer){0};
        node->write_ends_at_ms =
            cluster->now_ms + node->write_ms - draw(cluster, node->write_ms / 2 + 1);
        break;
    case RAFT_EFFECT_RESTORE:
        node->state = codec_read_u64(&reader);
        node->last_command = codec_read_u64(&reader);
        node->restore_count++;
        break;
    case RAFT_EFFECT_APPLY:
        node->state = crc64(node->state, reader.rest);
        node->last_command = codec_read_u64(&reader);
        break;
    }
}

enum status test_step(struct test_cluster *cluster, int number, struct raft_input input) {
    struct test_node *node = &cluster->nodes[number];
    struct raft_effects effects = {0};
    input.now_ms = cluster->now_ms;
    input.rng = &cluster->rng;
    enum status status = raft_step(node->raft, &input, &effects);
    for (size_t i = 0; i < effects.count; i++)
        carry_out(cluster, number, &effects.items[i]);
    raft_effects_deinit(&effects);
    if (raft_status(node->raft).role == RAFT_LEADER)
        check_leader(cluster, raft_stored_view(node->raft));
    check_commits(cluster, node);
    return status;
}

static void deliver_packets(struct test_cluster *cluster) {
    struct buffer packets = cluster->packets;
    cluster->packets = (struct buffer){0};
    for (size_t i = 0; i < COUNT(struct test_packet, packets); i++) {
        struct test_packet *packet = &ITEMS(struct test_packet, packets)[i];
        if (packet->arrives_at_ms > cluster->now_ms) {
            buffer_append(&cluster->packets, packet, sizeof(*packet));
            continue;
        }
        if (cluster->nodes[packet->to].raft != NULL) {
            cluster->nodes[packet->to].received_count++;
            enum status status =
                test_step(cluster, packet->to,
                          (struct raft_input){
                              .type = RAFT_INPUT_MESSAGE,
                              .node = cluster->nodes[packet->from].id,
                              .known_file_id = test_id(cluster, packet->from).file_id,
                              .bytes = buffer_view(&packet->bytes),
                          });
            test_require(cluster, status != STATUS_BAD_FORMAT, "no message breaks the protocol");
            test_require(cluster, !raft_status(cluster->nodes[packet->to].raft).has_diverged,
                         "no server sees a divergence");
        }
        buffer_deinit(&packet->bytes);
    }
    buffer_deinit(&packets);
}

static void tick(struct test_cluster *cluster, int number) {
    struct test_node *node = &cluster->nodes[number];
    enum raft_input_type type = RAFT_INPUT_TICK;
    if (node->write.bytes.len > 0 && !node->is_disk_stalled &&
        cluster->now_ms >= node->write_ends_at_ms) {
        end_write(cluster, node, !node->is_disk_full);
        type = node->is_disk_full ? RAFT_INPUT_WRITE_FAILED : RAFT_INPUT_WRITTEN;
    }
    test_step(cluster, number, (struct raft_input){.type = type});
}

void test_run(struct test_cluster *cluster, uint32_t duration_ms) {
    for (uint32_t passed_ms = 0; passed_ms < duration_ms; passed_ms += TEST_TICK_MS) {
        cluster->now_ms += TEST_TICK_MS;
        deliver_packets(cluster);
        for (int i = 0; i < cluster->node_count; i++)
            if (cluster->nodes[i].raft != NULL) tick(cluster, i);
    }
}

int test_leader(const struct test_cluster *cluster) {
    int leader = -1;
    uint64_t term = 0;
    for (int i = 0; i < cluster->node_count; i++) {
        const struct raft *raft = cluster->nodes[i].raft;
        if (raft == NULL || raft_status(raft).role != RAFT_LEADER) continue;
        if (raft_stored_view(raft)->term < term) continue;
        term = raft_stored_view(raft)->term;
        leader = i;
    }
    return leader;
}

struct raft_id test_id(const struct test_cluster *cluster, int number) {
    const struct test_node *node = &cluster->nodes[number];
    return node->raft != NULL ? raft_stored_view(node->raft)->myself : node->on_disk.myself;
}

enum status test_propose(struct test_cluster *cluster, int node) {
    uint64_t command = ++cluster->command_count;
    return test_step(cluster, node,
                     (struct raft_input){.type = RAFT_INPUT_PROPOSE,
                                         .bytes = bytes_of(&command, sizeof(command))});
}

enum status test_weigh(struct test_cluster *cluster, int node, struct raft_id server,
                       uint8_t weight) {
    return test_step(
        cluster, node,
        (struct raft_input){.type = RAFT_INPUT_CHANGE_VOTER, .server = server, .weight = weight});
}

enum status test_toggle(struct test_cluster *cluster, int node, struct raft_id server) {
    bool votes =
        raft_voters_has(&raft_stored_view(cluster->nodes[node].raft)->entries.voters, &server);
    return test_weigh(cluster, node, server, votes ? 0 : RAFT_WEIGHT_PLAIN);
}

void test_compact(struct test_cluster *cluster, int node) {
    uint64_t state[] = {cluster->nodes[node].state, cluster->nodes[node].last_command};
    test_step(
        cluster, node,
        (struct raft_input){.type = RAFT_INPUT_COMPACT, .bytes = bytes_of(state, sizeof(state))});
}

void test_crash(struct test_cluster *cluster, int number) {
    struct test_node *node = &cluster->nodes[number];
    if (node->write.bytes.len > 0) end_write(cluster, node, false);
    raft_destroy(node->raft);
    node->raft = NULL;
    node->state = node->last_command = node->checked_index = 0;
}

void test_lose_file(struct test_cluster *cluster, int number) {
    test_crash(cluster, number);
    buffer_clear(&cluster->nodes[number].file);
    read_disk(cluster, &cluster->nodes[number]);
    cluster->lost_file_count++;
}

void test_start(struct test_cluster *cluster, int number) {
    struct test_node *node = &cluster->nodes[number];
    struct raft_config config = {node->id, TEST_HEARTBEAT_MS, TEST_LEARNER_HEARTBEAT_MS,
                                 TEST_ELECTION_MS};
    struct raft_stored stored;
    bool has_file = raft_file_decode(buffer_view(&node->file), &stored) == STATUS_OK;
    node->raft = raft_create(&config, has_file ? &stored : NULL, cluster->now_ms, &cluster->rng);
    struct node_id members[TEST_NODES_MAX];
    for (int i = 0; i < cluster->node_count; i++)
        members[i] = cluster->nodes[i].id;
    test_step(cluster, number,
              (struct raft_input){.type = RAFT_INPUT_MEMBERS,
                                  .members = members,
                                  .member_count = (uint32_t)cluster->node_count});
}

void test_isolate(struct test_cluster *cluster, int node, bool is_cut) {
    for (int i = 0; i < cluster->node_count; i++)
        cluster->is_cut[node][i] = cluster->is_cut[i][node] = is_cut;
}

struct test_cluster *test_cluster_create(uint64_t seed, int node_count, int voter_count) {
    struct test_cluster *cluster = mem_alloc_zero(sizeof(*cluster));
    cluster->seed = seed;
    cluster->node_count = node_count;
    rng_seed(&cluster->rng, seed);
    for (int i = 0; i < node_count; i++)
        memset(cluster->nodes[i].id.text, 'a' + i, NODE_ID_LENGTH);
    for (int i = 0; i < node_count; i++)
        test_start(cluster, i);
    test_run(cluster, TEST_TICK_MS); // The ids are on disk.
    for (int i = 0; i < voter_count; i++)
        cluster->voters.ids[cluster->voters.count++] = test_id(cluster, i);
    memset(cluster->voters.weights, RAFT_WEIGHT_PLAIN, sizeof(cluster->voters.weights));

    uint64_t state[] = {FIRST_STATE, 0};
    buffer_append(&cluster->commits, &(struct test_commit){.state = FIRST_STATE},
                  sizeof(struct test_commit));
    enum status status = test_step(cluster, 0,
                                   (struct raft_input){.type = RAFT_INPUT_FOUND,
                                                       .generation = 1,
                                                       .voters = &cluster->voters,
                                                       .bytes = bytes_of(state, sizeof(state))});
    test_require(cluster, status == STATUS_OK, "the log is founded");
    test_run(cluster, TEST_TICK_MS);
    return cluster;
}

void test_cluster_destroy(struct test_cluster *cluster) {
    for (int i = 0; i < cluster->node_count; i++) {
        test_lose_file(cluster, i);
        buffer_deinit(&cluster->nodes[i].file);
    }
    for (size_t i = 0; i < COUNT(struct test_packet, cluster->packets); i++)
        buffer_deinit(&ITEMS(struct test_packet, cluster->packets)[i].bytes);
    buffer_deinit(&cluster->packets);
    buffer_deinit(&cluster->commits);
    buffer_deinit(&cluster->leaders);
    mem_free(cluster);
}
