/* TS.CREATE and TS.ALTER, and the series that a write creates. */
#include "server/base/log.h"
#include "server/base/number.h"
#include "server/keyspace/observer.h"
#include "server/types/generic/generic.h"
#include "server/types/timeseries/commands/commands_internal.h"

static struct series *create_first_key(struct command_context *context,
                                       const struct write_options *options) {
    struct labels *labels = NULL;
    if (!settings_accept(context, options, &labels)) return NULL;
    const struct key key = context_key(context, 0);
    struct series *series = series_create(&options->settings, labels);
    context_insert_take(context, &key, series_record_create(key.name, series));
    // A replica of Redis has used its own options, which may differ when its file is loaded.
    context_log_own_effects(context);
    settings_propagate(context, "TS.CREATE", series);
    return series;
}

void ts_create_command(struct command_context *context) {
    const struct key key = context_key(context, 0);
    struct write_options options = {.settings = settings_of_defaults(&context->types->series)};
    if (series_refuse(context, settings_parse(context, 2, TAKES_NO_MORE, &options)) ||
        series_refuse(context, options.settings_error))
        return;
    if (series_find_for_write(context, &key) != NULL)
        return reply_error(context->reply, TSDB_ERROR("key already exists"));
    if (create_first_key(context, &options) == NULL) return;
    context_changed(context, &key, EVENT_MODULE, "ts.create");
    reply_ok(context->reply);
}

void ts_alter_command(struct command_context *context) {
    const struct key key = context_key(context, 0);
    const struct record *record = series_find_for_write(context, &key);
    struct series *series = series_require(context, record);
    if (series == NULL) return;
    struct write_options options = {.settings = series->settings};
    struct labels *labels = NULL;
    if (series_refuse(context, settings_parse(context, 2, TAKES_NO_MORE, &options)) ||
        !settings_accept(context, &options, &labels))
        return;
    options.settings.encoding = series->settings.encoding;
    series_set_settings(series, &options.settings);
    if (options.labels != NULL) {
        labels_unref(series->labels);
        series->labels = labels;
        keyspace_note_change(context->keyspace, &key, record);
    }
    settings_propagate(context, "TS.ALTER", series);
    context_changed(context, &key, EVENT_MODULE, "ts.alter");
    reply_ok(context->reply);
}

/* -- ts-compaction-policy -- */

static struct series *create_destination(const struct command_context *context,
                                         const struct series *source,
                                         const struct policy_rule *policy) {
    const struct series_settings settings = {
        .retention_ms = policy->retention_ms,
        .chunk_bytes = context->types->series.chunk_bytes,
        .encoding = context->types->series.encoding,
    };
    char digits[NUMBER_TEXT_MAX];
    struct buffer labels = {0};
    buffer_append_bytes(&labels, labels_view(source->labels));
    label_append(&labels,
                 (struct label){BYTES_LITERAL("aggregation"),
                                bytes_of_text(aggregator_upper_name(policy->rule.aggregator))});
    label_append(&labels, (struct label){
                              BYTES_LITERAL("time_bucket"),
                              bytes_of(digits, number_format_u64(policy->rule.duration, digits))});
    bool fits = labels_are_within_limits(buffer_view(&labels));
    struct series *series =
        fits ? series_create(&settings, labels_create(buffer_view(&labels))) : NULL;
    buffer_deinit(&labels);
    return series;
}

/* No command but RESTORE makes a series without a duplicate policy. */
static void propagate_rule(struct command_context *context, const struct record *destination,
                           const struct rule *rule) {
    struct buffer payload = {0};
    char digits[2][NUMBER_TEXT_MAX];
    generic_write_payload(&timeseries_type, destination, context->types, &payload);
    const struct bytes restore[] = {BYTES_LITERAL("RESTORE"), record_key(destination),
                                    BYTES_LITERAL("0"), buffer_view(&payload)};
    const struct bytes create_rule[] = {
        BYTES_LITERAL("TS.CREATERULE"),
        context->argv[1],
        record_key(destination),
        BYTES_LITERAL("AGGREGATION"),
        bytes_of_text(aggregator_name(rule->aggregator)),
        bytes_of(digits[0], number_format_u64(rule->duration, digits[0])),
        bytes_of(digits[1], number_format_u64(rule->alignment, digits[1])),
    };
    context_propagate(context, restore, ARRAY_COUNT(restore));
    context_propagate(context, create_rule, ARRAY_COUNT(create_rule));
    buffer_deinit(&payload);
}

/* Returns NULL, or why the rule is skipped. */
static const char *add_policy_rule(struct command_context *context, const struct series *source,
                                   const struct policy_rule *policy, struct bytes name) {
    struct key keys[2] = {context_key(context, 0)};
    if (!linked_key(context, &keys[0], name, &keys[1]))
        return "it would be in another slot. Give the key of the series a {hash tag}";
    if (series_find_for_write(context, &keys[1]) != NULL) return "that key exists";
    struct series *destination = create_destination(context, source, policy);
    if (destination == NULL) return "its labels would exceed the limit";
    struct record *record = series_record_create(name, destination);
    if (context->is_journaled) propagate_rule(context, record, &policy->rule);
    context_insert_take(context, &keys[1], record);
    links_add_rule(context, keys, &policy->rule);
    context_changed(context, &keys[1], EVENT_MODULE, NULL);
    return NULL;
}

/* Each destination has the name and the labels again, and so have its effects. */
static bool has_room_for_policy(const struct command_context *context) {
    enum { COPIES = 12, FIXED_BYTES = 256 };
    size_t count = 0;
    struct bytes rest = policy_text(&context->types->series);
    for (struct policy_rule policy; policy_take_rule(&rest, &policy);)
        count++;
    return command_room_require(context,
                                count * COPIES * (context_arguments_len(context) + FIXED_BYTES));
}

struct series *series_create_for_write(struct command_context *context,
                                       const struct write_options *options) {
    struct series *series =
        has_room_for_policy(context) ? create_first_key(context, options) : NULL;
    struct bytes rest = policy_text(&context->types->series);
    struct buffer name = {0};
    for (struct policy_rule policy; series != NULL && policy_take_rule(&rest, &policy);) {
        policy_name_destination(context->argv[1], &policy.rule, &name);
        const char *obstacle = add_policy_rule(context, series, &policy, buffer_view(&name));
        if (obstacle != NULL)
            log_write_of_strangers(
                LOG_LEVEL_WARNING,
                "ts-compaction-policy skips the rule with the destination '%.*s': %s",
                BYTES_PRINTED(log_data(buffer_view(&name))), obstacle);
    }
    buffer_deinit(&name);
    return series;
}
