/* A few numbers that two DUMP payloads have in common if an application would find the same value in them.
 *
 * It is more lenient than payload_digest, which decides whether a key may be deleted. Beside encodings
 * and the order of members, it leaves out what differs between a server and its faithful copy:
 *
 *     HyperLogLog  sparse or dense, and the cached count
 *     stream       times and counts of deliveries, consumers without pending entries, the counters of
 *                  Redis 7, and idempotency records
 *     JSON         the spelling of numbers and strings, and the order of an object's members
 *     vector set   the graph, and the last bits of the vectors
 */
#pragma once

#include <math.h>
#include <stdint.h>

#include "server/base/bytes.h"

struct fingerprint {
    uint64_t hash;
    /* Two servers round the same vector differently, which a hash would show. So vectors are summed
     * with pseudo-random weights, and the sums may be `tolerance` apart. */
    double sum;
    double tolerance;
};

static inline bool fingerprint_equal(const struct fingerprint *a, const struct fingerprint *b) {
    return a->hash == b->hash && fabs(a->sum - b->sum) <= a->tolerance;
}

/* Hash fields that have expired at the Unix time `now_ms` do not count. A payload that can't be read
 * counts by its bytes. O(n). */
struct fingerprint payload_fingerprint(struct bytes payload, int64_t now_ms);
