/* The kernel's buffers for a client's socket. A control group of version 2 counts them for its limit, and
 * by default each may grow to several megabytes. */
#include "server/base/minmax.h"
#include "server/keyspace/memory_options.h"
#include "server/net/clients/client_internal.h"
#include "server/net/io/socket.h"

enum {
    UNSENT_MAX = 64 << 10,    /* Bytes in flight don't count, so this costs no throughput. */
    RECEIVED_MAX = 128 << 10, /* This does on a long path, so it is only for */
    SMALL_LIMIT_MB = 2048,    /* containers up to this size. */
    RECEIVED_MIN = 32 << 10,
};

void socket_memory_limit(struct client *client) {
    int fd = client->transport.fd;
    if (client->room.has_small_buffers || fd < 0 || !pressure_is_limited()) return;
    client->room.has_small_buffers = true;
    socket_limit_unsent(fd, UNSENT_MAX);
    if (client->worker->network->types->memory.max.whole_bytes >> 20 > SMALL_LIMIT_MB) return;
    // A crowd that sends at once fills all its buffers before the server can refuse anything.
    uint64_t share = pressure_share(SHARE_MARGIN) / (pressure_get(GAUGE_CONNECTIONS) + 1);
    socket_limit_received(fd, (int)min_u64(max_u64(share, RECEIVED_MIN), RECEIVED_MAX));
}

static void set_bytes(struct client *client, uint32_t unsent, uint32_t unread) {
    bool is_counted = pressure_counts_tcp() || client->session.is_unix_socket;
    uint32_t bytes = is_counted ? unsent + unread : 0;
    int64_t change = (int64_t)bytes - client->room.socket_bytes;
    pressure_add(GAUGE_SOCKET_BYTES, change);
    client->worker->sums.must_look |= change > 0;
    client->room.unsent_bytes = unsent;
    client->room.socket_bytes = bytes;
    client->room.written_bytes = 0;
}

void socket_memory_measure(struct client *client) {
    int fd = client->transport.fd;
    if (fd < 0 || client->is_dying) return;
    set_bytes(client, socket_unsent_bytes(fd),
              client->transport.wants_input ? 0 : socket_unread_bytes(fd));
}

bool socket_memory_note_write(struct client *client, size_t len) {
    client->room.written_bytes += (uint32_t)len;
    if (LIKELY(client->room.written_bytes < ROOM_FREE_BYTES)) return false;
    socket_memory_measure(client);
    return client->room.unsent_bytes > 0;
}

void socket_memory_forget(struct client *client) {
    set_bytes(client, 0, 0);
}
