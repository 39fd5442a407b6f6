#include <signal.h>

#include <criterion/criterion.h>
#include <criterion/redirect.h>

#include "server/base/lock.h"
#include "server/base/lock_order.h"
#include "server/base/turn.h"

#ifdef LOCK_ORDER_IS_CHECKED

TestSuite(lock_order, .init = cr_redirect_stderr);

static void lock_both(enum lock_rank first, enum lock_rank second) {
    pthread_mutex_t outer;
    pthread_mutex_t inner;
    mutex_init(&outer, first);
    mutex_init(&inner, second);
    pthread_mutex_lock(&outer);
    pthread_mutex_lock(&inner);
    pthread_mutex_unlock(&outer);
    pthread_mutex_unlock(&inner);
}

static void hold(enum lock_rank rank) {
    static pthread_mutex_t held;
    mutex_init(&held, rank);
    pthread_mutex_lock(&held);
}

Test(lock_order, locks_may_nest_in_the_order_of_their_ranks) {
    lock_both(LOCK_CLUSTER, LOCK_LEAF);
    lock_both(LOCK_CLUSTER_VIEW, LOCK_CLUSTER);
    lock_both(LOCK_SEARCH_INDEX, LOCK_SEARCH_INDEX);
    lock_both(LOCK_LEAF, LOCK_UNRANKED);
    cr_expect_str_empty(check_failure_text());
}

Test(lock_order, an_inversion_aborts, .signal = SIGABRT) {
    lock_both(LOCK_CLUSTER, LOCK_CLUSTER_VIEW);
}

Test(lock_order, a_leaf_under_a_leaf_aborts, .signal = SIGABRT) {
    lock_both(LOCK_LEAF, LOCK_LEAF);
}

Test(lock_order, a_lock_may_be_tried_in_any_order) {
    pthread_mutex_t mutex = MUTEX_INITIALIZER(LOCK_AOF_FILE);
    hold(LOCK_LEAF);
    cr_expect_eq(pthread_mutex_trylock(&mutex), 0);
}

Test(lock_order, a_lock_that_was_tried_counts_as_held, .signal = SIGABRT) {
    pthread_mutex_t mutex = MUTEX_INITIALIZER(LOCK_AOF_FILE);
    cr_assert_eq(pthread_mutex_trylock(&mutex), 0);
    hold(LOCK_AOF_SYNC);
}

Test(lock_order, read_locks_are_checked, .signal = SIGABRT) {
    pthread_rwlock_t lock;
    rwlock_init(&lock, LOCK_TRACKING);
    hold(LOCK_LEAF);
    pthread_rwlock_rdlock(&lock);
}

Test(lock_order, locking_a_slot_under_a_later_lock_aborts, .signal = SIGABRT) {
    struct slot_lock slot = {0};
    hold(LOCK_CLUSTER);
    turn_lock_slot(&slot);
}

Test(lock_order, an_earlier_lock_under_a_slot_aborts, .signal = SIGABRT) {
    struct slot_lock slot = {0};
    turn_lock_slot(&slot);
    hold(LOCK_LOAD_DEFRAG);
}

Test(lock_order, stopping_the_world_under_a_later_lock_aborts, .signal = SIGABRT) {
    hold(LOCK_AOF_MANIFEST);
    exclusive_begin(exclusive_create(), NULL);
}

Test(lock_order, slots_are_unordered_while_the_world_is_stopped) {
    struct slot_lock slot = {0};
    struct exclusive *exclusive = exclusive_create();
    exclusive_begin(exclusive, NULL);
    turn_lock_slot(&slot);
    lock_both(LOCK_AOF_MANIFEST, LOCK_LEAF);
    cr_expect(slot_lock_is_mine(&slot));
    slot_lock_release(&slot);
    exclusive_end(exclusive, NULL);
    exclusive_destroy(exclusive);
}

#endif
