#include <pthread.h>

#include <criterion/criterion.h>

#include "server/keyspace/counts.h"
#include "server/keyspace/key.h"
#include "server/keyspace/keyspace.h"

enum { DATABASES = 20, MOVERS = 3, MOVES = 100000, DEADLINE_MS = 1000 };

struct fixture {
    struct databases *databases;
    struct key key;
    struct slot_lock *lock;
    unsigned db; /* Has the key. Under `lock`. */
    _Atomic unsigned running;
};

static struct keyspace *keyspace_of(const struct fixture *fixture) {
    return databases_keyspace(fixture->databases, fixture->db, fixture->key.slot);
}

static void insert(struct fixture *fixture) {
    const struct record_spec spec = {
        .key = fixture->key.name, .has_deadline = true, .deadline_ms = DEADLINE_MS};
    keyspace_insert_take(keyspace_of(fixture), &fixture->key, record_create(&spec));
}

static void erase(struct fixture *fixture) {
    struct table_entry entry = keyspace_find_entry(keyspace_of(fixture), &fixture->key);
    record_free(keyspace_detach(keyspace_of(fixture), &fixture->key, &entry));
}

/* Leaves the slot locked, and its key unpublished. */
static void set_up(struct fixture *fixture) {
    *fixture = (struct fixture){.databases = databases_create(&(struct databases_options){
                                    .count = DATABASES, .is_cluster = true})};
    databases_serve(fixture->databases);
    key_init(&fixture->key, fixture->databases, 0, BYTES_LITERAL("key"));
    fixture->lock = &databases_slot(fixture->databases, fixture->key.slot)->lock;
    slot_lock_acquire(fixture->lock);
    insert(fixture);
}

static void tear_down(struct fixture *fixture) {
    erase(fixture);
    counts_publish();
    slot_lock_release(fixture->lock);
    databases_destroy(fixture->databases);
}

static int64_t published_keys(const struct fixture *fixture) {
    counts_publish();
    return counts_read(fixture->databases, 0).keys;
}

Test(counts, show_a_change_only_when_it_is_published) {
    struct fixture fixture;
    struct count_changes handed_over = {0};
    set_up(&fixture);
    cr_assert_eq(counts_read(fixture.databases, 0).keys, 0);
    counts_move(&handed_over, &counts_pending);
    cr_assert_eq(published_keys(&fixture), 0);
    counts_move(&counts_pending, &handed_over);
    cr_assert_eq(published_keys(&fixture), 1);
    tear_down(&fixture);
}

Test(counts, leave_out_the_keys_of_a_hidden_slot) {
    struct fixture fixture;
    set_up(&fixture);
    databases_hide_slot(fixture.databases, fixture.key.slot, true);
    cr_assert_eq(published_keys(&fixture), 0);
    erase(&fixture);
    cr_assert_eq(published_keys(&fixture), 0);
    insert(&fixture);
    databases_hide_slot(fixture.databases, fixture.key.slot, false);
    cr_assert_eq(published_keys(&fixture), 1);
    tear_down(&fixture);
}

static void *move_key(void *arg) {
    struct fixture *fixture = arg;
    for (int i = 0; i < MOVES; i++) {
        slot_lock_acquire(fixture->lock);
        erase(fixture);
        fixture->db = (fixture->db + 1) % DATABASES;
        insert(fixture);
        counts_publish();
        slot_lock_release(fixture->lock);
    }
    fixture->running--;
    return NULL;
}

static void add_deadlines(void *sum_ms, unsigned db, const struct key_counts *counts) {
    (void)db;
    *(int64_t *)sum_ms += counts->keys * counts->deadlines * (int64_t)counts->deadline_sum_ms;
}

Test(counts, have_a_key_once_while_threads_move_it) {
    struct fixture fixture;
    pthread_t threads[MOVERS];
    set_up(&fixture);
    counts_publish();
    slot_lock_release(fixture.lock);
    fixture.running = MOVERS;
    for (int i = 0; i < MOVERS; i++)
        cr_assert_eq(pthread_create(&threads[i], NULL, move_key, &fixture), 0);
    uint64_t wrong = 0;
    while (fixture.running > 0) {
        int64_t sum_ms = 0;
        counts_read_all(fixture.databases, add_deadlines, &sum_ms);
        wrong += sum_ms != DEADLINE_MS || (uint64_t)counts_read(fixture.databases, 0).keys > 1;
    }
    for (int i = 0; i < MOVERS; i++)
        pthread_join(threads[i], NULL);
    cr_assert_eq(wrong, 0);
    slot_lock_acquire(fixture.lock);
    tear_down(&fixture);
}
