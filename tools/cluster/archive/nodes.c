/* Finds the nodes of the source, asks each for its heartbeat, and proves that it belongs to the archive. */
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/archive/archiver_internal.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/plan/info_text.h"

enum { VIEW_EVERY_MS = 200, FOREIGN_MS = 3000, UNLISTED_MS = 10000 };

static void *watch(void *arg);

/* -- members; the lock is held -- */

static struct source_node *add_node(struct archiver *archiver, const struct address *address,
                                    bool is_entry) {
    struct source_node *node = archiver->source.nodes;
    while (node != NULL &&
           (node->is_entry || node->has_ended || node->address.port != address->port ||
            strcmp(node->address.host, address->host) != 0))
        node = node->next;
    if (node != NULL || archiver->is_stopping) return node;
    node = mem_alloc(sizeof(*node));
    *node = (struct source_node){.next = archiver->source.nodes,
                                 .archiver = archiver,
                                 .address = *address,
                                 .is_entry = is_entry,
                                 .listed_ms = clock_monotonic_ms(),
                                 .next_snapshot_ms = archiver->next_snapshot_ms};
    snprintf(node->name, sizeof(node->name), "%s:%u", address->host, (uint16_t)address->port);
    if (archiver_start_thread(archiver, &node->thread, watch, node))
        return archiver->source.nodes = node;
    mem_free(node);
    return NULL;
}

/* The given address may be that of a node which is down, or has left the cluster. */
static void add_recorded_primaries(struct archiver *archiver) {
    struct address address;
    if (!archiver->summary.is_cluster || archiver->source.view_ms != 0) return;
    for (const struct recording *each = archiver->recordings.newest; each != NULL;
         each = each->older)
        if (address_parse(each->checkpoint.next.address, &address))
            add_node(archiver, &address, false);
}

static bool is_member(const struct source_facts *source, const char *id) {
    return source->members.len > 0 && id[0] != '\0' &&
           memmem(source->members.data, source->members.len, id, strlen(id)) != NULL;
}

/* Invariant 8. A node keeps its id when it leaves for another cluster, so its own id counts only where
 * it is or was alone. */
static bool is_same_cluster(const struct source_facts *source, const struct node_list *view) {
    bool is_alone = view->count == 1 || source->members.len == NODE_ID_LEN + 1;
    for (size_t i = 0; i < view->count; i++)
        if ((is_alone || !view->items[i]->is_myself) && is_member(source, view->items[i]->id))
            return true;
    return source->members.len == 0;
}

static void refuse_foreign(const struct source_node *node) {
    struct archiver *archiver = node->archiver;
    if (!node->is_entry || (archiver->source.is_identified &&
                            clock_monotonic_ms() < archiver->source.heard_ms + FOREIGN_MS))
        return;
    archiver_say(archiver, LINK_FAILURE,
                 "%s is the archive of another %s than the one at %s. A restored copy needs a "
                 "folder of its own.",
                 archiver->options.folder, archiver->summary.is_cluster ? "cluster" : "server",
                 node->name);
}

static bool has_slots(const struct node_list *view) {
    for (size_t i = 0; i < view->count; i++)
        if (!slot_set_is_empty(&view->items[i]->slots)) return true;
    return false;
}

static void take_view(const struct source_node *node, const struct node_list *view) {
    struct source_facts *source = &node->archiver->source;
    if (!has_slots(view)) return;
    if (!is_same_cluster(source, view)) return refuse_foreign(node);
    // A node that is joining knows only some members.
    if (node->state.is_ok) {
        buffer_clear(&source->members);
        source->view_ms = clock_monotonic_ms();
    }
    for (size_t i = 0; i < view->count; i++) {
        const struct cluster_node *listed = view->items[i];
        const struct address address = site_address_of(listed, &node->address);
        if (listed->is_in_handshake) continue;
        if (node->state.is_ok || !is_member(source, listed->id))
            buffer_append_format(&source->members, "%s ", listed->id);
        struct source_node *known =
            listed->has_no_address ? NULL : add_node(node->archiver, &address, false);
        if (known == NULL) continue;
        known->listed_ms = clock_monotonic_ms();
        known->config_epoch = listed->config_epoch;
    }
    source->is_identified = true;
}

