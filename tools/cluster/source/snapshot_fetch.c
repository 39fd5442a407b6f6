#include "tools/cluster/source/snapshot_fetch.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "server/base/number.h"
#include "tools/client/rdb_transfer.h"

enum { SILENCE_MAX_MS = 120000 }; /* Servers send an empty line each second while they prepare. */

void snapshot_fetch_init(struct snapshot_fetch *fetch) {
    *fetch = (struct snapshot_fetch){.lock = PTHREAD_MUTEX_INITIALIZER, .socket = -1};
}

void snapshot_fetch_cancel(struct snapshot_fetch *fetch) {
    pthread_mutex_lock(&fetch->lock);
    fetch->is_cancelled = true;
    if (fetch->socket >= 0) shutdown(fetch->socket, SHUT_RDWR);
    pthread_mutex_unlock(&fetch->lock);
}

/* The former connection is shut down, so that the server buffers no stream for it. */
static void set_socket(struct snapshot_fetch *fetch, int socket) {
    pthread_mutex_lock(&fetch->lock);
    if (fetch->socket >= 0) {
        shutdown(fetch->socket, SHUT_RDWR);
        close(fetch->socket);
    }
    fetch->socket = socket;
    pthread_mutex_unlock(&fetch->lock);
}

/* Sends an option that the server may decline. False: the connection has failed. */
static bool offer(struct rdb_transfer *transfer, const char *name, const char *value) {
    enum status status = rdb_transfer_ask(transfer, name, value);
    return status == STATUS_OK || status == STATUS_UNSUPPORTED;
}

static enum status ask_for_slots(struct rdb_transfer *transfer, const struct slot_set *slots) {
    struct buffer text = {0};
    slot_set_write(slots, &text);
    buffer_append_u8(&text, '\0');
    enum status status = rdb_transfer_ask(transfer, "follower", (const char *)text.data);
    buffer_deinit(&text);
    return status;
}

static bool shake_hands(struct rdb_transfer *transfer, const struct snapshot_request *request) {
    if (request->purpose == SNAPSHOT_FOR_ARCHIVE)
        return rdb_transfer_ask(transfer, "archiver", "") == STATUS_OK;
    if (request->purpose == SNAPSHOT_FOR_STANDBY) {
        enum status status = ask_for_slots(transfer, request->slots);
        if (status != STATUS_UNSUPPORTED) return status == STATUS_OK;
        // Valkey sends its newest types only to a reader that names a version.
        if (!offer(transfer, "version", "9.1.0")) return false;
    }
    // Other servers delay a streamed snapshot. They ignore the second word, and save a file at once.
    return offer(transfer, "capa", request->is_urgent ? "eof-without-delay" : "eof") &&
           offer(transfer, "rdb-only", "1");
}

static bool note_progress(void *arg, const struct rdb_transfer *transfer) {
    struct snapshot_fetch *fetch = arg;
    uint64_t new_bytes = rdb_transfer_received(transfer) - fetch->received_bytes;
    fetch->received_bytes += new_bytes;
    if (fetch->request.total_bytes != NULL) *fetch->request.total_bytes += new_bytes;
    return !fetch->is_cancelled;
}

static void read_position(struct snapshot_fetch *fetch, const char *answer) {
    char offset[NUMBER_TEXT_MAX];
    if (sscanf(answer, "+FULLRESYNC %40s %19s", fetch->replication_id, offset) != 2 ||
        !number_parse_u64(bytes_of_text(offset), &fetch->offset))
        fetch->replication_id[0] = '\0';
}

static bool receive(struct snapshot_fetch *fetch, struct rdb_transfer *transfer) {
    const struct bytes psync[] = {BYTES_LITERAL("PSYNC"), BYTES_LITERAL("?"), BYTES_LITERAL("-1")};
    const struct snapshot_request *request = &fetch->request;
    if (fetch->is_cancelled || !shake_hands(transfer, request)) return false;
    if (request->path == NULL)
        rdb_transfer_write_to(transfer, request->file);
    else if (rdb_transfer_save_to(transfer, request->path) != STATUS_OK)
        return false;
    rdb_transfer_tell_answer(transfer, request->note_begin, request->arg);
    if (request->may_begin != NULL && !request->may_begin(request->arg)) fetch->is_cancelled = true;
    return !fetch->is_cancelled &&
           rdb_transfer_start(transfer, ARRAY_COUNT(psync), psync) == STATUS_OK &&
           rdb_transfer_receive(transfer, note_progress, fetch) == STATUS_OK;
}

bool snapshot_fetch_run(struct snapshot_fetch *fetch, struct client *client,
                        const struct snapshot_request *request, struct buffer *error) {
    struct rdb_transfer *transfer = rdb_transfer_create(client);
    fetch->request = *request;
    client_set_io_timeout(client, SILENCE_MAX_MS);
    set_socket(fetch, fcntl(client_socket(client), F_DUPFD_CLOEXEC, 0));
    bool is_whole = receive(fetch, transfer);
    set_socket(fetch, -1);
    if (is_whole)
        read_position(fetch, rdb_transfer_answer(transfer));
    else
        buffer_append_text(error,
                           fetch->is_cancelled ? "Interrupted" : rdb_transfer_error(transfer));
    rdb_transfer_destroy(transfer);
    return is_whole;
}
