/* Asks each node of the source for its time, offset and slots, with commands that every server has. */
#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/plan/info_text.h"
#include "tools/cluster/standby/link.h"

enum { REPLICA_MS = 400, FOREIGN_MS = 3000, UNLISTED_MS = 10000 };
enum { SERVER, REPLICATION, NODES, CLUSTER, REPLY_COUNT };

struct watcher {
    struct watcher *next;
    struct link *link;
    pthread_t thread;
    struct address address;
    bool is_entry;      /* At the address of the command line, which may stand for any node. */
    uint64_t listed_ms; /* When a view last had the address. */
    bool has_ended;
};

static void *watch(void *arg);

static void add_watcher(struct link *link, const struct address *address, bool is_entry) {
    struct watcher **place = &link->watchers;
    for (struct watcher *watcher; (watcher = *place) != NULL;) {
        if (watcher->has_ended) {
            *place = watcher->next;
            pthread_join(watcher->thread, NULL);
            mem_free(watcher);
        } else if (!watcher->is_entry && watcher->address.port == address->port &&
                   strcmp(watcher->address.host, address->host) == 0) {
            watcher->listed_ms = link->follower.now_ms;
            return;
        } else {
            place = &watcher->next;
        }
    }
    struct watcher *watcher = mem_alloc(sizeof(*watcher));
    *watcher = (struct watcher){.link = link,
                                .address = *address,
                                .is_entry = is_entry,
                                .listed_ms = link->follower.now_ms};
    if (link_start_thread(link, &watcher->thread, watch, watcher))
        *place = watcher;
    else
        mem_free(watcher);
}

/* A node keeps its id when it leaves for another cluster, so its own id counts only where it is alone. */
static bool is_same_cluster(const struct node_list *known, const struct node_list *view) {
    for (size_t i = 0; i < view->count; i++)
        if ((!view->items[i]->is_myself || known->count == 1 || view->count == 1) &&
            node_list_find(known, view->items[i]->id) != NULL)
            return true;
    return false;
}

static bool has_text(struct bytes info, const char *name, const char *text) {
    struct bytes value;
    return info_find(info, name, &value) && bytes_equal_text(value, text);
}

static uint64_t read_id(struct bytes info, const char *name, char out[REPLICATION_ID_CAP]) {
    struct bytes id;
    return site_digest(bytes_to_text(info_find(info, name, &id) ? id : BYTES_LITERAL(""), out,
                                     REPLICATION_ID_CAP));
}

static struct heartbeat read_heartbeat(struct reply **replies, const struct cluster_node *me,
                                       char history[REPLICATION_ID_CAP]) {
    struct bytes server = replies[SERVER]->text;
    struct bytes info = replies[REPLICATION]->text;
    bool has_parent = !has_text(info, "second_repl_offset", "-1");
    struct heartbeat beat = {
        .node = site_digest(me->id),
        .time_ms = info_number(server, "server_time_usec") / 1000,
        .offset = info_number(info, "master_repl_offset"),
        .parent = has_parent ? read_id(info, "master_replid2", history) : 0,
        .fork = has_parent ? sub_or_zero(info_number(info, "second_repl_offset"), 1) : 0,
        .backlog_begin = info_number(info, "repl_backlog_active") != 0
                             ? sub_or_zero(info_number(info, "repl_backlog_first_byte_offset"), 1)
                             : NO_OFFSET,
        .keys = info_key_count(server),
        .config_epoch = me->config_epoch,
        .is_ok = has_text(replies[CLUSTER]->text, "cluster_state", "ok"),
    };
    beat.history = read_id(info, "master_replid", history);
    struct bytes version;
    if (!info_find(server, "dunlin_version", &version) &&
        !info_find(server, "valkey_version", &version) &&
        info_find(server, "redis_version", &version))
        bytes_to_text(version, beat.redis_version, sizeof(beat.redis_version));
    // The uptime is in whole seconds.
    if (!has_parent && info_number(server, "aof_enabled") == 0 &&
        info_number(server, "rdb_last_load_keys_loaded") == 0)
        beat.started_empty_ms =
            sub_or_zero(beat.time_ms + 1000, info_number(server, "uptime_in_seconds") * 1000);
    if (!me->is_replica && has_text(info, "role", "master")) beat.owned = beat.stable = me->slots;
    for (size_t i = 0; i < me->migrating.count; i++)
        slot_set_remove(&beat.stable, me->migrating.items[i].slot);
    return beat;
}

