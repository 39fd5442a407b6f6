/* Reads one shard's replication stream into a file, as fast as it comes. */
#include <errno.h>
#include <unistd.h>

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/standby/link.h"

enum { BLOCK_BYTES = 256 << 10, STALL_MS = 10000 };

struct connection {
    struct reader *reader;
    struct stream *stream;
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
static bool is_wanted(void *arg) {
    struct connection *connection = arg;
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

static void set_open(struct connection *connection, bool is_open) {
    link_lock(connection->reader->link);
    if (connection->stream->generation == connection->generation)
        connection->stream->is_open = is_open;
    link_unlock(connection->reader->link);
}

static void take(void *arg, struct bytes bytes) {
    struct connection *connection = arg;
    struct link *link = connection->reader->link;
    link_lock(link);
    if (connection->stream->generation == connection->generation)
        keep(connection->reader, connection->stream, (uint8_t *)bytes.data, bytes.len);
    connection->progress_ms = link->follower.now_ms;
    link_unlock(link);
}

static void *run(void *arg) {
    struct reader *reader = arg;
    struct link *link = reader->link;
    struct buffer error = {0};
    for (; !link->is_ending; link_sleep(link, HEARTBEAT_MS)) {
        link_lock(link);
        if (reader->is_released) {
            link_unlock(link);
            break;
        }
        struct stream *stream = link->follower.streams[reader->index];
        struct connection connection = {reader, stream, stream->generation, link->follower.now_ms};
        const struct reader now = *reader;
        uint64_t offset = stream->end;
        bool is_due = stream_is_live(&link->follower, stream) && !would_delay_shutdown(stream);
        link_unlock(link);
        struct stream_reader input = {
            .client = is_due ? site_dial_compressed(link->source, &now.address, &error) : NULL,
            .is_encrypted = link->source->context.tls != NULL,
            .is_wanted = is_wanted,
            .take = take,
            .arg = &connection,
        };
        if (input.client != NULL && stream_reader_open(&input, now.history, offset)) {
            set_open(&connection, true);
            stream_reader_run(&input);
            set_open(&connection, false);
        } else if (input.answer[0] == '-') {
            link_say(link, LINK_WARNING, "The source refuses its stream: %s", input.answer + 1);
        }
        if (input.is_damaged)
            link_say(link, LINK_WARNING, "Closing the link with %s:%d: %s.", now.address.host,
                     now.address.port, client_error(input.client));
        client_destroy(input.client);
    }
    buffer_deinit(&error);
    return NULL;
}

struct reader *reader_create(struct link *link, unsigned index) {
    struct reader *reader = mem_alloc(sizeof(*reader));
    *reader = (struct reader){.link = link, .index = index, .file = link_open_scratch(link)};
    if (reader->file >= 0 && link_start_thread(link, &reader->thread, "reader", run, reader))
        return reader;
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
