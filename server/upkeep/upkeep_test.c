#include <unistd.h>

#include <criterion/criterion.h>

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/dispatch/execution/between_commands.h"
#include "server/keyspace/key.h"
#include "server/upkeep/eviction.h"
#include "server/upkeep/expiry.h"
#include "server/upkeep/victims.h"
#include "server/waiting/holds.h"

enum { KEYS = 40, MANY_KEYS = 3000, HOUR_MS = 3600000 };

static void destroy_nothing(struct record *record) {
    (void)record;
}

static const struct data_type text_type = {.name = "string", .destroy = destroy_nothing};
static const struct data_type *const text_types[RECORD_TYPE_COUNT] = {&text_type};

/* Dispatch with one worker, and neither a network nor a journal. */
struct node {
    struct exclusive *exclusive;
    struct turn turn;
    struct databases *databases;
    struct data_type_options types;
    struct command_modules modules;
    struct dispatcher *dispatcher;
    struct dispatch_worker *worker;
};

static struct node *node_create(void) {
    struct node *node = mem_alloc_zero(sizeof(*node));
    node->exclusive = exclusive_create();
    node->databases =
        databases_create(&(struct databases_options){.count = 1, .types = text_types});
    node->modules.commands = command_table_create();
    node->dispatcher = dispatcher_create(&(struct dispatch_options){
        .databases = node->databases,
        .exclusive = node->exclusive,
        .types = &node->types,
        .modules = &node->modules,
    });
    exclusive_add_turn(node->exclusive, &node->turn);
    node->worker = dispatch_worker_create(node->dispatcher, &node->turn);
    turn_begin(&node->turn);
    mem_count_thread();
    return node;
}

static void node_destroy(struct node *node) {
    turn_end(&node->turn);
    dispatch_worker_destroy(node->worker);
    dispatcher_destroy(node->dispatcher);
    databases_destroy(node->databases);
    command_table_destroy(node->modules.commands);
    exclusive_destroy(node->exclusive);
    mem_free(node);
}

static struct key put(struct node *node, unsigned number, int64_t deadline_ms) {
    static unsigned numbers[MANY_KEYS];
    struct key key;
    numbers[number] = number;
    key_init(&key, node->databases, 0, bytes_of(&numbers[number], sizeof(number)));
    struct record *record = record_create(&(struct record_spec){
        .key = key.name, .has_deadline = deadline_ms != 0, .deadline_ms = deadline_ms});
    dispatch_lock_slots(node->worker, &key.slot, 1);
    keyspace_insert_take(databases_keyspace(node->databases, 0, key.slot), &key, record);
    dispatch_unlock_slots(node->worker);
    return key;
}

Test(upkeep, expiry_deletes_what_is_due_and_goes_on_where_it_stopped) {
    struct node *node = node_create();
    struct expiry *expiry = expiry_create(node->dispatcher, &node->types);
    int64_t now_ms = (int64_t)clock_wall_ms();
    for (unsigned i = 0; i < KEYS; i++) {
        put(node, i, now_ms - HOUR_MS);
        put(node, KEYS + i, now_ms + HOUR_MS);
    }
    expiry_set_active(expiry, false);
    cr_assert_eq(expiry_continue(expiry, node->worker, KEYS), 0u);
    expiry_set_active(expiry, true);
    dispatcher_set_admission(node->dispatcher, ADMISSION_REPLICA, true);
    cr_assert_eq(expiry_continue(expiry, node->worker, KEYS), 0u, "its primary says when");
    dispatcher_set_admission(node->dispatcher, ADMISSION_REPLICA, false);
    uint32_t deleted = expiry_continue(expiry, node->worker, KEYS / 4);
    cr_assert(deleted > 0 && deleted < KEYS);
    for (unsigned i = 0; i < KEYS && deleted < KEYS; i++)
        deleted += expiry_continue(expiry, node->worker, KEYS / 4);
    cr_assert_eq(deleted, (uint32_t)KEYS);
    cr_assert_eq(databases_key_count(node->databases, 0), (uint64_t)KEYS);
    cr_assert_eq(dispatch_worker_stats(node->worker)->expired_by_cycle, (uint64_t)KEYS);
    expiry_destroy(expiry);
    node_destroy(node);
}

Test(upkeep, expiry_is_behind_only_while_rounds_are_full) {
    struct node *node = node_create();
    struct expiry *expiry = expiry_create(node->dispatcher, &node->types);
    for (unsigned i = 0; i < KEYS; i++)
        put(node, i, (int64_t)clock_wall_ms() - HOUR_MS);
    expiry_run_round(expiry, node->worker, KEYS / 4);
    cr_assert(expiry_is_behind(expiry));
    expiry_run_round(expiry, node->worker, 2 * KEYS);
    cr_assert_not(expiry_is_behind(expiry));
    expiry_destroy(expiry);
    node_destroy(node);
}

