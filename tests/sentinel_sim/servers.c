/* What sentinels and data nodes do with requests, and how data nodes replicate. */
#include <stdio.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "tests/sentinel_sim/sim_internal.h"

#define TRANSFER_DELAY_MS 5000u
#define SILENCE_MS 10000u /* After this a replica knows that its primary is unreachable. */

static bool is_word(const struct parcel *request, size_t index, const char *text) {
    return index < request->word_count && bytes_equal_text_nocase(request->words[index], text);
}

static uint64_t number_at(const struct parcel *request, size_t index) {
    uint64_t number = 0;
    bool is_number = number_parse_u64(request->words[index], &number);
    ASSERT(is_number);
    return number;
}

/* ---- Sentinels ---- */

/* Votes that a sentinel asks for, it has given to itself. */
static void ask_sentinel(struct sim *sim, uint32_t index, const struct parcel *request) {
    const struct conn *conn = &sim->conns[index];
    struct machine *machine = &sim->machines[conn->target];
    char leader[SENTINEL_ID_LENGTH + 1];
    bytes_to_text(request->words[5], leader, sizeof(leader));
    if (strcmp(leader, "*") != 0) check_vote(sim, conn->sentinel, number_at(request, 4), leader);
    ASSERT(machine->ask_count < ASKS_MAX);
    uint64_t client = ++machine->last_client;
    machine->asks[machine->ask_count++] =
        (struct ask){.client = client, .conn = index, .tag = request->tag};
    sim_step(sim, conn->target,
             &(struct sentinel_input){.type = SENTINEL_INPUT_COMMAND,
                                      .client = client,
                                      .resp = 2,
                                      .words = request->words + 1,
                                      .word_count = request->word_count - 1});
}

static void serve_sentinel(struct sim *sim, uint32_t index, const struct parcel *request) {
    if (is_word(request, 0, "SENTINEL")) {
        ask_sentinel(sim, index, request);
        return;
    }
    if (is_word(request, 0, "PUBLISH"))
        sim_step(
            sim, sim->conns[index].target,
            &(struct sentinel_input){.type = SENTINEL_INPUT_HELLO, .payload = request->words[2]});
    net_reply_text(sim, index, request->tag, is_word(request, 0, "PING") ? "PONG" : "OK");
}

/* ---- Data nodes ---- */

static struct data_node *node_of(struct sim *sim, const struct conn *conn) {
    return &sim->nodes[conn->target - sim->options.sentinel_count];
}

static void publish(struct sim *sim, uint32_t target, const struct parcel *request) {
    const struct sentinel_reply items[] = {
        {.kind = SENTINEL_REPLY_TEXT, .text = BYTES_LITERAL("message")},
        {.kind = SENTINEL_REPLY_TEXT, .text = request->words[1]},
        {.kind = SENTINEL_REPLY_TEXT, .text = request->words[2]},
    };
    const struct sentinel_reply message = {
        .kind = SENTINEL_REPLY_ARRAY, .items = items, .count = ARRAY_COUNT(items)};
    for (uint32_t i = 0; i < sim->conn_count; i++)
        if (sim->conns[i].link != 0 && sim->conns[i].target == target &&
            sim->conns[i].is_subscribed)
            net_reply(sim, i, 0, &message);
}

static void unblock(struct sim *sim, uint32_t target) {
    for (uint32_t i = 0; i < sim->conn_count; i++)
        if (sim->conns[i].link != 0 && sim->conns[i].target == target && sim->conns[i].is_blocked) {
            sim->conns[i].is_blocked = false;
            sim_add_event(sim, (struct event){.at_ms = sim->now_ms, .type = EVENT_PUMP, .conn = i});
        }
}

static void pause_clients(struct sim *sim, uint32_t target, struct data_node *node,
                          const struct parcel *request) {
    if (is_word(request, 1, "PAUSE")) node->paused_until_ms = sim->now_ms + number_at(request, 2);
    if (is_word(request, 1, "UNPAUSE")) node->paused_until_ms = 0;
    if (is_word(request, 1, "UNPAUSE")) unblock(sim, target);
}