/* The lock is held. True: the node has a stream. */
static bool hear(struct watcher *watcher, struct reply **replies, struct node_list *view) {
    struct link *link = watcher->link;
    char history[REPLICATION_ID_CAP];
    const struct heartbeat beat = read_heartbeat(replies, node_list_find_myself(view), history);
    if (!is_same_cluster(&link->members, view)) {
        if (watcher->is_entry && beat.is_ok && link->follower.now_ms > link->heard_ms + FOREIGN_MS)
            link_say(link, LINK_FAILURE,
                     "%s:%d belongs to another cluster now. The standby keeps its data.",
                     watcher->address.host, watcher->address.port);
        return false;
    }
    // A node that is joining knows only some members.
    if (beat.is_ok || view->count >= link->members.count) {
        for (size_t i = 0; i < view->count; i++) {
            struct address address = site_address_of(view->items[i], &watcher->address);
            if (!view->items[i]->has_no_address && !view->items[i]->is_in_handshake)
                add_watcher(link, &address, false);
        }
        node_list_deinit(&link->members);
        link->members = *view;
        *view = (struct node_list){0};
        link->heard_ms = link->follower.now_ms;
    }
    unsigned index = watcher->is_entry ? NO_INDEX : follower_hear(&link->follower, &beat);
    if (index == NO_INDEX) return false;
    if (link->readers[index] == NULL) link->readers[index] = reader_create(link, index);
    if (link->readers[index] == NULL) return false;
    link->readers[index]->address = watcher->address;
    memcpy(link->readers[index]->history, history, sizeof(history));
    return true;
}

/* Returns as hear. */
static bool ask(struct watcher *watcher, struct client *client, struct buffer *error) {
    struct reply *replies[REPLY_COUNT] = {0};
    struct node_list view = {0};
    bool has_stream = false;
    enum status status =
        client_send_raw(client, BYTES_LITERAL("INFO server persistence keyspace\r\nINFO "
                                              "replication\r\nCLUSTER NODES\r\nCLUSTER INFO\r\n"));
    for (size_t i = 0; i < REPLY_COUNT && status == STATUS_OK; i++) {
        status = client_read(client, &replies[i]);
        if (status == STATUS_OK && replies[i]->kind == REPLY_ERROR && error->len == 0)
            buffer_append_bytes(error, replies[i]->text);
    }
    if (status != STATUS_OK) buffer_append_text(error, client_error(client));
    if (status == STATUS_OK && error->len == 0 &&
        info_number(replies[SERVER]->text, "loading") == 0 &&
        node_list_parse(replies[NODES]->text, &view) == STATUS_OK &&
        node_list_find_myself(&view) != NULL) {
        link_lock(watcher->link);
        has_stream = !watcher->link->is_ending && hear(watcher, replies, &view);
        link_unlock(watcher->link);
    }
    node_list_deinit(&view);
    for (size_t i = 0; i < REPLY_COUNT; i++)
        reply_destroy(replies[i]);
    return has_stream;
}

static void *watch(void *arg) {
    struct watcher *watcher = arg;
    struct link *link = watcher->link;
    struct client *client = NULL;
    struct buffer error = {0};
    for (bool has_ended = false; !has_ended;) {
        if (client == NULL) client = site_dial(link->source, &watcher->address, &error);
        bool has_stream = client != NULL && ask(watcher, client, &error);
        if (error.len > 0) {
            link_say(link, LINK_WARNING, "No heartbeat from %s:%d: %.*s", watcher->address.host,
                     watcher->address.port, BYTES_PRINTED(buffer_view(&error)));
            client_destroy(client);
            client = NULL;
        }
        link_sleep(link, has_stream ? HEARTBEAT_MS : REPLICA_MS);
        link_lock(link);
        has_ended = watcher->has_ended =
            link->is_ending ||
            (!watcher->is_entry && link->heard_ms > watcher->listed_ms + UNLISTED_MS);
        link_unlock(link);
    }
    client_destroy(client);
    buffer_deinit(&error);
    return NULL;
}

void heartbeats_start(struct link *link) {
    const struct node_list *view = &link->source->view;
    link_lock(link);
    add_watcher(link, &link->source->address, true);
    for (size_t i = 0; i < view->count; i++) {
        struct address address = site_address_of(view->items[i], &link->source->address);
        node_list_take(&link->members, cluster_node_copy(view->items[i]));
        add_watcher(link, &address, false);
    }
    link->heard_ms = link->follower.now_ms;
    link_unlock(link);
}

void heartbeats_stop(struct link *link) {
    link_lock(link); // From here on no thread changes the list.
    link_unlock(link);
    while (link->watchers != NULL) {
        struct watcher *watcher = link->watchers;
        link->watchers = watcher->next;
        pthread_join(watcher->thread, NULL);
        mem_free(watcher);
    }
    node_list_deinit(&link->members);
}
