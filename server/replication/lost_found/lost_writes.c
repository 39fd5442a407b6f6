#include "server/replication/lost_found/lost_writes.h"

#include "server/base/compiler.h"
#include "server/base/number.h"

static bool is_word(struct bytes word, const char *text) {
    return bytes_equal_text_nocase(word, text);
}

static bool is_of_replication(struct bytes name) {
    static const char *const names[] = {"ping", "replconf", "publish", "spublish", "cluster"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++)
        if (is_word(name, names[i])) return true;
    return false;
}

static void write_select(struct lost_writes *writes, struct buffer *out) {
    char number[NUMBER_TEXT_MAX];
    if (writes->database < 0 ||
        (writes->has_written && writes->written_database == writes->database))
        return;
    const struct bytes words[] = {
        BYTES_LITERAL("SELECT"),
        bytes_of(number, number_format_u64((uint64_t)writes->database, number))};
    // A cluster without numbered databases has no SELECT in its stream, and may refuse it.
    if (writes->has_written || writes->database != 0) request_append(out, words, 2);
    writes->written_database = writes->database;
    writes->has_written = true;
}

static void take_command(struct lost_writes *writes, struct bytes text, bool is_wanted,
                         struct buffer *out) {
    const struct request *request = &writes->request;
    uint64_t database = 0;
    if (request->argc == 0) return;
    struct bytes name = request->argv[0];
    if (is_word(name, "select")) {
        if (request->argc == 2 && number_parse_u64(request->argv[1], &database) &&
            database <= INT32_MAX)
            writes->database = (int)database;
        return;
    }
    if (!is_wanted || is_of_replication(name)) return;
    write_select(writes, out);
    buffer_append_bytes(out, text);
    writes->commands += !is_word(name, "multi") && !is_word(name, "exec");
}

enum status lost_writes_take(struct lost_writes *writes, struct bytes stream, struct buffer *out) {
    static const struct request_limits limits = {UINT64_MAX / 4, true};
    buffer_append_bytes(&writes->rest, stream);
    struct bytes input = buffer_view(&writes->rest);
    size_t at = 0;
    while (at < input.len && input.len - at >= writes->need) {
        size_t consumed = 0;
        struct bytes rest = bytes_from(input, at);
        enum request_result result =
            rest.data[0] == '*'
                ? request_parse(&writes->request, rest, &limits, &consumed, &writes->need)
                : REQUEST_INVALID;
        if (result == REQUEST_INVALID) return STATUS_BAD_FORMAT;
        if (result == REQUEST_INCOMPLETE) break;
        bool is_wanted = writes->skip_bytes == 0;
        writes->skip_bytes -= consumed < writes->skip_bytes ? consumed : writes->skip_bytes;
        take_command(writes, bytes_of(rest.data, consumed), is_wanted, out);
        writes->need = 0;
        at += consumed;
    }
    buffer_consume(&writes->rest, at);
    return STATUS_OK;
}

void lost_writes_deinit(struct lost_writes *writes) {
    buffer_deinit(&writes->rest);
    request_deinit(&writes->request);
}
