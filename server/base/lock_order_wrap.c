/* Checks the order of pthread's locks. In a program with lock_order_dep (meson.build), the linker
 * resolves each call of f to __wrap_f, and __real_f to the C library's function. */
#include "server/base/lock_order.h"

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker's names.
int __real_pthread_mutex_lock(pthread_mutex_t *lock);
int __wrap_pthread_mutex_lock(pthread_mutex_t *lock);
int __real_pthread_mutex_trylock(pthread_mutex_t *lock);
int __wrap_pthread_mutex_trylock(pthread_mutex_t *lock);
int __real_pthread_mutex_unlock(pthread_mutex_t *lock);
int __wrap_pthread_mutex_unlock(pthread_mutex_t *lock);
int __real_pthread_rwlock_rdlock(pthread_rwlock_t *lock);
int __wrap_pthread_rwlock_rdlock(pthread_rwlock_t *lock);
int __real_pthread_rwlock_wrlock(pthread_rwlock_t *lock);
int __wrap_pthread_rwlock_wrlock(pthread_rwlock_t *lock);
int __real_pthread_rwlock_unlock(pthread_rwlock_t *lock);
int __wrap_pthread_rwlock_unlock(pthread_rwlock_t *lock);

static int note_result(enum lock_rank rank, int error) {
    if (error == 0) lock_order_note_locked(rank);
    return error;
}

int __wrap_pthread_mutex_lock(pthread_mutex_t *lock) {
    enum lock_rank rank = (enum lock_rank)lock->MUTEX_RANK;
    lock_order_check(rank);
    return note_result(rank, __real_pthread_mutex_lock(lock));
}

int __wrap_pthread_mutex_trylock(pthread_mutex_t *lock) {
    enum lock_rank rank = (enum lock_rank)lock->MUTEX_RANK;
    return note_result(rank, __real_pthread_mutex_trylock(lock));
}

int __wrap_pthread_mutex_unlock(pthread_mutex_t *lock) {
    enum lock_rank rank = (enum lock_rank)lock->MUTEX_RANK;
    lock_order_note_unlocked(rank);
    return __real_pthread_mutex_unlock(lock);
}

int __wrap_pthread_rwlock_rdlock(pthread_rwlock_t *lock) {
    enum lock_rank rank = (enum lock_rank)lock->RWLOCK_RANK;
    lock_order_check(rank);
    return note_result(rank, __real_pthread_rwlock_rdlock(lock));
}

int __wrap_pthread_rwlock_wrlock(pthread_rwlock_t *lock) {
    enum lock_rank rank = (enum lock_rank)lock->RWLOCK_RANK;
    lock_order_check(rank);
    return note_result(rank, __real_pthread_rwlock_wrlock(lock));
}

int __wrap_pthread_rwlock_unlock(pthread_rwlock_t *lock) {
    enum lock_rank rank = (enum lock_rank)lock->RWLOCK_RANK;
    lock_order_note_unlocked(rank);
    return __real_pthread_rwlock_unlock(lock);
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
