/* Compaction rules of time series that a cluster can't keep, because their keys are in two slots.
 * A single server may have them. The tools that take its keys into a cluster warn of them. */
#pragma once

#include "server/base/buffer.h"

/* Whether this value of the type (enum rdb_type) is a series with a rule to a name of another slot.
 * Other bytes may follow the value. It reads no samples. */
bool split_rules_exist(struct bytes name, unsigned type, struct bytes value);

/* Appends a line without its end. `name` is the source of such a rule. */
void split_rules_describe(struct bytes name, struct buffer *out);