/* One server is known by its address and folder, or else by its history. */
static void take_server(const struct source_node *node) {
    struct source_facts *source = &node->archiver->source;
    if (source->members.len > 0 && !is_member(source, node->state.id) &&
        (node->archiver->summary.is_cluster ||
         recordings_find(&node->archiver->recordings, node->state.offer.history) == NULL))
        return refuse_foreign(node);
    buffer_clear(&source->members);
    buffer_append_format(&source->members, "%s ", node->state.id);
    source->is_identified = true;
}

/* -- heartbeats -- */

static void read_text(struct bytes info, const char *name, char *out, size_t cap) {
    struct bytes value;
    bytes_to_text(info_find(info, name, &value) ? value : BYTES_LITERAL(""), out, cap);
}

static void read_state(struct source_node *node, struct bytes info) {
    struct node_state *state = &node->state;
    struct bytes folder;
    struct bytes renames;
    *state = (struct node_state){
        .offer = {.backlog_begin = sub_or_zero(info_number(info, "backlog_first_byte"), 1),
                  .offset = info_number(info, "offset"),
                  .has_slots = info_number(info, "has_slots") != 0},
        .time_ms = info_number(info, "time_ms"),
        .database_count = info_number(info, "databases"),
        .has_backlog = info_number(info, "backlog_first_byte") != 0,
        .is_cluster = !info_find(info, "folder", &folder),
        .is_primary = info_number(info, "is_primary") != 0,
        .is_dated = info_number(info, "is_dated") != 0,
        .is_ok = info_number(info, "is_ok") != 0,
    };
    read_text(info, "node", state->id, sizeof(state->id));
    read_text(info, "replid", state->replication_id, sizeof(state->replication_id));
    read_text(info, "unsharded", state->unsharded.text, sizeof(state->unsharded.text));
    buffer_clear(&node->renames);
    if (info_find(info, "renames", &renames)) buffer_append_bytes(&node->renames, renames);
    state->offer.history = site_digest(state->replication_id);
    if (!state->is_cluster)
        snprintf(state->id, sizeof(state->id), "%016llx",
                 (unsigned long long)crc64(site_digest_address(&node->address), folder));
}

/* Returns the reply if it is a text. Otherwise the node's `error` has the reason. */
static struct reply *expect_text(struct source_node *node, struct reply *reply) {
    if (reply != NULL && reply->kind == REPLY_BULK) return reply;
    buffer_append_bytes(&node->error,
                        reply != NULL ? reply->text : bytes_of_text(client_error(node->client)));
    reply_destroy(reply);
    client_destroy(node->client);
    node->client = NULL;
    return NULL;
}

/* The members take turns, so that a silent one delays nothing. */
static void ask_for_view(struct source_node *node) {
    struct archiver *archiver = node->archiver;
    struct source_facts *source = &archiver->source;
    struct node_list view = {0};
    pthread_mutex_lock(&archiver->lock);
    bool has_turn =
        is_member(source, node->state.id) && clock_monotonic_ms() >= source->next_view_ms;
    bool is_due = has_turn || (node->is_entry && !is_member(source, node->state.id));
    if (has_turn && node->state.is_ok) source->next_view_ms = clock_monotonic_ms() + VIEW_EVERY_MS;
    pthread_mutex_unlock(&archiver->lock);
    struct reply *reply =
        is_due ? expect_text(node, executor_ask(node->client, "CLUSTER NODES")) : NULL;
    if (reply != NULL && node_list_parse(reply->text, &view) == STATUS_OK) {
        pthread_mutex_lock(&archiver->lock);
        take_view(node, &view);
        pthread_mutex_unlock(&archiver->lock);
    }
    node_list_deinit(&view);
    reply_destroy(reply);
}

/* Only a node that has proved to be a member on this connection learns the restorable moment. */
static bool renew_state(struct source_node *node) {
    struct archiver *archiver = node->archiver;
    uint64_t told_ms = node->client != NULL && node->is_member ? archiver->copied_ms : 0;
    buffer_clear(&node->error);
    if (node->client == NULL)
        node->client = site_dial_impatiently(archiver->site, &node->address, &node->error);
    if (node->client == NULL) return false;
    struct reply *reply = expect_text(
        node, executor_ask(node->client, "STANDBY ARCHIVE %llu", (unsigned long long)told_ms));
    if (reply == NULL) return false;
    read_state(node, reply->text);
    reply_destroy(reply);
    if (node->state.is_cluster) ask_for_view(node);
    return node->client != NULL;
}

