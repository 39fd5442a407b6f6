/* What the printers share. */
#pragma once

#include "server/metrics/metrics.h"

struct metric_samples {
    size_t stride; /* Of one item: its label, then the sample. */
    uint32_t count;
    uint32_t cap;
    char *items;
};

/* Fills `out` through the group's function. The caller deinits. */
void metric_samples_read(const struct metric_group *group, void *state, struct metric_samples *out);
void metric_samples_deinit(const struct metric_group *group, struct metric_samples *samples);

const char *metric_samples_label(const struct metric_samples *samples, uint32_t index);
const void *metric_samples_at(const struct metric_samples *samples, uint32_t index);

struct metric_entry {
    const struct metric_group *group;
    void *state;
};

/* By section, then by order. */
struct metrics {
    uint32_t count;
    uint32_t cap;
    struct metric_entry *entries;
};

#define METRIC_ROWS_EACH(group, row)                                                               \
    for (const struct metric *row = (group)->rows; row->name != NULL; row++)

/* A member as what it is. The type must be right. */
#define METRIC_MEMBER(type, sample, value)                                                         \
    (*(const type *)((const char *)(sample) + (value).offset))

bool metric_is_text(const struct metric *row);

const char *metric_type_name(const struct metric *row);   /* "counter" */
const char *metric_open_suffix(const struct metric *row); /* Of its samples' names: "_total". */

/* False: `only_if` leaves the row out, or it is a series without values. */
bool metric_is_shown(const struct metric *row, const void *sample);

/* Text, of one row that is text. Valid as long as the sample. */
struct bytes metric_text(const struct metric *row, const void *sample);

/* Any other value but a series; exact below 2^53. */
double metric_number(const struct metric *row, const void *sample);

/* `pattern` with its `*` replaced; a pattern without one as it is. */
void metric_fill_in(const char *pattern, const char *label, char *out, size_t size);
