/* Vectors and numbers as clients write and read them. */
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/types/vectorset/vectorset_internal.h"

static bool read_blob(struct bytes blob, struct vector_words *out) {
    if (blob.len == 0 || blob.len % sizeof(float) != 0) return false;
    out->values = mem_try_alloc(blob.len);
    if (out->values == NULL) return false;
    memcpy(out->values, blob.data, blob.len);
    out->dim = (uint32_t)(blob.len / sizeof(float));
    return true;
}

static bool read_numbers(const struct bytes *words, uint32_t count, struct vector_words *out) {
    out->values = mem_alloc(count * sizeof(float));
    out->dim = count;
    for (uint32_t i = 0; i < count; i++) {
        double value;
        if (!number_parse_double(words[i], &value)) {
            mem_free(out->values);
            out->values = NULL;
            return false;
        }
        out->values[i] = (float)value;
    }
    return true;
}

bool vector_words_read(const struct command_context *context, uint32_t at,
                       struct vector_words *out) {
    *out = (struct vector_words){.next = at + 2};
    if (at + 1 >= context->argc) return false;
    if (context_argument_is(context, at, "FP32")) return read_blob(context->argv[at + 1], out);
    int64_t count = 0;
    if (!context_argument_is(context, at, "VALUES") ||
        !number_parse_i64(context->argv[at + 1], &count) || count <= 0 ||
        (uint64_t)count > context->argc - (at + 2))
        return false;
    out->next = at + 2 + (uint32_t)count;
    return read_numbers(context->argv + at + 2, (uint32_t)count, out);
}

void vectorset_reply_number(struct reply_writer *reply, double number) {
    if (reply->double_format == DOUBLE_SHORTEST) return reply_double(reply, number);
    // The older form of these numbers has 15 to 17 digits.
    char line[72] = ",";
    unsigned len = number_format_double(number, line + 1, sizeof(line) - 3);
    if (!reply_is_resp3(reply)) {
        reply_bulk(reply, bytes_of(line + 1, len));
        return;
    }
    line[1 + len] = '\r';
    line[2 + len] = '\n';
    reply_raw(reply, bytes_of(line, len + 3));
}
