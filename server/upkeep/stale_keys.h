/* Estimates how many keys have expired and are not yet deleted, for INFO's expired_stale_perc. */
#pragma once

#include "server/dispatch/dispatch.h"

/* The share of them among the keys with a deadline, from a sample of some slots: 0 .. 1. Where keys
 * expire by themselves it is 0 but for a flood of them; a replica keeps them until its primary says
 * so. The worker's turn is held, no slot locked. Cost: that of draw_slots. */
double stale_keys_share(struct dispatch_worker *worker);
