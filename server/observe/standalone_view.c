#include "server/observe/standalone_view.h"

#include <ctype.h>
#include <string.h>

static const struct change {
    const char *start; /* Of the line. */
    const char *value; /* Replaces the rest of the line. NULL: the line is removed. */
    bool is_for_replica;
} changes[] = {
    {.start = "redis_mode:", .value = "standalone"},
    {.start = "server_mode:", .value = "standalone"},
    {.start = "cluster_enabled:", .value = "0"},
    {.start = "cluster_connections:", .value = "0"},
    {.start = "mem_cluster_links:", .value = "0"},
    {.start = "role:", .value = "master"},
    // A client that discovers replicas would read from nodes that have only one shard.
    {.start = "connected_slaves:", .value = "0"},
    {.start = "mem_clients_slaves:", .value = "0"},
    {.start = "min_slaves_good_slaves:"},
    {.start = "master_failover_state:", .value = "no-failover"},
    {.start = "master_host:"},
    {.start = "master_port:"},
    {.start = "master_link_"},
    {.start = "master_last_io_"},
    {.start = "master_sync_"},
    {.start = "slave_read_"},
    {.start = "slave_repl_offset:"},
    {.start = "slave_priority:"},
    {.start = "replica_announced:"},
    {.start = "replicas_repl_buffer_"},
    {.start = "loading:", .value = "0", .is_for_replica = true},
    {.start = "async_loading:", .value = "0", .is_for_replica = true},
    {.start = "loading_", .is_for_replica = true},
};

/* As in "slave0:". */
static bool is_numbered(struct bytes line, const char *name) {
    size_t len = strlen(name);
    return bytes_start_with(line, name) && line.len > len && isdigit(line.data[len]);
}

/* The length of the text before the port that ends the line. 0: it is not a line with a client port. */
static size_t find_port(struct bytes line) {
    if (!bytes_start_with(line, "tcp_port:") && !is_numbered(line, "listener")) return 0;
    size_t len = line.len;
    while (isdigit(line.data[len - 1]))
        len--;
    bool has_port = line.data[len - 1] == ':' || memcmp(line.data + len - 6, ",port=", 6) == 0;
    return has_port ? len : 0;
}

static void append_line(struct bytes line, uint16_t port, bool is_replica, struct buffer *out) {
    if (is_numbered(line, "slave")) return;
    for (size_t i = 0; i < ARRAY_COUNT(changes); i++) {
        const struct change *change = &changes[i];
        if (!bytes_start_with(line, change->start) || (change->is_for_replica && !is_replica))
            continue;
        if (change->value != NULL)
            buffer_append_format(out, "%s%s\r\n", change->start, change->value);
        return;
    }
    size_t len = port == 0 ? 0 : find_port(line);
    buffer_append(out, line.data, len > 0 ? len : line.len);
    if (len > 0) buffer_append_i64(out, port);
    buffer_append_text(out, "\r\n");
}

void standalone_view_apply(struct buffer *report, uint16_t port, bool is_replica) {
    if (report->len == 0) return;
    struct buffer changed = {.account = report->account};
    struct bytes rest = buffer_view(report);
    for (const uint8_t *end; (end = memmem(rest.data, rest.len, "\r\n", 2)) != NULL;) {
        size_t len = (size_t)(end - rest.data);
        append_line(bytes_of(rest.data, len), port, is_replica, &changed);
        rest = bytes_from(rest, len + 2);
    }
    buffer_append_bytes(&changed, rest);
    buffer_deinit(report);
    *report = changed;
}
