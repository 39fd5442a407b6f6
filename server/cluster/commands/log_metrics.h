/* The lines of CLUSTER INFO about the metadata log. */
#pragma once

#include "server/metrics/metric.h"

extern const struct metric_group cluster_log_group; /* Its state is the cluster. */