void become_primary(struct sim *sim, uint32_t number) {
    struct data_node *node = &sim->nodes[number];
    if (sim->branch_count == BRANCHES_MAX) {
        sim_fail(sim, "more than %u histories", BRANCHES_MAX);
        return;
    }
    sim->branches[sim->branch_count] =
        (struct branch){.parent = node->data.branch, .owner = number, .offset = node->data.offset};
    node->data.branch = sim->branch_count++;
    node->follows = NOBODY;
    node->is_linked = node->is_synchronising = false;
    node->transfer_ms = 0;
}

static void change_role(struct sim *sim, uint32_t number, const struct parcel *request) {
    struct data_node *node = &sim->nodes[number];
    if (node->is_unrelated) sim_fail(sim, "the unrelated server %u got SLAVEOF", number);
    if (is_word(request, 1, "NO")) {
        if (node->follows == NOBODY) return;
        check_promotion(sim, number);
        become_primary(sim, number);
        sim->counts.failovers++;
        return;
    }
    char host[64];
    unsigned primary = 0;
    bytes_to_text(request->words[1], host, sizeof(host));
    int count = sscanf(host, NODE_HOST, &primary);
    ASSERT(count == 1 && primary >= 1);
    if (primary - 1 == node->follows) return;
    if (primary - 1 == number) sim_fail(sim, "node %u was told to follow itself", number);
    node->follows = primary - 1;
    node->is_restored = false;
    node->is_linked = node->is_synchronising = false;
    node->transfer_ms = 0;
    node->unlinked_ms = 0;
    node->heard_ms = sim->now_ms;
}

static const char *begin_hand_over(struct sim *sim, uint32_t number, const struct parcel *request) {
    struct data_node *node = &sim->nodes[number];
    char host[64];
    unsigned to = 0;
    bytes_to_text(request->words[2], host, sizeof(host));
    if (node->follows != NOBODY) return "-ERR FAILOVER is not valid when server is a replica.";
    if (sscanf(host, NODE_HOST, &to) != 1 || sim->nodes[to - 1].follows != number)
        return "-ERR FAILOVER target HOST and PORT is not a replica.";
    node->hands_over_to = to - 1;
    node->hand_over_until_ms = sim->now_ms + number_at(request, 5);
    return "OK";
}

/* Returns the reply; "-..." is an error. */
static const char *run(struct sim *sim, uint32_t index, const struct parcel *request) {
    const struct conn *conn = &sim->conns[index];
    struct data_node *node = node_of(sim, conn);
    uint32_t number = conn->target - sim->options.sentinel_count;
    bool is_refused = is_word(request, 0, "PING") || is_word(request, 0, "SLAVEOF");
    if (is_refused && data_node_is_loading(node, sim->now_ms))
        return "-LOADING Redis is loading the dataset in memory";
    if (is_word(request, 0, "PING")) return "PONG";
    if (is_word(request, 0, "PUBLISH")) publish(sim, conn->target, request);
    if (is_word(request, 0, "CLIENT")) pause_clients(sim, conn->target, node, request);
    if (is_word(request, 0, "SUBSCRIBE")) sim->conns[index].is_subscribed = true;
    if (is_word(request, 0, "SLAVEOF")) change_role(sim, number, request);
    if (is_word(request, 0, "CONFIG")) node->saved_follows = node->follows;
    if (!is_word(request, 0, "FAILOVER")) return "OK";
    if (!is_word(request, 1, "ABORT")) return begin_hand_over(sim, number, request);
    if (node->hands_over_to == NOBODY) return "-ERR No failover in progress.";
    node->hands_over_to = NOBODY;
    return "OK";
}

static void reply_info(struct sim *sim, uint32_t index, const struct parcel *request) {
    struct buffer text = {0};
    uint32_t number = sim->conns[index].target - sim->options.sentinel_count;
    data_node_write_info(sim, number, &text);
    net_reply(sim, index, request->tag,
              &(struct sentinel_reply){.kind = SENTINEL_REPLY_TEXT, .text = buffer_view(&text)});
    buffer_deinit(&text);
}

