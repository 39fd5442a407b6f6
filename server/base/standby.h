/* The two values of a standby cluster (docs/internals/spec/standby.md): the epoch of the cluster, and
 * the position of each slot. The server and the follower share them. */
#pragma once

#include "server/base/check.h"
#include "server/base/slot_set.h"

#define STANDBY_INVARIANT(number, condition)                                                       \
    ((condition) ? (void)0 : check_failed("standby invariant " #number, __FILE__, __LINE__))

enum standby_role {
    STANDBY_ACTIVE, /* An ordinary cluster, which takes writes. */
    STANDBY_FOLLOWS,
    STANDBY_TAKING_OVER,  /* A standby that was asked for a switchover. */
    STANDBY_HANDING_OVER, /* The source in a switchover, which has stopped taking writes. */
};

/* As a number, the members are in this order of significance. All nodes adopt the highest. */
struct standby_epoch {
    uint32_t link; /* Rises when the cluster stops or begins to take writes. */
    uint32_t step; /* Rises with each other change. */
    uint32_t pair; /* A random number that the two clusters of a switchover share; 0: none. */
    enum standby_role role;
};

enum { STANDBY_PAIR_MAX = 0xffffff };

static inline struct standby_epoch standby_epoch_of(uint64_t number) {
    return (struct standby_epoch){(uint32_t)(number >> 42), number >> 26 & 0xffff,
                                  number >> 2 & STANDBY_PAIR_MAX, (enum standby_role)(number & 3)};
}

static inline uint64_t standby_epoch_number(struct standby_epoch epoch) {
    return ((uint64_t)epoch.link << 42) + ((uint64_t)epoch.step << 26) + (epoch.pair << 2) +
           epoch.role;
}

/* For the two roles of a switchover: the way out if the role lasts. NULL for the other roles. */
const char *standby_undecided_advice(enum standby_role role);

enum position_state {
    POSITION_NONE,
    POSITION_WHOLE,
    POSITION_PARTIAL, /* The slot's keys are being replaced in steps, or a write has failed. */
    POSITION_HALTED,  /* Whole, but the source has lost its data. */
};

/* Which state of the source a slot has. Ids are digests of the real ones. All zero: none. */
struct position {
    uint64_t state;  /* enum position_state */
    uint64_t link;   /* The position counts only while the epoch has this link. */
    uint64_t writer; /* The follower's process. */
    uint64_t node;   /* The source's primary. */
    uint64_t history;
    uint64_t offset;
    uint64_t db;      /* Selected in the stream at that offset. */
    uint64_t time_ms; /* The slot has all writes up to this Unix time of the source. */
    uint64_t keys;    /* Of that primary. */
};

static inline bool position_equal(const struct position *a, const struct position *b) {
    return memcmp(a, b, sizeof(*a)) == 0;
}

static inline bool position_is_complete(const struct position *position, uint64_t link) {
    return position->link == link &&
           (position->state == POSITION_WHOLE || position->state == POSITION_HALTED);
}

/* Writes the position's members in order, each after a colon. */
void position_write(const struct position *position, struct buffer *out);
MUST_USE bool position_read(struct bytes text, struct position *out);

#define POSITIONS_COMMAND BYTES_LITERAL("STANDBY"), BYTES_LITERAL("POSITIONS")
#define STANDBY_READONLY_ERROR "READONLY You can't write against a standby cluster."
#define POSITIONS_RDB_FIELD "dunlin-positions"
#define SNAPSHOT_SLOTS_RDB_FIELD "dunlin-only-slots" /* The slots of a snapshot for a follower. */

/* Appends "position 0-9 20-20 position 21-30". `positions` has one for each slot. */
void positions_write(const struct position *positions, const struct slot_set *slots,
                     struct buffer *out);
/* Reads such a text. False: it is damaged, and `positions` has not changed. */
MUST_USE bool positions_read(struct bytes text, struct position *positions,
                             struct slot_set *out_slots);
