#include "tools/cluster/executor/keys/size_limits.h"

#include "server/base/number.h"
#include "server/resp/reply_reader.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/payload/payload.h"

#define WORD_OPTION "proto-max-bulk-len"
#define REQUEST_OPTION "client-query-buffer-limit"
#define FRAME_BYTES 256u /* The other words of a RESTORE. */

static uint64_t ask(struct client *client, const char *option) {
    struct reply *reply = executor_ask(client, "CONFIG GET %s", option);
    int64_t limit = 0;
    bool is_known =
        reply != NULL && reply->count == 2 && number_parse_i64(reply->items[1].text, &limit);
    reply_destroy(reply);
    return is_known ? (uint64_t)limit : 0;
}

struct size_limits size_limits_ask(struct client *client) {
    struct size_limits limits = {.word_bytes = ask(client, WORD_OPTION)};
    if (limits.word_bytes != 0) limits.request_bytes = ask(client, REQUEST_OPTION);
    return limits;
}

static bool exceeds(size_t bytes, uint64_t limit) {
    return limit != 0 && bytes > limit;
}

bool size_limits_allow_restore(struct size_limits limits, struct bytes name, struct bytes payload) {
    return !exceeds(name.len, limits.word_bytes) && !exceeds(payload.len, limits.word_bytes) &&
           !exceeds(name.len + payload.len + FRAME_BYTES, limits.request_bytes);
}

static bool has_longer_word(struct bytes requests, uint64_t limit) {
    struct reply_reader *reader = reply_reader_create();
    struct reply *request = NULL;
    bool has = false;
    reply_reader_feed(reader, requests);
    while (!has && reply_reader_next(reader, &request) == STATUS_OK) {
        for (size_t i = 0; i < request->count; i++)
            has |= exceeds(request->items[i].text.len, limit);
        reply_destroy(request);
    }
    reply_reader_destroy(reader);
    return has;
}

bool size_limits_allow_commands(struct size_limits limits, struct bytes name, struct bytes payload,
                                struct buffer *reason) {
    struct buffer requests = {0};
    size_t count;
    bool is_built = payload_write_commands(&(struct payload_key){.name = name}, payload, &requests,
                                           &count) == STATUS_OK;
    bool is_long = is_built ? has_longer_word(buffer_view(&requests), limits.word_bytes)
                            : exceeds(payload.len, limits.word_bytes);
    bool allows = is_built && !is_long && !exceeds(requests.len, limits.request_bytes);
    buffer_deinit(&requests);
    if (allows) return true;
    buffer_append_format(reason, "it is too large for %s %llu. Raise that, and run this again",
                         is_long ? WORD_OPTION : REQUEST_OPTION,
                         (unsigned long long)(is_long ? limits.word_bytes : limits.request_bytes));
    buffer_append_u8(reason, 0);
    return false;
}