bool node_ask(struct source_node *node) {
    struct archiver *archiver = node->archiver;
    struct source_facts *source = &archiver->source;
    if (!renew_state(node)) return false;
    pthread_mutex_lock(&archiver->lock);
    if (!node->state.is_cluster) take_server(node);
    node->is_member = source->is_identified && is_member(source, node->state.id);
    if (node->is_member) {
        source->heard_ms = clock_monotonic_ms();
        source->time_ms = node->state.time_ms;
        source->unsharded = node->state.unsharded;
        archiver->summary.is_cluster = node->state.is_cluster;
        archiver->summary.database_count =
            max_u64(archiver->summary.database_count, node->state.database_count);
    }
    pthread_mutex_unlock(&archiver->lock);
    if (!node->is_member)
        buffer_append_text(&node->error, "it is no member of a cluster with the source's slots");
    return node->is_member;
}

/* -- a node's thread -- */

/* Returns NULL if the error needs no explanation. */
static const char *explain(const char *error) {
    if (strstr(error, "ERR unknown") != NULL) return "it is no data server of Dunlin 0.5 or later";
    if (strstr(error, "cluster support disabled") != NULL)
        return "this is a forwarding port. Give the node's own port.";
    return NULL;
}

/* A server that does not let the archiver in at its start will not do so later. */
static void complain(struct source_node *node) {
    struct archiver *archiver = node->archiver;
    char text[512];
    bytes_to_text(buffer_view(&node->error), text, sizeof(text));
    const char *explanation = explain(text);
    bool is_refusal = explanation != NULL || strstr(text, "AUTH") != NULL ||
                      strstr(text, "NOPERM") != NULL || strstr(text, "WRONGPASS") != NULL ||
                      strstr(text, "DENIED") != NULL;
    pthread_mutex_lock(&archiver->lock);
    uint64_t wait_ms = archiver->options.wait_ms;
    bool is_late = wait_ms != 0 && clock_monotonic_ms() > node->listed_ms + wait_ms;
    bool is_fatal = (is_refusal || is_late) && node->is_entry && !archiver->source.is_identified;
    archiver_say(archiver, is_fatal ? LINK_FAILURE : LINK_WARNING, "Can't record %s: %s",
                 node->name, explanation != NULL ? explanation : text);
    if (!archiver->has_failed) add_recorded_primaries(archiver);
    pthread_mutex_unlock(&archiver->lock);
}

static bool is_watched(struct source_node *node) {
    struct archiver *archiver = node->archiver;
    pthread_mutex_lock(&archiver->lock);
    node->has_ended = archiver->is_stopping ||
                      (!node->is_entry && archiver->source.view_ms > node->listed_ms + UNLISTED_MS);
    pthread_mutex_unlock(&archiver->lock);
    return !node->has_ended;
}

static void *watch(void *arg) {
    struct source_node *node = arg;
    const struct node_state *state = &node->state;
    for (; is_watched(node); usleep(HEARTBEAT_EVERY_MS * 1000)) {
        if (!node_ask(node))
            complain(node);
        else if (state->is_primary && !(state->is_cluster && node->is_entry))
            node_record(node);
        else if (!state->is_cluster)
            archiver_say(node->archiver, LINK_WARNING,
                         "%s is a replica. The archiver waits for a primary.", node->name);
    }
    client_destroy(node->client);
    buffer_deinit(&node->renames);
    buffer_deinit(&node->error);
    return NULL;
}

void nodes_start(struct archiver *archiver) {
    pthread_mutex_lock(&archiver->lock);
    archiver->source.view_ms = archiver->source.next_view_ms = 0;
    add_node(archiver, &archiver->options.source, true);
    pthread_mutex_unlock(&archiver->lock);
}

static struct source_node *detach_ended(struct archiver *archiver) {
    pthread_mutex_lock(&archiver->lock);
    struct source_node **place = &archiver->source.nodes;
    while (*place != NULL && !(*place)->has_ended && !archiver->is_stopping)
        place = &(*place)->next;
    struct source_node *node = *place;
    if (node != NULL) *place = node->next;
    pthread_mutex_unlock(&archiver->lock);
    return node;
}

void nodes_join(struct archiver *archiver) {
    for (struct source_node *node; (node = detach_ended(archiver)) != NULL; mem_free(node))
        pthread_join(node->thread, NULL);
}
