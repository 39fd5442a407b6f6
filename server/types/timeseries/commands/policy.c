/* Reads ts-compaction-policy: rules such as "avg:1d:0:6h", with semicolons between them. */
#include "server/types/timeseries/commands/commands_internal.h"

static struct bytes take_until(struct bytes *rest, char separator) {
    const uint8_t *end = rest->len == 0 ? NULL : memchr(rest->data, separator, rest->len);
    const struct bytes field =
        bytes_part(*rest, 0, end == NULL ? rest->len : (size_t)(end - rest->data));
    *rest = bytes_from(*rest, field.len + (end != NULL));
    return field;
}

static bool take_duration(struct bytes *fields, uint64_t *out_ms) {
    static const char units[] = {'m', 's', 'M', 'h', 'd'};
    static const uint64_t unit_ms[] = {1, 1000, 60000, 3600000, 86400000};
    const struct bytes text = take_until(fields, ':');
    const char *unit = text.len == 0 ? NULL : memchr(units, text.data[text.len - 1], sizeof(units));
    *out_ms = 0;
    if (unit == NULL) return bytes_equal_text(text, "0");
    return query_parse_time(bytes_part(text, 0, text.len - 1), out_ms) &&
           !__builtin_mul_overflow(*out_ms, unit_ms[unit - units], out_ms) && *out_ms <= TIME_MAX;
}

bool policy_take_rule(struct bytes *rest, struct policy_rule *out) {
    if (rest->len == 0) return false;
    struct bytes fields = take_until(rest, ';');
    struct rule *rule = &out->rule;
    *rule = (struct rule){.aggregator = aggregator_find(take_until(&fields, ':')),
                          .open = open_bucket_at(BUCKET_NOT_OPEN)};
    return rule->aggregator != AGGREGATOR_NONE && take_duration(&fields, &rule->duration) &&
           rule->duration > 0 && take_duration(&fields, &out->retention_ms) &&
           (fields.len == 0 || take_duration(&fields, &rule->alignment)) && fields.len == 0;
}

bool policy_check(const char *text, struct buffer *error) {
    struct policy_rule rule;
    struct bytes rest = bytes_of_text(text);
    for (uint32_t count = 0; rest.len > 0; count++) {
        if (count < SERIES_RULES_MAX && policy_take_rule(&rest, &rule)) continue;
        buffer_append_format(error,
                             "Invalid compaction policy: it takes up to %d rules such as "
                             "max:1M:7d;avg:1d:0:6h, with the units m, s, M, h and d",
                             SERIES_RULES_MAX);
        return false;
    }
    return true;
}

struct bytes policy_text(const struct series_defaults *defaults) {
    return bytes_of_text(defaults->compaction_policy == NULL ? "" : defaults->compaction_policy);
}

void policy_name_destination(struct bytes source, const struct rule *rule, struct buffer *out) {
    buffer_clear(out);
    buffer_append_bytes(out, source);
    buffer_append_format(out, "_%s_%llu", aggregator_upper_name(rule->aggregator),
                         (unsigned long long)rule->duration);
    if (rule->alignment != 0)
        buffer_append_format(out, "_%llu", (unsigned long long)rule->alignment);
}
