/* Reads one shard's replication stream into a file, as fast as it comes. */
#include <errno.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/standby/link.h"

enum {
    READ_BYTES = 256 << 10,
    BLOCK_BYTES = 256 << 10,
    SHORT_BYTES = 8 << 10,
    ALIVE_MS = 1000,
    STALL_MS = 10000,
    GATHER_US = 2000
};

struct connection {
    struct reader *reader;
    struct stream *stream;
    struct client *client;
    uint64_t generation;
    uint64_t progress_ms;
};

/* -- the file: blocks of the stream, in any order, so that the buffer can grow -- */

/* Gives the stream a block for each offset from its beginning up to `end`. */
static void arrange_blocks(struct reader *reader, const struct stream *stream, uint64_t end) {
    struct buffer *blocks = &reader->blocks;
    uint64_t first = stream->begin / BLOCK_BYTES;
    size_t passed_len =
        first < reader->first_block
            ? blocks->len
            : min_u64(blocks->len, (first - reader->first_block) * sizeof(uint64_t));
    if (passed_len > 0) {
        buffer_append(&reader->free_blocks, blocks->data, passed_len);
        blocks->len -= passed_len;
        memmove(blocks->data, blocks->data + passed_len, blocks->len);
    }
    reader->first_block = first;
    while ((first + blocks->len / sizeof(uint64_t)) * BLOCK_BYTES < end) {
        uint64_t place = blocks->len / sizeof(uint64_t) * BLOCK_BYTES; // The end of a full file.
        if (reader->free_blocks.len > 0) {
            reader->free_blocks.len -= sizeof(place);
            memcpy(&place, reader->free_blocks.data + reader->free_blocks.len, sizeof(place));
        }
        buffer_append(blocks, &place, sizeof(place));
    }
}

static bool use_file(const struct reader *reader, uint64_t offset, uint8_t *data, size_t len,
                     bool writes) {
    const uint64_t *places = (const void *)reader->blocks.data;
    for (size_t done = 0; done < len;) {
        uint64_t index = (offset + done) / BLOCK_BYTES - reader->first_block;
        ASSERT(index < reader->blocks.len / sizeof(*places));
        uint64_t at = places[index] + (offset + done) % BLOCK_BYTES;
        size_t most = min_u64(len - done, BLOCK_BYTES - at % BLOCK_BYTES);
        ssize_t count = writes ? pwrite(reader->file, data + done, most, (off_t)at)
                               : pread(reader->file, data + done, most, (off_t)at);
        if (count <= 0) {
            link_say(reader->link, LINK_FAILURE, "Can't use the buffer's file in TMPDIR: %s",
                     strerror(errno));
            return false;
        }
        done += (size_t)count;
    }
    return true;
}

struct bytes reader_read(void *arg, unsigned index, uint64_t offset, size_t len) {
    struct link *link = arg;
    uint8_t *data = buffer_reserve(&link->piece, len);
    return bytes_of(data,
                    len > 0 && use_file(link->readers[index], offset, data, len, false) ? len : 0);
}

static void keep(struct reader *reader, struct stream *stream, uint8_t *data, size_t len) {
    arrange_blocks(reader, stream, stream->end + len);
    if (use_file(reader, stream->end, data, len, true))
        follower_receive(&reader->link->follower, stream, len);
}

/* -- the connection -- */

/* Redis and Valkey take the follower for a replica that never catches up. Their shutdown would wait for
 * it with paused writes, so the reader stays away once it has the last write. */
static bool would_delay_shutdown(const struct stream *stream) {
    return stream->beat.awaits_replicas && stream->end >= stream->beat.offset;
}

/* False: the connection is to end. Heartbeats tell a stalled one from an idle one. */
static bool is_wanted(struct connection *connection) {
    struct link *link = connection->reader->link;
    const struct stream *stream = connection->stream;
    link_lock(link);
    if (stream->is_open && stream->end >= stream->beat.offset)
        connection->progress_ms = link->follower.now_ms;
    bool goes_on = stream->generation == connection->generation &&
                   !slot_set_is_empty(&stream->beat.owned) && !would_delay_shutdown(stream) &&
                   link->follower.now_ms < connection->progress_ms + STALL_MS;
    link_unlock(link);
    return goes_on && !link->is_ending;
}

/* Byte by byte, since the stream follows at once. Empty lines are signs of life. */
static bool read_answer(struct connection *connection, char *line, size_t cap) {
    for (size_t len = 0, count; len + 1 < cap && is_wanted(connection);) {
        uint8_t byte;
        if (client_wait(connection->client, HEARTBEAT_MS) == STATUS_TIMEOUT) continue;
        if (client_read_raw(connection->client, &byte, 1, &count) != STATUS_OK) return false;
        if (byte != '\n' && byte != '\r') line[len++] = (char)byte;
        line[len] = '\0';
        if (byte == '\n' && len > 0) return true;
    }
    return false;
}

