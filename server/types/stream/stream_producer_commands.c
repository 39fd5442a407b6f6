/* Idempotent XADD, XIDMPRECORD and XCFGSET.
 *
 * A replica must not decide for itself what is a duplicate, since ids expire by its own clock. So an
 * idempotent XADD is propagated as a plain one, and an XIDMPRECORD.
 */
#include "server/base/number.h"
#include "server/types/generic/guarded_effect.h"
#include "server/types/stream/stream_internal.h"

static bool refuse(struct command_context *context, const char *error) {
    reply_error(context->reply, error);
    return false;
}

/* -- XADD -- */

bool stream_parse_idempotence(struct command_context *context, uint32_t *at, bool is_auto,
                              struct stream_idempotence *out) {
    if (out->producer.len > 0)
        return refuse(context, "ERR syntax error, IDMP/IDMPAUTO specified multiple times");
    out->producer = context->argv[++*at];
    if (out->producer.len == 0)
        return refuse(context, is_auto
                                   ? "ERR syntax error, IDMPAUTO requires a non-empty producer ID"
                                   : "ERR syntax error, IDMP requires a non-empty producer ID");
    if (is_auto) return true;
    out->message = context->argv[++*at];
    return out->message.len > 0 ||
           refuse(context, "ERR syntax error, IDMP requires a non-empty idempotent ID");
}

static void count_duplicate(struct command_context *context, const struct key *key,
                            struct stream *stream) {
    char count[NUMBER_TEXT_MAX];
    uint64_t duplicates = ++stream_use_producers(stream)->duplicates;
    const struct bytes argv[] = {BYTES_LITERAL("XCFGSET"), key->name,
                                 BYTES_LITERAL("IIDS-DUPLICATES"),
                                 bytes_of(count, number_format_u64(duplicates, count))};
    guarded_effect_propagate_own(context, key->name, argv, ARRAY_COUNT(argv));
    stream_note_features(context, stream);
    context_metadata_changed(context, key);
}

bool stream_reply_if_duplicate(struct command_context *context, const struct key *key,
                               struct stream *stream, struct stream_idempotence *idempotence,
                               uint32_t first_field, bool is_auto_id) {
    bool is_digest = idempotence->message.len == 0;
    if (is_digest) {
        stream_digest_pairs(context->argv + first_field, (context->argc - first_field) / 2,
                            idempotence->digest);
        idempotence->message = bytes_of(idempotence->digest, sizeof(idempotence->digest));
    }
    if (stream == NULL || !is_auto_id) return false;
    struct stream_producer *producer = stream_find_producer(stream, idempotence->producer);
    if (is_digest && producer != NULL) stream_producer_adopt_digests(stream, producer);
    const struct stream_message *message =
        stream_find_message(stream, idempotence->producer, idempotence->message, context->now_ms);
    // Redis propagates a duplicate with its "*". It stays one when its id has expired since.
    if (message == NULL && (!context->is_from_primary || context->in_script)) return false;
    stream_reply_id(context->reply, message != NULL ? message->id : stream->last);
    count_duplicate(context, key, stream);
    return true;
}

void stream_record_message(struct command_context *context, const struct key *key,
                           struct stream *stream, struct bytes producer, struct bytes message,
                           struct stream_id id) {
    char text[STREAM_ID_TEXT_MAX];
    stream_add_message(stream, producer, message, id, context->now_ms);
    stream->producers->added++;
    stream_note_features(context, stream);
    const struct bytes argv[] = {BYTES_LITERAL("XIDMPRECORD"), key->name, producer, message,
                                 bytes_of(text, stream_id_text(id, text))};
    guarded_effect_propagate(context, key->name, argv, ARRAY_COUNT(argv));
}

/* -- XIDMPRECORD -- */

static bool find_existing(struct command_context *context, struct key *out_key,
                          struct stream **out) {
    if (!stream_find_for_write(context, 0, out_key, out)) return false;
    return *out != NULL || refuse(context, "ERR no such key");
}

