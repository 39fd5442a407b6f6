/* What a metric is: a row in a table of the module that owns it.
 *
 * Metrics that are read together are a group. Its function fills one struct, the sample, so that a
 * lock is taken once and the figures fit each other; each row names a member of that struct. INFO,
 * OpenMetrics and docs/reference/metrics.md are printed from the rows. Example:
 *
 *     struct cache_sample {
 *         uint64_t hits;
 *         uint64_t bytes;
 *     };
 *     #define OF(member) METRIC_VALUE(struct cache_sample, member)
 *
 *     static const struct metric cache_rows[] = {
 *         {.name = "cache_hits", .value = OF(hits), .type = METRIC_COUNTER, .help = "Hits of ..."},
 *         {.name = "cache_size", .value = OF(bytes), .unit = UNIT_BYTES, .help = "Memory of ..."},
 *         METRIC_END,
 *     };
 *
 *     static void read_cache(void *state, struct metric_samples *out) {
 *         const struct cache *cache = state;
 *         struct cache_sample *sample = metric_samples_add(out, NULL);
 *         ...
 *     }
 *
 *     static const struct metric_group cache_group = {
 *         .section = METRIC_SECTION_STATS,
 *         .rows = cache_rows,
 *         .sample_size = sizeof(struct cache_sample),
 *         .read = read_cache,
 *     };
 *     const struct metric_group *const cache_metrics[] = {&cache_group, NULL};
 *
 * A group with a `line` has a sample for each of several things, and INFO shows each on one line:
 * "db0:keys=3,expires=1". The label ("0") takes the place of the `*` in `line` ("db*").
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/buffer.h"

/* The headings of INFO, in its order. */
enum metric_section {
    METRIC_SECTION_SERVER,
    METRIC_SECTION_TLS,
    METRIC_SECTION_CLIENTS,
    METRIC_SECTION_MEMORY,
    METRIC_SECTION_PERSISTENCE,
    METRIC_SECTION_STATS,
    METRIC_SECTION_REPLICATION,
    METRIC_SECTION_CPU,
    METRIC_SECTION_MODULES,
    METRIC_SECTION_COMMANDSTATS,
    METRIC_SECTION_ERRORSTATS,
    METRIC_SECTION_LATENCYSTATS,
    METRIC_SECTION_USERSTATS,
    METRIC_SECTION_CLUSTER,
    METRIC_SECTION_CLUSTER_INFO,
    METRIC_SECTION_KEYSPACE,
    METRIC_SECTION_SENTINEL,
    METRIC_SECTIONS,
};

enum metric_type {
    METRIC_GAUGE,   /* May rise and fall; also every text. */
    METRIC_COUNTER, /* Only rises, until a restart or CONFIG RESETSTAT. */
};

/* The unit of the sample's member, which INFO prints. OpenMetrics converts to the base unit. */
enum metric_unit {
    UNIT_NONE,
    UNIT_BYTES,
    UNIT_KILOBYTES_PER_SECOND,
    UNIT_SECONDS,
    UNIT_MILLISECONDS,
    UNIT_MICROSECONDS,
    UNIT_PERCENT,
    UNIT_RATIO,
    METRIC_UNITS,
};

/* One value for each of several labels, where their number is known only at run time. The row's
 * name has a `*` in the label's place: "cluster_stats_messages_*_sent". */
enum { METRIC_POINTS_MAX = 64 };
struct metric_series {
    uint32_t count;
    struct metric_point {
        char label[24];
        double value;
    } points[METRIC_POINTS_MAX];
};

/* Durations in seconds, counted in buckets. Bucket i holds those up to metric_histogram_bound(i)
 * that fit no earlier one. Only for rows that INFO leaves out. */
enum { METRIC_HISTOGRAM_BUCKETS = 15 };
struct metric_histogram {
    uint64_t counts[METRIC_HISTOGRAM_BUCKETS];
    double sum;
};

enum metric_value_type {
    METRIC_VALUE_NONE,
    METRIC_VALUE_BOOL,
    METRIC_VALUE_I32,
    METRIC_VALUE_U32,
    METRIC_VALUE_I64,
    METRIC_VALUE_U64,
    METRIC_VALUE_DOUBLE,
    METRIC_VALUE_TEXT,      /* const char *: valid until the next change of what the group reads. */
    METRIC_VALUE_CHARS,     /* An array of char, ended by a NUL. */
    METRIC_VALUE_BUFFER,    /* struct buffer: text of any length, freed with the sample. */
    METRIC_VALUE_SERIES,    /* struct metric_series */
    METRIC_VALUE_HISTOGRAM, /* struct metric_histogram */
};

