#include "tools/scan/scan.h"

#include <poll.h>
#include <stdio.h>

#include "server/base/clock.h"
#include "server/base/glob.h"
#include "server/base/mem.h"
#include "tools/scan/scan_internal.h"

#define DATABASES_MAX 100000u
#define STOP_WAIT_MS 3000u /* For answers that are on their way when the scan is to end. */

struct scan *scan_create(const struct scan_settings *settings) {
    struct scan *scan = mem_alloc_zero(sizeof(*scan));
    scan->settings = *settings;
    return scan;
}

void scan_destroy(struct scan *scan) {
    if (scan == NULL) return;
    for (size_t i = 0; i < scan->node_count; i++)
        scan_node_destroy(scan->nodes[i]);
    mem_free(scan->nodes);
    mem_free(scan->polls);
    buffer_deinit(&scan->command);
    mem_free(scan);
}

uint64_t scan_key_count(const struct scan *scan) {
    return scan->key_count;
}

const char *scan_error(const struct scan *scan) {
    return scan->error;
}

struct bytes scan_refusal(const struct scan *scan) {
    return bytes_of_text(scan->refusal_offset == 0 ? "" : scan->error + scan->refusal_offset);
}

bool scan_is_excepted(const struct word_list *except, struct bytes name) {
    for (size_t i = 0; except != NULL && i < except->count; i++) {
        // As in SCAN, `*` also matches the empty name.
        if (bytes_equal_text(except->items[i], "*") || glob_matches(except->items[i], name, false))
            return true;
    }
    return false;
}

uint64_t scan_moved_count(const struct scan *scan) {
    return scan->moved_count;
}

const char *scan_cursor(const struct scan *scan) {
    bool is_one = scan->node_count == 1 && scan->nodes[0]->db_count <= 1;
    return is_one ? scan->nodes[0]->cursor : NULL;
}

/* ---- adding a node ---- */

void scan_set_error(struct scan *scan, const struct scan_node *node, const char *what,
                    const char *why) {
    scan->refusal_offset = 0;
    bool has_others = scan->node_count > 1;
    snprintf(scan->error, sizeof(scan->error), "%s: %s%s%s%s", what, why, has_others ? " (" : "",
             has_others ? node->name : "", has_others ? ")" : "");
}

/* For what older servers, or servers that are no cluster, may refuse. */
static void tell(struct client *client, const char *command) {
    struct reply *reply = NULL;
    if (client_call_text(client, command, &reply) == STATUS_OK) reply_destroy(reply);
}

static void add_database(struct scan_node *node, uint32_t db) {
    node->dbs = mem_realloc(node->dbs, (node->db_count + 1) * sizeof(*node->dbs));
    node->dbs[node->db_count++] = db;
}

/* Reads the lines "db3:keys=17,expires=..." of INFO. */
static void read_databases(struct scan *scan, struct scan_node *node, struct bytes text) {
    while (text.len > 0) {
        const uint8_t *end = memchr(text.data, '\n', text.len);
        size_t len = end == NULL ? text.len : (size_t)(end - text.data) + 1;
        char line[128];
        unsigned db;
        unsigned long long key_count;
        bytes_to_text(bytes_of(text.data, len), line, sizeof(line));
        if (sscanf(line, "db%u:keys=%llu", &db, &key_count) == 2 &&
            node->db_count < DATABASES_MAX) {
            add_database(node, db);
            scan->key_count += key_count;
        }
        text = bytes_from(text, len);
    }
}

static bool ask_databases(struct scan *scan, struct scan_node *node) {
    struct reply *reply = NULL;
    if (client_call_text(node->client, "INFO keyspace", &reply) != STATUS_OK) {
        scan_set_error(scan, node, "Error", client_error(node->client));
        return false;
    }
    bool is_answered = reply->kind != REPLY_ERROR;
    if (!is_answered) {
        scan_set_error(scan, node, "Couldn't determine the databases", (char *)reply->text.data);
    } else {
        read_databases(scan, node, reply->text);
    }
    reply_destroy(reply);
    return is_answered;
}

static bool ask_size(struct scan *scan, struct scan_node *node) {
    struct reply *reply = NULL;
    if (client_call_text(node->client, "DBSIZE", &reply) != STATUS_OK) {
        scan_set_error(scan, node, "Couldn't determine DBSIZE", client_error(node->client));
        return false;
    }
    bool is_answered = reply->kind == REPLY_INTEGER && reply->integer >= 0;
    if (is_answered) {
        scan->key_count += (uint64_t)reply->integer;
    } else {
        scan_set_error(scan, node, "Couldn't determine DBSIZE",
                       reply->kind == REPLY_ERROR ? (char *)reply->text.data : "no number");
    }
    reply_destroy(reply);
    return is_answered;
}

/* Asks for the number of keys, and which databases to scan. */
static bool ask_extent(struct scan *scan, struct scan_node *node, bool all_databases) {
    if (!all_databases) return scan->settings.questions == 0 || ask_size(scan, node);
    node->selects_next = true;
    return ask_databases(scan, node) && node->db_count > 0;
}

