#include "tools/cluster/source/stream_reader.h"

#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/output/waiting.h"

enum { READ_BYTES = 256 << 10, SHORT_BYTES = 8 << 10, ALIVE_MS = 1000, GATHER_US = 2000 };

static bool has_input(const struct stream_reader *reader) {
    enum status status = client_wait(reader->client, STREAM_POLL_MS);
    return status != STATUS_TIMEOUT && status != STATUS_AGAIN;
}

static bool read_some(struct stream_reader *reader, uint8_t *out, size_t cap, size_t *out_len) {
    enum status status = client_read_raw(reader->client, out, cap, out_len);
    reader->is_damaged = status == STATUS_BAD_CHECKSUM;
    return status == STATUS_OK;
}

/* Byte by byte, since the stream follows at once. Empty lines are signs of life. */
static bool read_answer(struct stream_reader *reader) {
    for (size_t len = 0, count;
         len + 1 < sizeof(reader->answer) && reader->is_wanted(reader->arg);) {
        uint8_t byte;
        if (!has_input(reader)) continue;
        if (!read_some(reader, &byte, 1, &count)) return false;
        if (byte != '\n' && byte != '\r') reader->answer[len++] = (char)byte;
        reader->answer[len] = '\0';
        if (byte == '\n' && len > 0) return true;
    }
    return false;
}

/* Only an archiver minds a refusal: other servers know no follower, and serve it as a replica. */
static bool introduce(struct stream_reader *reader, const char *option) {
    const struct bytes argv[] = {BYTES_LITERAL("REPLCONF"), BYTES_LITERAL("capa"),
                                 BYTES_LITERAL("psync2"),   BYTES_LITERAL("capa"),
                                 BYTES_LITERAL("eof"),      bytes_of_text(option),
                                 BYTES_LITERAL("")};
    struct reply *reply = executor_ask_with(reader->client, ARRAY_COUNT(argv), argv);
    bool is_refused = reader->is_archiver && reply != NULL && reply->kind == REPLY_ERROR;
    if (is_refused)
        snprintf(reader->answer, sizeof(reader->answer), "-%.*s", BYTES_PRINTED(reply->text));
    reply_destroy(reply);
    return !is_refused;
}

bool stream_reader_open(struct stream_reader *reader, const char *replication_id, uint64_t offset) {
    char request[128];
    char expected[64];
    snprintf(request, sizeof(request), "PSYNC %s %llu\r\n", replication_id,
             (unsigned long long)offset + 1);
    snprintf(expected, sizeof(expected), "+CONTINUE %s", replication_id);
    return introduce(reader, "rdb-filter-only") &&
           introduce(reader, reader->is_archiver ? "archiver" : "follower") &&
           client_send_raw(reader->client, bytes_of_text(request)) == STATUS_OK &&
           read_answer(reader) && strcmp(reader->answer, expected) == 0;
}

void stream_reader_run(struct stream_reader *reader) {
    uint8_t *data = mem_alloc(READ_BYTES);
    uint64_t told_ms = 0;
    for (size_t len; reader->is_wanted(reader->arg);) {
        // With the offset 0 no server counts the reader for a WAIT.
        if (clock_monotonic_ms() >= told_ms + ALIVE_MS) {
            told_ms = clock_monotonic_ms();
            if (client_send_raw(reader->client, BYTES_LITERAL("REPLCONF ACK 0\r\n")) != STATUS_OK)
                break;
        }
        if (!has_input(reader)) continue;
        if (!read_some(reader, data, READ_BYTES, &len)) break;
        reader->take(reader->arg, bytes_of(data, len));
        // No byte is used before the next heartbeat, so fewer and longer reads cost no time.
        // With TLS a short read is one record, and more may be waiting.
        if (len < SHORT_BYTES && !reader->is_encrypted) waiting_sleep_us(GATHER_US);
    }
    mem_free(data);
}