/* Runs what stands behind MULTI, and answers with all replies. */
static void run_transaction(struct sim *sim, uint32_t index, uint64_t tag) {
    struct conn *conn = &sim->conns[index];
    struct sentinel_reply items[8];
    size_t count = 0;
    struct parcel *reversed = NULL;
    while (conn->transaction != NULL) {
        struct parcel *next = conn->transaction->next;
        conn->transaction->next = reversed;
        reversed = conn->transaction;
        conn->transaction = next;
    }
    conn->has_transaction = false;
    while (reversed != NULL) {
        struct parcel *request = reversed;
        reversed = request->next;
        const char *reply = run(sim, index, request);
        bool is_error = reply[0] == '-';
        ASSERT(count < ARRAY_COUNT(items));
        items[count++] =
            (struct sentinel_reply){.kind = is_error ? SENTINEL_REPLY_ERROR : SENTINEL_REPLY_TEXT,
                                    .text = bytes_of_text(reply + is_error)};
        parcel_destroy(request);
    }
    net_reply(
        sim, index, tag,
        &(struct sentinel_reply){.kind = SENTINEL_REPLY_ARRAY, .items = items, .count = count});
}

/* PUBLISH may write to replicas, so it waits for the end of the pause, and all behind it. */
static bool blocks(const struct sim *sim, const struct data_node *node,
                   const struct parcel *request) {
    return is_word(request, 0, "PUBLISH") && node->paused_until_ms > sim->now_ms;
}

static struct parcel *serve_node(struct sim *sim, uint32_t index, struct parcel *request) {
    struct conn *conn = &sim->conns[index];
    if (blocks(sim, node_of(sim, conn), request)) {
        conn->is_blocked = true;
        request->next = conn->requests.first;
        conn->requests.first = request;
        if (conn->requests.last == NULL) conn->requests.last = request;
        return NULL;
    }
    if (is_word(request, 0, "INFO")) {
        reply_info(sim, index, request);
    } else if (is_word(request, 0, "MULTI")) {
        conn->has_transaction = true;
        net_reply_text(sim, index, request->tag, "OK");
    } else if (is_word(request, 0, "EXEC")) {
        run_transaction(sim, index, request->tag);
    } else if (conn->has_transaction) {
        net_reply_text(sim, index, request->tag, "QUEUED");
        request->next = conn->transaction;
        conn->transaction = request;
        return NULL;
    } else {
        net_reply_text(sim, index, request->tag, run(sim, index, request));
    }
    return request;
}

void serve(struct sim *sim, uint32_t index, struct parcel *request) {
    if (sim->conns[index].target < sim->options.sentinel_count)
        serve_sentinel(sim, index, request);
    else
        request = serve_node(sim, index, request);
    parcel_destroy(request);
}

/* ---- Replication ---- */

/* The primary's history goes on from where the replica's data end. */
static bool continues(const struct sim *sim, struct history primary, struct history replica) {
    while (primary.branch != 0 && primary.branch != replica.branch) {
        const struct branch *branch = &sim->branches[primary.branch];
        primary = (struct history){.branch = branch->parent, .offset = branch->offset};
    }
    return primary.branch != 0 && replica.offset <= primary.offset;
}

static bool is_serving(const struct sim *sim, uint32_t number) {
    const struct data_node *node = &sim->nodes[number];
    return sim_is_running(sim, sim_machine_of_node(sim, number)) &&
           sim->now_ms >= node->loaded_ms && (node->follows == NOBODY || node->is_linked);
}

/* What a primary has written and nobody else has goes when it takes another's data. */
static void count_lost(struct sim *sim, uint32_t number, struct history next) {
    struct history own = sim->nodes[number].data;
    if (own.branch == 0 || sim->branches[own.branch].owner != number) return;
    while (next.branch != 0 && next.branch != own.branch) {
        const struct branch *branch = &sim->branches[next.branch];
        next = (struct history){.branch = branch->parent, .offset = branch->offset};
    }
    uint64_t kept = next.branch != 0 ? next.offset : sim->branches[own.branch].offset;
    if (kept < own.offset) sim->counts.lost_writes += own.offset - kept;
}

static void link_up(struct sim *sim, uint32_t number, struct history data) {
    struct data_node *node = &sim->nodes[number];
    count_lost(sim, number, data);
    node->data = data;
    node->is_linked = node->has_replicated = true;
    node->is_synchronising = false;
    node->heard_ms = sim->now_ms;
}

static void lose_link(const struct sim *sim, struct data_node *node) {
    if (node->is_linked) node->unlinked_ms = sim->now_ms;
    node->is_linked = node->is_synchronising = false;
    node->transfer_ms = 0;
}

