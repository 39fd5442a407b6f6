#include "tools/cluster/plan/plain_clients.h"

#include <stdio.h>
#include <stdlib.h>

#include "server/base/minmax.h"
#include "server/base/number.h"
#include "server/base/utf8.h"
#include "tools/cluster/plan/info_text.h"

enum { RECENT_S = 10, NAMED_MAX = 10 };

struct plain_client {
    struct bytes user; /* Both lie in a node's tls_info. */
    struct bytes address;
    uint64_t closed_count;
    uint64_t idle_s;
};

/* In a line such as "user=app,address=10.0.0.7". The server escapes commas in values. */
static struct bytes find_member(struct bytes line, const char *start) {
    while (line.len > 0) {
        const uint8_t *comma = memchr(line.data, ',', line.len);
        size_t len = comma == NULL ? line.len : (size_t)(comma - line.data);
        struct bytes member = bytes_of(line.data, len);
        if (bytes_start_with(member, start)) return bytes_from(member, strlen(start));
        line = bytes_from(line, len + (comma != NULL));
    }
    return line;
}

static uint64_t find_number(struct bytes line, const char *start) {
    uint64_t number;
    return number_parse_u64(find_member(line, start), &number) ? number : 0;
}

static void add_line(struct buffer *list, struct bytes line) {
    const struct plain_client client = {.user = find_member(line, "user="),
                                        .address = find_member(line, "address="),
                                        .closed_count = find_number(line, "closed_connections="),
                                        .idle_s = find_number(line, "idle_seconds=")};
    struct plain_client *items = (struct plain_client *)list->data;
    for (size_t i = 0; i < list->len / sizeof(client); i++) {
        if (!bytes_equal(items[i].address, client.address) ||
            !bytes_equal(items[i].user, client.user))
            continue;
        items[i].closed_count += client.closed_count;
        items[i].idle_s = min_u64(items[i].idle_s, client.idle_s);
        return;
    }
    buffer_append(list, &client, sizeof(client));
}

static int compare_clients(const void *a, const void *b) {
    const struct plain_client *left = a;
    const struct plain_client *right = b;
    if (left->idle_s != right->idle_s) return left->idle_s < right->idle_s ? -1 : 1;
    int order = bytes_compare(left->address, right->address);
    return order != 0 ? order : bytes_compare(left->user, right->user);
}

/* Fills `list` with struct plain_client, the most recent first, and returns their number. */
static size_t collect(const struct cluster_node *const *nodes, size_t count, struct buffer *list) {
    for (size_t i = 0; i < count; i++) {
        for (unsigned index = 0; nodes[i]->tls_info != NULL; index++) {
            char name[32];
            struct bytes line;
            snprintf(name, sizeof(name), "tls_plain_client%u", index);
            if (!info_find(bytes_of_text(nodes[i]->tls_info), name, &line)) break;
            add_line(list, line);
        }
    }
    size_t total = list->len / sizeof(struct plain_client);
    if (total > 0) qsort(list->data, total, sizeof(struct plain_client), compare_clients);
    return total;
}

void plain_clients_append_counts(const struct cluster_node *const *nodes, size_t count,
                                 struct buffer *out) {
    uint64_t open_count = 0;
    for (size_t i = 0; i < count; i++)
        open_count += nodes[i]->facts.plain_connections;
    buffer_append_format(out, "%llu are open", (unsigned long long)open_count);
    struct buffer list = {0};
    size_t total = collect(nodes, count, &list);
    size_t recent = 0;
    while (recent < total && ((struct plain_client *)list.data)[recent].idle_s < RECENT_S)
        recent++;
    if (recent > 0)
        buffer_append_format(out, ", and %zu %s used them in the last %d seconds", recent,
                             recent == 1 ? "client has" : "clients have", RECENT_S);
    buffer_deinit(&list);
}

void plain_clients_append_names(const struct cluster_node *const *nodes, size_t count,
                                struct buffer *out) {
    struct buffer list = {0};
    size_t total = collect(nodes, count, &list);
    for (size_t i = 0; i < total && i < NAMED_MAX; i++) {
        const struct plain_client *client = (struct plain_client *)list.data + i;
        buffer_append_text(out, i == 0 ? ". Clients without TLS since the transition began: user "
                                       : "; user ");
        utf8_append_printable(out, client->user);
        buffer_append_text(out, " at ");
        utf8_append_printable(out, client->address);
        buffer_append_format(out, ", last seen %llu s ago, %llu closed connection%s",
                             (unsigned long long)client->idle_s,
                             (unsigned long long)client->closed_count,
                             client->closed_count == 1 ? "" : "s");
    }
    if (total > NAMED_MAX)
        buffer_append_format(out, "; and %zu more, which INFO tls lists", total - NAMED_MAX);
    buffer_deinit(&list);
}