Test(upkeep, workers_help_only_when_expired_keys_pile_up) {
    struct node *node = node_create();
    struct expiry *expiry = expiry_create(node->dispatcher, &node->types);
    for (unsigned i = 0; i < MANY_KEYS; i++) {
        put(node, i, (int64_t)clock_wall_ms() - HOUR_MS);
        for (int round = 0; i == MANY_KEYS / 2 && round < 3; round++) {
            expiry_run_round(expiry, node->worker, KEYS);
            cr_assert(expiry_is_behind(expiry) && !expiry_needs_help(expiry));
        }
    }
    expiry_run_round(expiry, node->worker, KEYS);
    cr_assert(expiry_needs_help(expiry));
    uint64_t before = databases_key_count(node->databases, 0);
    expiry_help(expiry, node->worker, 0, KEYS);
    uint64_t deleted = before - databases_key_count(node->databases, 0);
    cr_assert(deleted > KEYS && deleted / KEYS < 3);
    for (uint32_t i = 0; i < MANY_KEYS; i++)
        expiry_help(expiry, node->worker, i % 4, KEYS);
    cr_assert_eq(databases_key_count(node->databases, 0), 0u);
    expiry_run_round(expiry, node->worker, KEYS);
    cr_assert_not(expiry_needs_help(expiry));
    expiry_destroy(expiry);
    node_destroy(node);
}

Test(upkeep, rounds_delete_many_keys_that_they_first_visit_in_vain, .timeout = 60) {
    struct node *node = node_create();
    struct expiry *expiry = expiry_create(node->dispatcher, &node->types);
    int64_t deadline_ms = table_step_ms(table_coarse_deadline((int64_t)clock_wall_ms()) + 1) + 200;
    for (unsigned i = 0; i < MANY_KEYS; i++)
        put(node, i, deadline_ms);
    for (uint64_t left = MANY_KEYS; left > 0; usleep(10000)) {
        expiry_run_round(expiry, node->worker, MANY_KEYS / 4);
        left = databases_key_count(node->databases, 0);
        cr_assert(left == MANY_KEYS || (int64_t)clock_wall_ms() >= deadline_ms);
    }
    expiry_destroy(expiry);
    node_destroy(node);
}

Test(upkeep, eviction_takes_every_key_but_those_that_are_held) {
    struct node *node = node_create();
    node->types.memory = (struct memory_options){
        .max_bytes = 1, .policy = EVICT_ALL_KEYS | EVICT_LRU, .samples = 5, .tenacity = 100};
    struct eviction *eviction = eviction_create(&(struct eviction_options){
        .dispatcher = node->dispatcher,
        .limits = &node->types.memory,
    });
    eviction_apply_limits(eviction);
    struct key held = put(node, 0, 0);
    for (unsigned i = 1; i < KEYS; i++)
        put(node, i, 0);
    struct holds *holds = dispatcher_holds(node->dispatcher);
    struct key_hold *hold = hold_create(holds, 0, &held, 1);
    cr_assert(!eviction_make_room(eviction, node->worker, 1), "one byte is never enough");
    cr_assert_eq(databases_key_count(node->databases, 0), 1u);
    hold_release(holds, hold);
    cr_assert(!eviction_make_room(eviction, node->worker, 1));
    cr_assert_eq(databases_key_count(node->databases, 0), 0u);
    struct eviction_stats stats;
    eviction_stats_read(eviction, &stats);
    cr_assert_eq(stats.evicted_keys, (uint64_t)KEYS);
    eviction_destroy(eviction);
    node_destroy(node);
}

Test(upkeep, the_one_key_that_is_not_held_is_found) {
    struct node *node = node_create();
    struct memory_options limits = {.policy = EVICT_ALL_KEYS | EVICT_RANDOM};
    struct key held[2 * KEYS - 1];
    for (unsigned i = 0; i < ARRAY_COUNT(held); i++)
        held[i] = put(node, i, 0);
    struct holds *holds = dispatcher_holds(node->dispatcher);
    struct key_hold *hold = hold_create(holds, 0, held, ARRAY_COUNT(held));
    for (int round = 0; round < 10; round++) {
        put(node, ARRAY_COUNT(held), 0);
        cr_assert_eq(victims_evict_one(node->worker, &limits, false), VICTIMS_EVICTED);
    }
    cr_assert_eq(victims_evict_one(node->worker, &limits, false), VICTIMS_NONE);
    hold_release(holds, hold);
    node_destroy(node);
}