/* After FULLRESYNC the source has a backlog, and the next attempt succeeds. */
static bool ask(struct connection *connection, const char *history, uint64_t offset) {
    char line[256];
    char expected[64];
    for (int i = 0; i < 2; i++) { // Other servers refuse the second.
        const struct bytes argv[] = {
            BYTES_LITERAL("REPLCONF"), BYTES_LITERAL("capa"),
            BYTES_LITERAL("psync2"),   BYTES_LITERAL("capa"),
            BYTES_LITERAL("eof"),      bytes_of_text(i == 0 ? "rdb-filter-only" : "follower"),
            BYTES_LITERAL("")};
        reply_destroy(executor_ask_with(connection->client, ARRAY_COUNT(argv), argv));
    }
    snprintf(line, sizeof(line), "PSYNC %s %llu\r\n", history, (unsigned long long)offset + 1);
    if (client_send_raw(connection->client, bytes_of_text(line)) != STATUS_OK ||
        !read_answer(connection, line, sizeof(line)))
        return false;
    if (line[0] == '-')
        link_say(connection->reader->link, LINK_WARNING, "The source refuses its stream: %s",
                 line + 1);
    snprintf(expected, sizeof(expected), "+CONTINUE %s", history);
    return strcmp(line, expected) == 0;
}

static void set_open(struct connection *connection, bool is_open) {
    link_lock(connection->reader->link);
    if (connection->stream->generation == connection->generation)
        connection->stream->is_open = is_open;
    link_unlock(connection->reader->link);
}

static void receive(struct connection *connection, uint8_t *data) {
    struct link *link = connection->reader->link;
    uint64_t told_ms = 0;
    for (size_t len; is_wanted(connection);) {
        // With the offset 0 no server counts the follower for a WAIT.
        if (clock_monotonic_ms() >= told_ms + ALIVE_MS) {
            told_ms = clock_monotonic_ms();
            if (client_send_raw(connection->client, BYTES_LITERAL("REPLCONF ACK 0\r\n")) !=
                STATUS_OK)
                return;
        }
        if (client_wait(connection->client, HEARTBEAT_MS) == STATUS_TIMEOUT) continue;
        if (client_read_raw(connection->client, data, READ_BYTES, &len) != STATUS_OK) return;
        link_lock(link);
        if (connection->stream->generation == connection->generation)
            keep(connection->reader, connection->stream, data, len);
        connection->progress_ms = link->follower.now_ms;
        link_unlock(link);
        // Nothing is applied before the next heartbeat, so fewer and longer reads cost no time.
        // With TLS a short read is one record, and more may be waiting.
        if (len < SHORT_BYTES && link->source->context.tls == NULL) usleep(GATHER_US);
    }
}

static void *run(void *arg) {
    struct reader *reader = arg;
    struct link *link = reader->link;
    struct buffer error = {0};
    uint8_t *data = mem_alloc(READ_BYTES);
    for (; !link->is_ending; link_sleep(link, HEARTBEAT_MS)) {
        link_lock(link);
        struct stream *stream = link->follower.streams[reader->index];
        struct connection connection = {reader, stream, NULL, stream->generation,
                                        link->follower.now_ms};
        const struct reader now = *reader;
        uint64_t offset = stream->end;
        bool is_due = stream_is_live(&link->follower, stream) && !would_delay_shutdown(stream);
        link_unlock(link);
        if (is_due) connection.client = site_dial(link->source, &now.address, &error);
        if (connection.client != NULL && ask(&connection, now.history, offset)) {
            set_open(&connection, true);
            receive(&connection, data);
            set_open(&connection, false);
        }
        client_destroy(connection.client);
    }
    mem_free(data);
    buffer_deinit(&error);
    return NULL;
}

struct reader *reader_create(struct link *link, unsigned index) {
    struct reader *reader = mem_alloc(sizeof(*reader));
    *reader = (struct reader){.link = link, .index = index, .file = link_open_scratch(link)};
    if (reader->file >= 0 && link_start_thread(link, &reader->thread, run, reader)) return reader;
    if (reader->file >= 0) close(reader->file);
    mem_free(reader);
    return NULL;
}

void reader_destroy(struct reader *reader) {
    if (reader == NULL) return;
    pthread_join(reader->thread, NULL);
    copy_destroy(reader->copy);
    close(reader->file);
    buffer_deinit(&reader->blocks);
    buffer_deinit(&reader->free_blocks);
    mem_free(reader);
}
