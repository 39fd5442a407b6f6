/* Prints the tables of docs/reference/metrics.md. */
#include "server/metrics/metrics_internal.h"

static const char *unit_text(enum metric_unit unit) {
    static const char *const texts[METRIC_UNITS] = {
        [UNIT_NONE] = "",     [UNIT_BYTES] = "bytes",     [UNIT_KILOBYTES_PER_SECOND] = "KiB/s",
        [UNIT_SECONDS] = "s", [UNIT_MILLISECONDS] = "ms", [UNIT_MICROSECONDS] = "µs",
        [UNIT_PERCENT] = "%", [UNIT_RATIO] = "ratio",
    };
    return texts[unit];
}

/* As in INFO: `used_memory`, or `db*:keys`. */
static void append_name(const struct metric_group *group, const struct metric *row,
                        struct buffer *out) {
    if (row->is_open_only) {
        buffer_append_text(out, "| ");
        return;
    }
    buffer_append_text(out, "| `");
    if (group->line != NULL) buffer_append_text(out, group->line);
    if (group->line != NULL && row->name[0] != '\0') buffer_append_text(out, ":");
    buffer_append_format(out, "%s`", row->name);
    if (row->has_human) buffer_append_format(out, ", `%s_human`", row->name);
}

static void describe_row(const struct metric_group *group, const struct metric *row,
                         struct buffer *out) {
    char open_name[METRIC_OPEN_NAME_SIZE];
    metric_open_name(group, row, open_name);
    append_name(group, row, out);
    buffer_append_format(out, " | %s | %s | `%s%s` | %s", metric_type_name(row),
                         unit_text(row->unit), open_name, metric_open_suffix(row), row->help);
    if (row->words != NULL)
        buffer_append_format(out, " `%s` (0) or `%s` (1).", row->words[0], row->words[1]);
    if (row->is_unconventional) buffer_append_text(out, " Not in Prometheus's text format.");
    buffer_append_text(out, " |\n");
}

void metrics_describe(const struct metrics *metrics, struct buffer *out) {
    enum metric_section section = METRIC_SECTIONS;
    for (uint32_t i = 0; i < metrics->count; i++) {
        const struct metric_group *group = metrics->entries[i].group;
        if (group->rows->name == NULL) continue;
        if (group->section != section) {
            section = group->section;
            buffer_append_format(out,
                                 "\n## %s\n\n| INFO | type | unit | OpenMetrics | what it is |\n"
                                 "|---|---|---|---|---|\n",
                                 metric_section_name(section));
        }
        METRIC_ROWS_EACH(group, row)
        describe_row(group, row, out);
    }
}
