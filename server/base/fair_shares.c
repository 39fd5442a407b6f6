#include "server/base/fair_shares.h"

#include "server/base/check.h"
#include "server/base/minmax.h"

#define LOAD(field) __atomic_load_n(&(field), __ATOMIC_RELAXED)
#define STORE(field, value) __atomic_store_n(&(field), (value), __ATOMIC_RELAXED)

uint64_t fair_shares_used(const struct fair_shares *shares, uint16_t share) {
    uint64_t used = share < shares->account_count ? LOAD(shares->accounts[share].used) : 0;
    return max_u64(used, sub_or_zero(LOAD(shares->floor), shares->credit));
}

uint64_t fair_shares_lag(const struct fair_shares *shares, uint16_t share) {
    return sub_or_zero(LOAD(shares->floor), fair_shares_used(shares, share));
}

void fair_shares_begin(struct fair_shares *shares, uint16_t share) {
    STORE(shares->floor, max_u64(shares->floor, fair_shares_used(shares, share)));
}

void fair_shares_charge(struct fair_shares *shares, uint16_t share, uint64_t time) {
    uint64_t used = fair_shares_used(shares, share);
    ASSERT(share < shares->account_count);
    struct fair_share *own = &shares->accounts[share];
    STORE(own->used, used + time);
    STORE(own->charged, own->charged + time);
    STORE(shares->total, shares->total + time);
}

uint64_t fair_shares_of_others(const struct fair_shares *shares, uint16_t share) {
    uint64_t charged = share < shares->account_count ? LOAD(shares->accounts[share].charged) : 0;
    return sub_or_zero(LOAD(shares->total), charged);
}