void stream_xidmprecord(struct command_context *context) {
    struct bytes producer = context->argv[2];
    struct bytes name = context->argv[3];
    struct stream_id id;
    struct key key;
    struct stream *stream;
    if (!stream_argument_id(context, 4, &id)) return;
    if (producer.len == 0 || name.len == 0) {
        reply_error(context->reply, producer.len == 0 ? "ERR producer ID must be non-empty"
                                                      : "ERR idempotent ID must be non-empty");
        return;
    }
    if (!find_existing(context, &key, &stream)) return;
    // An id outlives its entry, so history and moved slots may name an entry that is gone.
    if (!context->sees_expired && !stream_has_entry(stream, id)) {
        reply_error(context->reply, "ERR No such message in stream");
        return;
    }
    const struct stream_message *known =
        stream_find_message(stream, producer, name, context->now_ms);
    bool is_same = known != NULL && stream_id_compare(known->id, id) == 0;
    if (known != NULL && !is_same && !context->sees_expired) {
        reply_error(context->reply,
                    "ERR IID already exists for this producer with a different stream ID");
        return;
    }
    if (!is_same) {
        stream_sweep_producers(stream, context->now_ms);
        stream_record_message(context, &key, stream, producer, name, id);
        context_metadata_changed(context, &key);
    }
    reply_ok(context->reply);
}

/* -- XCFGSET -- */

static bool parse_limit(struct command_context *context, uint32_t argument, const char *name,
                        int64_t max, const char *unit, uint32_t *out) {
    int64_t value = 0;
    if (*out != 0) {
        reply_error_format(context->reply, "ERR %s specified multiple times", name);
        return false;
    }
    if (!context_integer(context, argument, &value, NULL)) return false;
    if (value < 1 || value > max) {
        reply_error_format(context->reply, "ERR %s must be between 1 and %lld %s", name,
                           (long long)max, unit);
        return false;
    }
    *out = (uint32_t)value;
    return true;
}

static bool parse_limits(struct command_context *context, struct rdb_stream_limits *out) {
    *out = (struct rdb_stream_limits){0};
    if (context->argc == 2) return refuse(context, "ERR At least one parameter must be specified");
    bool is_fine = true;
    for (uint32_t i = 2; is_fine && i < context->argc; i += 2) {
        bool has_value = i + 1 < context->argc;
        if (has_value && context_argument_is(context, i, "IDMP-DURATION")) {
            is_fine = parse_limit(context, i + 1, "IDMP-DURATION", RDB_STREAM_DURATION_MAX_S,
                                  "seconds", &out->duration_s);
        } else if (has_value && context_argument_is(context, i, "IDMP-MAXSIZE")) {
            is_fine = parse_limit(context, i + 1, "IDMP-MAXSIZE", RDB_STREAM_SIZE_MAX, "entries",
                                  &out->max_size);
        } else {
            is_fine = refuse(context, "ERR syntax error");
        }
    }
    return is_fine;
}

/* Dunlin's own form for replicas and slot moves: sets a counter that XINFO shows. False when the
 * arguments are of another form. */
static bool set_counter(struct command_context *context, const struct key *key,
                        struct stream *stream) {
    uint64_t value = 0;
    if (!context->sees_expired || context->argc != 4 || !number_parse_u64(context->argv[3], &value))
        return false;
    if (context_argument_is(context, 2, "IIDS-ADDED")) {
        stream_use_producers(stream)->added = value;
    } else if (context_argument_is(context, 2, "IIDS-DUPLICATES")) {
        stream_use_producers(stream)->duplicates = value;
    } else {
        return false;
    }
    guarded_effect_propagate_own(context, key->name, context->argv, context->argc);
    context_metadata_changed(context, key);
    return true;
}

/* Other limits make the stream forget all ids. False after an error reply. */
static bool set_limits(struct command_context *context, const struct key *key,
                       struct stream *stream) {
    struct rdb_stream_limits limits;
    if (!parse_limits(context, &limits)) return false;
    if (limits.duration_s == 0) limits.duration_s = stream->limits.duration_s;
    if (limits.max_size == 0) limits.max_size = stream->limits.max_size;
    if (limits.duration_s == stream->limits.duration_s &&
        limits.max_size == stream->limits.max_size)
        return true;
    stream->limits = limits;
    stream_producers_clear(stream_use_producers(stream));
    context_changed(context, key, EVENT_STREAM, NULL);
    guarded_effect_propagate(context, key->name, context->argv, context->argc);
    return true;
}

void stream_xcfgset(struct command_context *context) {
    struct key key;
    struct stream *stream;
    if (!find_existing(context, &key, &stream)) return;
    if (!set_counter(context, &key, stream) && !set_limits(context, &key, stream)) return;
    stream_note_features(context, stream);
    reply_ok(context->reply);
}
