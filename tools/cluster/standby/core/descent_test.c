/* Each way in which a source's data descends from a position, beside the loss that resembles it. */
#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "tools/cluster/standby/core/follower.h"

enum { A = 1, B, C };          /* Nodes. */
enum { OLD = 11, NEW, OTHER }; /* Histories. */
enum { OFFSET = 5000, FOLLOWED_MS = 100000, EARLIER_MS = 50000, LATER_MS = 100001, KEYS = 70 };

/* The standby has slot 0 at OFFSET of OLD, from node A. `owner` has the slot now. */
struct example {
    const char *name;
    bool is_lost;
    uint64_t idle_bytes; /* Before the position. */
    struct heartbeat owner;
    bool is_assigned;
    struct heartbeat former; /* Unless its node is 0, it serves slot 1. */
    struct fork fork;
    uint64_t moved_at; /* Unless 0, the offset in OLD of an atomic move to OTHER. */
};

#define ELECTED .node = B, .history = NEW, .parent = OLD, .started_ms = EARLIER_MS
#define RESTARTED .node = A, .history = NEW, .started_ms = LATER_MS
#define TAKER .node = B, .history = OTHER, .started_ms = EARLIER_MS

static const struct example examples[] = {
    {"the same history", false, .owner = {.node = A, .history = OLD}},
    {"an elected replica that lacks writes", false, .owner = {ELECTED, .fork = 10}},
    {"a current dump", false, .owner = {RESTARTED, .parent = OLD, .fork = OFFSET}},
    {"an older dump", true, .owner = {RESTARTED, .parent = OLD, .fork = OFFSET - 1}},
    {"a dump that lacks only pings", false, 28,
     .owner = {RESTARTED, .parent = OLD, .fork = OFFSET - 28}},
    {"a replica that is elected with an older dump", true,
     .owner = {.node = B, .history = NEW, .parent = OLD, .fork = 10, .started_ms = LATER_MS}},
    {"a start without files", true, .owner = {RESTARTED, .keys = KEYS}},
    {"two failovers", false, .owner = {.node = C, .history = OTHER, .parent = NEW, .fork = 9000},
     .fork = {NEW, OLD, OFFSET, UINT64_MAX}},
    {"a failover after an older dump", true,
     .owner = {.node = C, .history = OTHER, .parent = NEW, .fork = 9000},
     .fork = {NEW, OLD, 10, LATER_MS}},
    {"an election that has outrun a restart", false,
     .owner = {.node = B, .history = NEW, .parent = OTHER, .started_ms = 1},
     .fork = {OLD, OTHER, 10, FOLLOWED_MS - 1000}},
    {"a replica that has long missed a restart", true,
     .owner = {.node = B, .history = NEW, .parent = OTHER, .started_ms = 1},
     .fork = {OLD, OTHER, 10, 2}},
    {"an expired backlog", false, .owner = {.node = A, .history = NEW, .started_ms = EARLIER_MS}},
    {"an undated file with all keys", false,
     .owner = {RESTARTED, .has_undated_aof = true, .keys = KEYS}},
    {"an undated file with fewer keys", true,
     .owner = {RESTARTED, .has_undated_aof = true, .keys = KEYS - 1}},
    {"a move by key", false, .owner = {TAKER}, .former = {.node = A, .history = OLD}},
    {"a slot that is assigned", true, .owner = {TAKER}, .is_assigned = true,
     .former = {.node = A, .history = OLD}},
    {"a move from a node that has started empty", true, .owner = {TAKER}, .former = {RESTARTED}},
    {"a lost shard", true, .owner = {TAKER}},
    {"a removed shard", false, .owner = {TAKER}, .moved_at = OFFSET},
    {"a lost shard that once gave the slot away", true, .owner = {TAKER}, .moved_at = OFFSET - 1},
    {"a move to a shard that is lost", true, .owner = {.node = A, .history = OLD},
     .is_assigned = true, .moved_at = OFFSET},
};

static void hear(struct follower *follower, struct heartbeat beat, unsigned slot) {
    if (beat.node == 0) return;
    beat.is_ok = true;
    beat.offset = beat.backlog_begin = 20000;
    slot_set_add(&beat.owned, slot);
    beat.stable = beat.owned;
    follower->streams[follower_hear(follower, &beat)]->is_open = true;
}

static struct follower *follower_of(const struct example *example) {
    struct follower *follower = mem_alloc_zero(sizeof(*follower));
    struct lineage_entry move = {OLD, example->moved_at, OTHER, 10, .slots = {{1}}};
    follower->link = 1;
    follower_see(follower, 0,
                 &(struct position){POSITION_WHOLE, 1, 0, A, OLD, OFFSET, example->idle_bytes << 32,
                                    FOLLOWED_MS, KEYS},
                 0);
    follower_hear_fork(follower, example->fork);
    if (example->moved_at != 0) follower_hear_move(follower, &move);
    return follower;
}

Test(descent, a_slot_is_copied_only_from_data_that_descends_from_its_position) {
    for (const struct example *example = examples; example < examples + ARRAY_COUNT(examples);
         example++) {
        struct follower *follower = follower_of(example);
        struct heartbeat owner = example->owner;
        struct slot_set lost = {0};
        if (example->is_assigned) slot_set_add(&owner.assigned, 0);
        for (follower->now_ms = 1000; follower->now_ms <= 6000; follower->now_ms += 1000) {
            cr_assert(slot_set_is_empty(&lost), "%s: it halts too early", example->name);
            hear(follower, owner, 0);
            hear(follower, example->former, 1);
            follower_find_owners(follower);
            lost = follower_find_losses(follower);
            const struct slot_set copied = follower_find_doubts(follower, 0);
            cr_assert_eq(slot_set_has(&copied, 0), !example->is_lost, "%s", example->name);
        }
        cr_assert_eq(slot_set_has(&lost, 0), example->is_lost, "%s", example->name);
        follower_deinit(follower);
        mem_free(follower);
    }
}
