/* The registry of metrics, and what is printed from it.
 *
 * Modules describe their metrics in rows (metric.h) and add them once, at start. After that any
 * thread may print. The printers know no module, only rows.
 */
#pragma once

#include "server/metrics/metric.h"

struct metrics;

struct metrics *metrics_create(void);
void metrics_destroy(struct metrics *metrics); /* NULL is fine. */

/* Adds a module's groups, a list that ends with NULL; `state` is handed to their functions. Both
 * outlive the registry. Before other threads print. A row that could not be printed is a caller
 * bug. */
void metrics_add(struct metrics *metrics, const struct metric_group *const *groups, void *state);

/* -- INFO -- */

const char *metric_section_name(enum metric_section section); /* "Server" */
/* Whether INFO without arguments shows the section. */
bool metric_section_is_default(enum metric_section section);

/* Appends "# Server\r\n" and its lines, after an empty line if `out` has something. Nothing if no
 * group belongs to the section. */
void metrics_append_section(const struct metrics *metrics, enum metric_section section,
                            struct buffer *out);

/* Appends the lines of one group. */
void metrics_append_group(const struct metric_group *group, void *state, struct buffer *out);

/* -- OpenMetrics and Prometheus -- */

/* The samples have the same names in both. docs/reference/metrics.md says how they are made. */
enum metrics_format {
    METRICS_OPEN,       /* OpenMetrics 1.0 */
    METRICS_PROMETHEUS, /* Prometheus's text format 0.0.4 */
    METRICS_FORMATS,
};

/* Appends all that the registry knows. */
void metrics_expose(const struct metrics *metrics, enum metrics_format format, struct buffer *out);

/* The same in parts, for a thread that lets others run in between: reads the `index`-th group,
 * appends it to the text of each format, and returns whether there is such a group. */
bool metrics_expose_group(const struct metrics *metrics, uint32_t index,
                          struct buffer out[METRICS_FORMATS]);
/* Appends a gauge that belongs to no group. */
void metrics_expose_gauge(const struct metric *row, double value, enum metrics_format format,
                          struct buffer *out);
/* Appends what follows the last group. */
void metrics_expose_end(enum metrics_format format, struct buffer *out);

enum { METRIC_OPEN_NAME_SIZE = 160 };

/* The name of a row's family: "dunlin_net_input_bytes". A counter's samples end in "_total", those
 * of a text in "_info". */
void metric_open_name(const struct metric_group *group, const struct metric *row,
                      char out[METRIC_OPEN_NAME_SIZE]);

/* -- documentation -- */

/* Appends the tables of docs/reference/metrics.md, a heading for each section. Reads no figures. */
void metrics_describe(const struct metrics *metrics, struct buffer *out);