bool scan_take_node(struct scan *scan, struct client *client, const char *name,
                    bool all_databases) {
    struct scan_node *node = mem_alloc_zero(sizeof(*node));
    scan->error[0] = 0;
    node->client = client;
    node->name = bytes_copy_text(bytes_of_text(name));
    const char *cursor = scan->settings.cursor;
    snprintf(node->cursor, sizeof(node->cursor), "%s", cursor == NULL ? "0" : cursor);
    size_t count = scan->node_count + 1;
    scan->nodes = mem_realloc(scan->nodes, count * sizeof(struct scan_node *));
    scan->polls = mem_realloc(scan->polls, (count + 1) * sizeof(struct pollfd));
    scan->nodes[scan->node_count++] = node;
    tell(client, "READONLY"); /* A replica in a cluster answers only then. */
    tell(client, "CLIENT NO-TOUCH ON");
    if (!ask_extent(scan, node, all_databases)) node->step = STEP_END;
    return scan->error[0] == 0;
}

/* ---- the loop ---- */

static int pause_until(uint64_t then_ms, uint64_t now_ms) {
    return then_ms > now_ms ? (int)(then_ms - now_ms) : 0;
}

/* False: the nodes have been silent for too long. */
static bool wait_for_nodes(struct scan *scan) {
    uint64_t now = clock_monotonic_ms();
    int timeout = scan->is_stopping ? pause_until(scan->stop_at_ms, now) : -1;
    for (size_t i = 0; i < scan->node_count; i++) {
        const struct scan_node *node = scan->nodes[i];
        bool repeats = node->step == STEP_REPEAT;
        bool reads = node->step == STEP_PAGE || node->step == STEP_ANSWERS ||
                     (repeats && node->is_page_asked);
        scan->polls[i] =
            (struct pollfd){.fd = reads ? client_socket(node->client) : -1, .events = POLLIN};
        if (node->step != STEP_DUE && (!repeats || node->is_page_asked)) continue;
        int pause = pause_until(node->resume_at_ms, now);
        if (timeout < 0 || pause < timeout) timeout = pause;
    }
    int stop_fd = scan->is_stopping ? -1 : scan->settings.stop_fd;
    scan->polls[scan->node_count] = (struct pollfd){.fd = stop_fd, .events = POLLIN};
    bool is_limited = timeout < 0 && scan->settings.silence_ms > 0;
    if (is_limited) timeout = (int)scan->settings.silence_ms;
    /* A signal is a reason to look, too. */
    return poll(scan->polls, scan->node_count + 1, timeout) != 0 || !is_limited;
}

/* From now on only the answers about pages that are here are waited for. */
static void stop_if_asked(struct scan *scan) {
    struct pollfd poll_fd = {.fd = scan->settings.stop_fd, .events = POLLIN};
    if (scan->is_stopping || poll(&poll_fd, 1, 0) <= 0) return;
    scan->is_stopping = true;
    scan->stop_at_ms = clock_monotonic_ms() + STOP_WAIT_MS;
}

static bool is_over(const struct scan *scan) {
    for (size_t i = 0; i < scan->node_count; i++) {
        if (scan->nodes[i]->step != STEP_END) return false;
    }
    return true;
}

static enum scan_result lose_node(struct scan *scan, struct scan_node *node) {
    scan_set_error(scan, node, "Error", client_error(node->client));
    scan_node_release_page(node);
    node->step = STEP_END;
    return scan->node_count > 1 ? SCAN_NODE_LOST : SCAN_FAILED;
}

/* True when a node has nothing left to send in a scan that is about to end. */
static bool ends_now(const struct scan *scan, const struct scan_node *node) {
    bool waits_for_page = node->step == STEP_DUE || node->step == STEP_PAGE;
    bool waits_for_answers = node->step == STEP_ANSWERS || node->step == STEP_REPEAT;
    return waits_for_page || (waits_for_answers && clock_monotonic_ms() >= scan->stop_at_ms);
}

/* Lets a node do everything that is possible without waiting. False when there is nothing to
 * report. */
static bool run_node(struct scan *scan, struct scan_node *node, struct scan_batch *out_batch,
                     enum scan_result *out_result) {
    for (;;) {
        if (scan->is_stopping && ends_now(scan, node)) node->step = STEP_END;
        switch (scan_node_advance(scan, node)) {
        case SCAN_NODE_WAITS:
            return false;
        case SCAN_NODE_GOES_ON:
            break;
        case SCAN_NODE_HAS_BATCH:
            *out_batch = (struct scan_batch){node->keys, node->key_count, node->page_db};
            *out_result = SCAN_BATCH;
            return true;
        case SCAN_NODE_IS_LOST:
            *out_result = lose_node(scan, node);
            return true;
        case SCAN_NODE_REFUSED:
            *out_result = SCAN_FAILED;
            return true;
        }
    }
}

enum scan_result scan_next(struct scan *scan, struct scan_batch *out_batch) {
    for (;;) {
        stop_if_asked(scan);
        for (size_t i = 0; i < scan->node_count; i++) {
            struct scan_node *node = scan->nodes[scan->turn];
            enum scan_result result;
            scan->turn = (scan->turn + 1) % scan->node_count;
            if (run_node(scan, node, out_batch, &result)) return result;
        }
        if (is_over(scan)) return scan->is_stopping ? SCAN_STOPPED : SCAN_DONE;
        if (wait_for_nodes(scan)) continue;
        scan_set_error(scan, scan->nodes[scan->turn], "Error", "Connection timed out");
        return SCAN_FAILED;
    }
}
