#include "server/base/lock.h"

#include <linux/futex.h>
#include <pthread.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "server/base/processor.h"

enum { SPIN_ROUNDS = 200, SHARER_NAP_NS = 20000 };

_Thread_local uint32_t lock_holder = SLOT_LOCK_NOBODY;
#ifdef DUNLIN_DEBUG_ASSERTS
_Thread_local uint32_t locked_slots;
#endif

/* -- seats -- */

_Thread_local struct lock_seat *lock_seat;

static struct {
    struct lock_seat all[LOCK_SEATS];
    _Atomic uint32_t end; /* No seat from here on was ever taken. */
    pthread_once_t once;
    pthread_key_t key; /* Its destructor frees the seat of a thread that ends. */
} lock_seats = {.once = PTHREAD_ONCE_INIT};

static void free_seat(void *arg) {
    struct lock_seat *seat = arg;
    lock_seat = NULL;
    atomic_store(&seat->is_taken, false);
}

static void create_key(void) {
    ASSERT(pthread_key_create(&lock_seats.key, free_seat) == 0);
}

NOINLINE bool lock_seat_take(void) {
    pthread_once(&lock_seats.once, create_key);
    for (uint32_t i = 0; i < LOCK_SEATS; i++) {
        struct lock_seat *seat = &lock_seats.all[i];
        if (atomic_load(&seat->is_taken) || atomic_exchange(&seat->is_taken, true)) continue;
        uint32_t end = atomic_load(&lock_seats.end);
        while (end <= i && !atomic_compare_exchange_weak(&lock_seats.end, &end, i + 1)) {
        }
        ASSERT(pthread_setspecific(lock_seats.key, seat) == 0);
        lock_seat = seat;
        return true;
    }
    return false;
}

static bool has_sharer(const struct slot_lock *lock) {
    uint32_t end = atomic_load(&lock_seats.end);
    for (uint32_t i = 0; i < end; i++) {
        if (atomic_load(&lock_seats.all[i].shared) == lock) return true;
    }
    return false;
}

/* Sharers wake nobody: that would cost each of them a second atomic operation. */
static void wait_for_sharers(const struct slot_lock *lock) {
    ASSERT(!slot_lock_is_shared(lock));
    for (uint64_t round = 0; has_sharer(lock); round++) {
        if (round < SPIN_ROUNDS) {
            processor_pause();
        } else {
            nanosleep(&(struct timespec){0, SHARER_NAP_NS}, NULL);
        }
    }
}

NOINLINE bool slot_lock_share_later(const struct slot_lock *lock) {
    for (int i = 0; i < SPIN_ROUNDS; i++) {
        if (slot_lock_try_share(lock)) return true;
        if (atomic_load_explicit(&lock->word, memory_order_relaxed) == 0) break;
        processor_pause();
    }
    return false;
}

/* -- holding -- */

static uint32_t holder(void) {
    static _Atomic uint32_t last_lock_holder;
    if (UNLIKELY(lock_holder == SLOT_LOCK_NOBODY))
        lock_holder = (atomic_fetch_add(&last_lock_holder, 1) + 1) << 1;
    return lock_holder;
}

NOINLINE bool slot_lock_try_first(struct slot_lock *lock) {
    (void)holder();
    return slot_lock_try(lock);
}

NOINLINE bool slot_lock_try_open(struct slot_lock *lock) {
    uint32_t word = SLOT_LOCK_OPEN;
    if (!atomic_compare_exchange_strong(&lock->word, &word, holder())) return false;
    COUNT_LOCKED_SLOTS(1);
    if (!has_sharer(lock)) return true;
    slot_lock_leave(lock, true);
    return false;
}

static bool is_free(uint32_t word) {
    return word == 0 || word == SLOT_LOCK_OPEN;
}

/* Takes a free lock, unless its word has changed. */
static bool take(struct slot_lock *lock, uint32_t word, uint32_t mark) {
    if (!atomic_compare_exchange_strong(&lock->word, &word, holder() | mark)) return false;
    COUNT_LOCKED_SLOTS(1);
    if (word == SLOT_LOCK_OPEN) wait_for_sharers(lock);
    return true;
}

/* Takes the lock, or marks it so that its holder wakes the sleepers. A lock that is taken here
 * keeps the mark, since others may sleep: that costs the next unlock a needless wake-up at most.
 * Out: the word to sleep on after false. */
static bool take_or_mark(struct slot_lock *lock, uint32_t *out_word) {
    for (;;) {
        uint32_t word = atomic_load_explicit(&lock->word, memory_order_relaxed);
        *out_word = word | SLOT_LOCK_HAS_SLEEPER;
        if (is_free(word)) {
            if (take(lock, word, SLOT_LOCK_HAS_SLEEPER)) return true;
        } else if (word == *out_word ||
                   atomic_compare_exchange_weak(&lock->word, &word, *out_word)) {
            return false;
        }
    }
}

bool slot_lock_wait(struct slot_lock *lock) {
    for (int i = 0; i < SPIN_ROUNDS; i++) {
        uint32_t seen = atomic_load_explicit(&lock->word, memory_order_relaxed);
        if (is_free(seen) && take(lock, seen, 0)) return true;
        processor_pause();
    }
    uint32_t word;
    if (take_or_mark(lock, &word)) return true;
    struct timespec limit = {0, 1000000};
    syscall(SYS_futex, &lock->word, FUTEX_WAIT_PRIVATE, word, &limit, NULL, 0);
    return take_or_mark(lock, &word);
}

NOINLINE void slot_lock_wake(struct slot_lock *lock) {
    syscall(SYS_futex, &lock->word, FUTEX_WAKE_PRIVATE, 1, NULL, NULL, 0);
}
