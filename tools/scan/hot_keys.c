#include <inttypes.h>

#include "server/base/mem.h"
#include "tools/scan/report.h"
#include "tools/scan/top_keys.h"

struct hot_keys {
    struct scan_report report;
    struct top_keys top;
};

static void add(struct scan_report *report, const struct scanned_key *key, uint32_t db,
                struct buffer *out) {
    struct hot_keys *keys = (struct hot_keys *)report;
    uint64_t frequency = key->frequency == SCAN_NO_ANSWER ? 0 : (uint64_t)key->frequency;
    if (!top_keys_add(&keys->top, key->name, db, key->type, frequency)) return;
    struct key_record record = {0};
    key_record_set(&record, key->name, db, frequency);
    buffer_append_format(out, "[%05.2f%%] Hot key ", report->batch_percent);
    key_record_append_quoted(&record, '\'', out);
    buffer_append_format(out, " found so far with counter %" PRIu64 "\n", frequency);
    key_record_deinit(&record);
}

static void append_keys(const struct scan_report *report, struct buffer *out) {
    const struct hot_keys *keys = (const struct hot_keys *)report;
    for (size_t i = 0; i < keys->top.count; i++) {
        const struct key_record *key = &keys->top.items[i].key;
        buffer_append_format(out, "hot key found with counter: %" PRIu64 "\tkeyname: ", key->value);
        key_record_append_quoted(key, 0, out);
        buffer_append_text(out, "\n");
    }
}

static void append_state(const struct scan_report *report, struct buffer *out) {
    buffer_append_text(out, "\n");
    append_keys(report, out);
}

static void append_end(const struct scan_report *report, struct buffer *out) {
    scan_report_append_summary(report, out);
    append_keys(report, out);
}

static void destroy(struct scan_report *report) {
    struct hot_keys *keys = (struct hot_keys *)report;
    top_keys_deinit(&keys->top);
    mem_free(keys);
}

struct scan_report *hot_keys_report_create(size_t count) {
    static const struct scan_report_kind kind = {
        .questions = SCAN_FREQUENCY,
        .introduction = "\n# Scanning the entire keyspace to find hot keys as well as\n"
                        "# average sizes per key type.  You can use -i 0.1 to sleep 0.1 sec\n"
                        "# per 100 SCAN commands (not usually needed).\n\n",
        .tells_news = true,
        .add = add,
        .append_state = append_state,
        .append_end = append_end,
        .destroy = destroy,
    };
    struct hot_keys *keys = mem_alloc_zero(sizeof(*keys));
    keys->report.kind = &kind;
    keys->top.cap = count;
    return &keys->report;
}
