/* The HTTP port for probes and for Prometheus (docs/operations/monitoring.md).
 *
 * | path     | answers                                                                         |
 * |----------|---------------------------------------------------------------------------------|
 * | /livez   | 200: the process runs                                                           |
 * | /readyz  | 200, or 503 and the reasons not to send clients here (dispatch/readiness.h)     |
 * |          | With ?mode=rollout, only the reasons that allow a rollout to replace this node  |
 * | /metrics | 200 and all metrics in the text format of OpenMetrics                           |
 *
 * Two threads serve it. "http" has the connections and the answers; it takes no turn and locks
 * nothing that others hold for long, so it answers while everything is parked. "exposition" reads
 * the metrics, for which it needs a turn. When it can't get one, /metrics has the text of before
 * with its age.
 */
#pragma once

#include <stdint.h>

#include "server/config/option.h"

struct module;
struct http;

struct http_options {
    uint64_t port; /* metrics-port; 0: none. */
    char *bind;    /* metrics-bind: addresses, separated by spaces; "": those of `bind`. */
};

extern const struct module http_module;

/* The workers are about to end: metrics are no longer read, and /metrics keeps its last text.
 * NULL is fine. */
void http_freeze_metrics(struct http *http);