/* A primary waits before it sends all its data, so that several replicas can have the same
 * (repl-diskless-sync-delay). That is the time in which sentinels can save the replicas of one that
 * has come back with nothing. */
static void synchronise(struct sim *sim, struct data_node *node) {
    if (node->transfer_ms == 0) node->transfer_ms = sim->now_ms + TRANSFER_DELAY_MS;
    if (node->transfer_ms > sim->now_ms) return;
    node->transfer_ms = 0;
    node->is_synchronising = true;
    node->replacing_ms = sim->now_ms + 50 + rng_below(&sim->rng, 1000);
    node->synchronised_ms = node->replacing_ms + 50 + rng_below(&sim->rng, 1000);
}

static void replicate(struct sim *sim, uint32_t number) {
    struct data_node *node = &sim->nodes[number];
    uint32_t primary = node->follows;
    bool is_reached = is_serving(sim, primary) && sim_reaches(sim, sim_machine_of_node(sim, number),
                                                              sim_machine_of_node(sim, primary));
    if (!is_reached) {
        bool has_noticed = !sim->nodes[primary].is_up || sim->now_ms - node->heard_ms > SILENCE_MS;
        if (has_noticed) lose_link(sim, node);
        return;
    }
    struct history data = sim->nodes[primary].data;
    if (node->is_linked && continues(sim, data, node->data)) {
        link_up(sim, number, data);
    } else if (node->is_synchronising) {
        if (sim->now_ms >= node->synchronised_ms) link_up(sim, number, data);
    } else if (node->transfer_ms != 0) {
        synchronise(sim, node);
    } else if (sim_happens(sim, 100)) { /* It tries to connect now and then. */
        lose_link(sim, node);
        if (node->data.branch != 0 && continues(sim, data, node->data)) {
            link_up(sim, number, data);
        } else {
            synchronise(sim, node);
        }
    }
}

/* FAILOVER: when the replica has everything, both change places. */
static void hand_over(struct sim *sim, uint32_t number) {
    struct data_node *node = &sim->nodes[number];
    struct data_node *next = &sim->nodes[node->hands_over_to];
    if (sim->now_ms > node->hand_over_until_ms) {
        node->hands_over_to = NOBODY;
        return;
    }
    if (!next->is_linked || next->data.offset != node->data.offset) return;
    check_promotion(sim, node->hands_over_to);
    become_primary(sim, node->hands_over_to);
    sim->counts.failovers++;
    node->follows = node->hands_over_to;
    node->hands_over_to = NOBODY;
    link_up(sim, number, next->data);
}

bool sim_takes_writes(const struct sim *sim, uint32_t number) {
    const struct data_node *node = &sim->nodes[number];
    return node->is_up && node->follows == NOBODY && node->paused_until_ms <= sim->now_ms &&
           node->hands_over_to == NOBODY && sim->now_ms >= node->loaded_ms;
}

uint64_t sim_offset(const struct sim *sim, uint32_t number) {
    return sim->nodes[number].data.offset;
}

static void take_writes(struct sim *sim, uint32_t number) {
    struct data_node *node = &sim->nodes[number];
    if (!sim_takes_writes(sim, number)) return;
    if (node->data.branch == 0) {
        sim->branches[sim->branch_count] = (struct branch){.owner = number};
        node->data = (struct history){.branch = sim->branch_count++};
    }
    uint64_t count = rng_below(&sim->rng, 10);
    node->data.offset += count;
    sim->counts.writes += count;
    if (sim_happens(sim, 20) && !sim->options.saves_on_request) node->saved_data = node->data;
}

void sim_save_node(struct sim *sim, uint32_t number) {
    sim->nodes[number].saved_data = sim->nodes[number].data;
}

void nodes_tick(struct sim *sim) {
    for (uint32_t i = 0; i < sim->options.node_count; i++) {
        struct data_node *node = &sim->nodes[i];
        if (!sim_is_running(sim, sim_machine_of_node(sim, i))) continue;
        if (node->paused_until_ms <= sim->now_ms) unblock(sim, sim_machine_of_node(sim, i));
        if (node->follows != NOBODY)
            replicate(sim, i);
        else if (node->hands_over_to != NOBODY)
            hand_over(sim, i);
        else
            take_writes(sim, i);
    }
}