/* Where a value lies in the sample. */
struct metric_value {
    enum metric_value_type type;
    uint32_t offset;
};

/* Takes the type from the member itself; one that can't be printed does not compile. */
#define METRIC_VALUE(struct_type, member)                                                            \
    {                                                                                                \
        .type = _Generic(((struct_type *)0)->member,                                               \
            bool: METRIC_VALUE_BOOL,                                                               \
            int32_t: METRIC_VALUE_I32,                                                             \
            uint32_t: METRIC_VALUE_U32,                                                            \
            int64_t: METRIC_VALUE_I64,                                                             \
            uint64_t: METRIC_VALUE_U64,                                                            \
            double: METRIC_VALUE_DOUBLE,                                                           \
            const char *: METRIC_VALUE_TEXT,                                                       \
            char *: METRIC_VALUE_CHARS,                                                            \
            struct buffer: METRIC_VALUE_BUFFER,                                                    \
            struct metric_histogram: METRIC_VALUE_HISTOGRAM,                                       \
            struct metric_series: METRIC_VALUE_SERIES),                                            \
        .offset = offsetof(struct_type, member), \
    }

struct metric {
    const char *name; /* As INFO shows it. "" in a group whose lines have one value and no names. */
    struct metric_value value;
    enum metric_type type;
    enum metric_unit unit;
    /* Of a bool that INFO shows as a word: the words for false and true. OpenMetrics has 0 and 1,
     * so true is what is well: {"err", "ok"}. */
    const char *const *words;
    const char *label;           /* Of a series: what its labels are, as "type". */
    const char *open_name;       /* Where the name of INFO won't do for OpenMetrics; may be "". */
    struct metric_value only_if; /* A bool of the sample: false leaves the row out. */
    uint8_t decimals;            /* Of a double or a series; 0: two, and none in a series. */
    bool is_open_only; /* INFO leaves it out, since other servers have no such field there. */
    /* A released name that `promtool check metrics` rejects. Prometheus's text format leaves it out. */
    bool is_unconventional;
    bool has_human;   /* INFO adds a line with the size in words: "used_memory_human:1.50M". */
    bool has_sign;    /* INFO writes "%" behind the number. */
    const char *help; /* One line for docs/reference/metrics.md and OpenMetrics. */
};
#define METRIC_END                                                                                 \
    { .name = NULL }

struct metric_samples;

struct metric_group {
    enum metric_section section;
    uint8_t order; /* Within the section, lowest first; equal ones as they were added. */
    const struct metric *rows; /* Ends with METRIC_END. */
    size_t sample_size;
    /* Adds the samples: one, or none while there is nothing to tell; with `line` any number. Any
     * thread, with no slot locked by the caller's own doing but those of its command. */
    void (*read)(void *state, struct metric_samples *out);

    /* The following four only where each sample is a line of INFO. */
    const char *line;   /* "cmdstat_*" */
    const char *label;  /* What stands for the `*`, as "command". */
    const char *family; /* Begins the names in OpenMetrics: "command" makes command_calls_total. */
    uint32_t open_samples_max; /* OpenMetrics shows only so many samples, the first; 0: all. */
};

enum { METRIC_LABEL_SIZE = 96 };

/* Adds a sample of the group's `sample_size`, all zero, for its function to fill. Valid until the
 * next one is added. `label` is copied; NULL in a group without lines. A label that is too long
 * is cut and ends with a checksum, so that different labels stay different. For the same reason a
 * backslash that looks like the escape \xNN of an unprintable byte is itself written as \x5c. */
void *metric_samples_add(struct metric_samples *samples, const char *label);
/* The same for a label in which \xNN is such an escape already. */
void *metric_samples_add_escaped(struct metric_samples *samples, const char *label);

/* Adds a value to a series; beyond METRIC_POINTS_MAX nothing happens. `label` is copied and cut to
 * fit. */
void metric_series_add(struct metric_series *series, const char *label, double value);

/* From a microsecond to five seconds; that of the last bucket is infinite. */
double metric_histogram_bound(unsigned bucket);

/* Counts `count` durations of `seconds` each. */
void metric_histogram_add(struct metric_histogram *histogram, double seconds, uint64_t count);
