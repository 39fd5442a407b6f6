/* Content negotiation for /metrics. */
#pragma once

#include "server/base/bytes.h"
#include "server/metrics/metrics.h"

/* The format that an Accept header prefers: by quality, then by how exactly it names the type, then
 * by position. OpenMetrics if that decides nothing, or if neither is acceptable. */
enum metrics_format accept_metrics_format(struct bytes header);
