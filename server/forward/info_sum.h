/* INFO of a whole cluster, from that of its nodes. No IO. */
#pragma once

#include "server/forward/merge.h"

/* Whether INFO with this argument has figures that are added up. */
bool info_sum_covers(struct bytes section);

/* `texts` has the report of each part. The first is that of the client's node, and gives all that is not
 * added up. Figures about connections come from all nodes; those about data and commands from the
 * primaries, since a replica repeats them. */
void info_sum(const struct merge *merge, const struct bytes *texts, struct buffer *out);
