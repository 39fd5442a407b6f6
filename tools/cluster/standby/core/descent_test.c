/* Each way in which a source's data descends from a position, beside the loss that resembles it. */
#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "tools/cluster/standby/core/follower.h"

enum { A = 1, B, C };          /* Nodes. */
enum { OLD = 11, NEW, OTHER }; /* Histories. */
enum { OFFSET = 5000, FOLLOWED_MS = 100000, KEYS = 70 };
enum { FOLLOWED_PROCESS = 21, LATER_PROCESS };

/* The standby has slot 0 at OFFSET of OLD, from node A. `owner` has the slot now. */
struct example {
    const char *name;
    bool is_lost;
    uint64_t idle_bytes; /* Before the position. */
    struct heartbeat owner;
    bool is_assigned;
    bool lacks_process;      /* The position is from Dunlin 0.6. */
    struct heartbeat former; /* Unless its node is 0, it serves slot 1. */
    struct fork fork;
    uint64_t moved_at; /* Unless 0, the offset in OLD of an atomic move to OTHER. */
};

#define ELECTED .node = B, .history = NEW, .parent = OLD, .has_replicated = true
#define RESTARTED .node = A, .history = NEW, .process = LATER_PROCESS
#define TAKER .node = B, .history = OTHER

static const struct example examples[] = {
    {"the same history", false, .owner = {.node = A, .history = OLD}},
    {"an elected replica that lacks writes", false, .owner = {ELECTED, .fork = 10}},
    {"a current dump", false, .owner = {RESTARTED, .parent = OLD, .fork = OFFSET}},
    {"an older dump", true, .owner = {RESTARTED, .parent = OLD, .fork = OFFSET - 1}},
    {"a dump that lacks only pings", false, 28,
     .owner = {RESTARTED, .parent = OLD, .fork = OFFSET - 28}},
    {"a replica that is elected with an older dump", true,
     .owner = {.node = B, .history = NEW, .parent = OLD, .fork = 10}},
    {"an elected replica that only its backlog shows as one", false,
     .owner = {.node = B, .history = NEW, .parent = OLD, .fork = 10, .backlog_begin = 9}},
    {"a start without files", true, .owner = {RESTARTED, .keys = KEYS}},
    {"two failovers", false, .owner = {.node = C, .history = OTHER, .parent = NEW, .fork = 9000},
     .fork = {NEW, OLD, OFFSET, FORK_UNKNOWN, 0}},
    {"a failover after an older dump", true,
     .owner = {.node = C, .history = OTHER, .parent = NEW, .fork = 9000, .has_replicated = true},
     .fork = {NEW, OLD, 10, FORK_RESTART, 0}},
    {"an election that has outrun a restart", false,
     .owner = {.node = B, .history = NEW, .parent = OTHER, .has_replicated = true},
     .fork = {OLD, OTHER, 10, FORK_RESTART, 1000}},
    {"a replica that has long missed a restart", true,
     .owner = {.node = B, .history = NEW, .parent = OTHER, .has_replicated = true},
     .fork = {OLD, OTHER, 10, FORK_RESTART, 100000}},
    {"an expired backlog", false,
     .owner = {.node = A, .history = NEW, .process = FOLLOWED_PROCESS}},
    {"an expired backlog after an upgrade", false,
     .owner = {RESTARTED, .keys = KEYS, .offset = OFFSET}, .lacks_process = true},
    {"a start without files after an upgrade", true, .owner = {RESTARTED}, .lacks_process = true},
    {"a dump without a history after an upgrade", true,
     .owner = {RESTARTED, .keys = KEYS, .offset = 1}, .lacks_process = true},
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
    if (beat.offset == 0) beat.offset = 20000;
    if (beat.backlog_begin == 0) beat.backlog_begin = beat.offset;
    slot_set_add(&beat.owned, slot);
    beat.stable = beat.owned;
    follower->streams[follower_hear(follower, &beat)]->is_open = true;
}

static struct follower *follower_of(const struct example *example) {
    struct follower *follower = mem_alloc_zero(sizeof(*follower));
    struct lineage_entry move = {OLD, example->moved_at, OTHER, 10, .slots = {{1}}};
    uint64_t writer = example->lacks_process ? 0 : (uint64_t)FOLLOWED_PROCESS << 32;
    follower->link = 1;
    follower_see(follower, 0,
                 &(struct position){POSITION_WHOLE, 1, writer, A, OLD, OFFSET,
                                    example->idle_bytes << 32, FOLLOWED_MS, KEYS},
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
