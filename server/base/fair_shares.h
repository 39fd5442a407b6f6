/* Accounts for sharing time equally between users, by start-time fair queueing (adr/0293).
 *
 * Each user has a *share*, a small number. A queue serves the waiting share that has used the least
 * time. The *floor* is the usage of the share that was served last. A share that is idle falls at most
 * `credit` behind the floor, so it can't save up time for a later flood.
 *
 * The caller chooses the unit of time. One thread at a time may change the accounts, while any thread
 * may read them.
 */
#pragma once

#include <stdint.h>

/* Users beyond this number have a share in common with an earlier user. */
enum { FAIR_SHARE_COUNT = 1024 };

struct fair_share {
    uint64_t used;    /* Includes the credit that it has lost while it was idle. */
    uint64_t charged; /* The sum of its charges. */
};

/* The owner provides the accounts, which begin as zero. A share without an account has used no time,
 * and must get one before it is charged. */
struct fair_shares {
    uint64_t credit;
    uint64_t floor;
    uint64_t total; /* The sum of all charges. */
    struct fair_share *accounts;
    uint32_t account_count;
};

/* The share with the smallest result is served first. */
uint64_t fair_shares_used(const struct fair_shares *shares, uint16_t share);

/* How far the share is behind the floor: from 0 to `credit`. */
uint64_t fair_shares_lag(const struct fair_shares *shares, uint16_t share);

/* Call it when work of the share begins, and no waiting share has used less. */
void fair_shares_begin(struct fair_shares *shares, uint16_t share);

void fair_shares_charge(struct fair_shares *shares, uint16_t share, uint64_t time);

/* The sum of the charges of all other shares. Its growth during a wait is the time spent on others. */
uint64_t fair_shares_of_others(const struct fair_shares *shares, uint16_t share);
