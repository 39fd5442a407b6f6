/* Two followers between a simulated source and standby, with failovers, moves and lost batches.
 *
 * Each write is `SET key old new` with a unique new value, so the standby notices one that is
 * repeated or skipped. A move leaves writes in both streams that fit no state. */
#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/number.h"
#include "server/base/rng.h"
#include "tools/cluster/standby/core/fixture.h"
#include "tools/cluster/standby/core/follower.h"

enum { KEYS = 5, SHARDS = 2, FOLLOWERS = 2, SEEDS = 60, STEPS = 600, NO_STATE = 99999 };

struct world {
    struct rng rng;
    unsigned seed, serial, applied;
    uint64_t now_ms;
    bool is_calm;
    struct fork forks[STEPS];
    unsigned fork_count;
    struct shard {
        struct heartbeat beat;
        struct buffer log;
        size_t replicated;
    } shards[SHARDS];
    struct key {
        char name[2];
        unsigned slot, owner, target;
        bool is_open;
        uint64_t value, replicated;
        struct standby_slot {
            uint64_t value;
            struct position position;
        } standby, standby_replica;
    } keys[KEYS];
    struct process {
        struct world *world;
        struct follower follower;
        struct buffer streams[STEPS];
    } processes[FOLLOWERS];
};

#define EACH_KEY(name, world)                                                                      \
    struct key *(name) = (world)->keys;                                                            \
    (name) < (world)->keys + KEYS;                                                                 \
    (name)++

/* -- the source -- */

static void log_write(struct shard *shard, const struct key *key, uint64_t old, uint64_t value) {
    buffer_append_format(&shard->log, "SET %s %u %u\r\n", key->name, (unsigned)old,
                         (unsigned)value);
}

static void replicate(struct world *world, unsigned shard) {
    world->shards[shard].replicated = world->shards[shard].log.len;
    for (EACH_KEY(key, world))
        if (key->owner == shard) key->replicated = key->value;
}

static void fail_over(struct world *world, unsigned index) {
    struct shard *shard = &world->shards[index];
    shard->beat.parent = shard->beat.history;
    shard->beat.fork = shard->log.len = shard->replicated;
    shard->beat.node = shard->beat.history = shard->beat.config_epoch = ++world->serial;
    world->forks[world->fork_count++] = (struct fork){.history = shard->beat.history,
                                                      .parent = shard->beat.parent,
                                                      .offset = shard->beat.fork,
                                                      .cause = FORK_ELECTION};
    for (EACH_KEY(key, world))
        if (key->owner == index) key->value = key->replicated;
}

/* Opens the slot, or ends its move. */
static void move(struct world *world, struct key *key) {
    key->is_open = !key->is_open;
    if (!key->is_open) key->owner = (unsigned)rng_below(&world->rng, SHARDS);
    for (unsigned i = 0; i < SHARDS; i++) {
        if (key->is_open)
            buffer_append_format(&world->shards[i].log, "REPLCONF GETACK * OPENS %u\r\n",
                                 key->slot);
        log_write(&world->shards[i], key, NO_STATE, NO_STATE);
        replicate(world, i);
    }
}

static struct heartbeat heartbeat_of(struct world *world, unsigned shard) {
    struct heartbeat beat = world->shards[shard].beat;
    beat.time_ms = world->now_ms;
    beat.offset = world->shards[shard].log.len;
    beat.backlog_begin = sub_or_zero(beat.offset, 400);
    for (EACH_KEY(key, world)) {
        if (key->owner == shard) slot_set_add(&beat.owned, key->slot);
        if (key->owner == shard && !key->is_open) slot_set_add(&beat.stable, key->slot);
    }
    return beat;
}

/* -- the standby -- */

static void apply(void *arg, const struct batch *batch) {
    static const struct request_limits limits = {1024, true};
    struct world *world = ((struct process *)arg)->world;
    struct request request = {0};
    if (!world->is_calm && rng_below(&world->rng, 8) == 0) return;
    for (EACH_KEY(key, world))
        if (slot_set_has(&batch->slots, key->slot) &&
            !position_equal(&key->standby.position, &batch->expected))
            return;
    for (EACH_KEY(key, world)) {
        if (!slot_set_has(&batch->slots, key->slot)) continue;
        key->standby.position = batch->next;
        if (batch->replaces) key->standby.value = key->value;
    }
    for (size_t at = 0, len, need; at < batch->effects.len; at += len, world->applied++) {
        uint64_t old;
        ASSERT(request_parse(&request, bytes_from(batch->effects, at), &limits, &len, &need) ==
               REQUEST_COMPLETE);
        uint64_t *value = &world->keys[request.argv[1].data[0] - 'a'].standby.value;
        if (!number_parse_u64(request.argv[2], &old) || old != *value ||
            !number_parse_u64(request.argv[3], value))
            cr_assert_fail("seed %u: a write does not follow the slot's state", world->seed);
    }
    request_deinit(&request);
}

/* -- a follower's IO -- */

static struct bytes read_stream(void *arg, unsigned stream, uint64_t offset, size_t len) {
    return bytes_of(((struct process *)arg)->streams[stream].data + offset, len);
}

static void restart(struct world *world, struct process *process, struct command_keys *keys) {
    struct follower *follower = &process->follower;
    follower_deinit(follower);
    memset(follower, 0, sizeof(*follower));
    process->world = world;
    follower->io = (struct follower_io){read_stream, apply, process};
    follower->link = 1;
    follower->writer = (uint32_t)++world->serial;
    follower->capacity = 600;
    follower->effects.keys = keys;
}

static void receive(struct process *process, unsigned index, const struct buffer *log) {
    struct stream *stream = process->follower.streams[index];
    struct buffer *bytes = &process->streams[index];
    size_t len = log->len - stream->end;
    if (!process->world->is_calm) len = min_u64(len, rng_below(&process->world->rng, 200));
    while (bytes->len < stream->end)
        buffer_append_u8(bytes, '?');
    bytes->len = stream->end;
    buffer_append(bytes, log->data + stream->end, len);
    stream->is_open = true;
    follower_receive(&process->follower, stream, len);
}

static void run_round(struct process *process, unsigned shard) {
    struct world *world = process->world;
    struct follower *follower = &process->follower;
    const struct heartbeat beat = heartbeat_of(world, shard);
    follower->now_ms = world->now_ms += 200;
    if (world->is_calm || rng_below(&world->rng, 2) == 0)
        for (EACH_KEY(key, world))
            follower_see(follower, key->slot, &key->standby.position, key->target);
    // Each shard keeps one complete slot, so that the follower judges only while it hears both.
    for (unsigned i = 0; i < SHARDS; i++)
        follower_see(follower, i, &(struct position){.state = POSITION_WHOLE, .link = 1}, 0);
    for (unsigned i = 0; i < world->fork_count; i++)
        follower_hear_fork(follower, world->forks[i]);
    unsigned index = follower_hear(follower, &beat);
    if (index == NO_INDEX) return;
    receive(process, index, &world->shards[shard].log);
    follower_advance(follower);
    struct slot_set lost = follower_find_losses(follower);
    if (!slot_set_is_empty(&lost))
        cr_assert_fail("seed %u: the link halts, although no data was lost", world->seed);
    struct slot_set doubts = follower_find_doubts(follower, index);
    for (struct batch batch; !slot_set_is_empty(&doubts); follower_send(follower, &batch)) {
        follower_take_alike(follower, &doubts, &batch);
        batch.next = follower_position(follower, follower->streams[index]);
        batch.replaces = true;
    }
}

/* -- the run -- */

static void step(struct world *world) {
    struct key *key = &world->keys[rng_below(&world->rng, KEYS)];
    struct process *process = &world->processes[rng_below(&world->rng, FOLLOWERS)];
    unsigned shard = (unsigned)rng_below(&world->rng, SHARDS);
    uint64_t percent = rng_below(&world->rng, 100);
    if (percent < 2) {
        fail_over(world, shard);
    } else if (percent < 3) {
        restart(world, process, process->follower.effects.keys);
    } else if (percent < 5) {
        key->standby = key->standby_replica;
    } else if (percent < 7) {
        key->target = shard;
        if (percent == 5) key->standby = (struct standby_slot){0};
    } else if (percent < 15) {
        replicate(world, shard);
        key->standby_replica = key->standby;
    } else if (percent < (key->is_open ? 35 : 17)) {
        move(world, key);
    } else if (percent < 65) {
        log_write(&world->shards[key->owner], key, key->value, ++world->serial);
        key->value = world->serial;
    } else {
        run_round(process, shard);
    }
}

static struct world *world_create(unsigned seed, struct command_keys *keys) {
    struct world *world = mem_alloc_zero(sizeof(*world));
    world->seed = seed;
    world->now_ms = 1000; // The nodes have started at the time 0, before any position.
    rng_seed(&world->rng, seed);
    for (EACH_KEY(key, world)) {
        key->name[0] = (char)('a' + (key - world->keys));
        key->slot = slot_of_name(bytes_of_text(key->name));
        key->owner = key->slot % SHARDS;
    }
    for (unsigned i = 0; i < SHARDS; i++) {
        fail_over(world, i);
        world->shards[i].beat.is_ok = true;
        world->shards[i].beat.keys = KEYS;
        slot_set_add(&world->shards[i].beat.owned, i); // A shard without slots may be a lost one.
        buffer_append_text(&world->shards[i].log, "PING\r\n");
        replicate(world, i);
    }
    for (unsigned i = 0; i < FOLLOWERS; i++)
        restart(world, &world->processes[i], keys);
    return world;
}

static void world_destroy(struct world *world) {
    for (unsigned i = 0; i < SHARDS; i++)
        buffer_deinit(&world->shards[i].log);
    for (unsigned i = 0; i < FOLLOWERS; i++) {
        follower_deinit(&world->processes[i].follower);
        for (unsigned stream = 0; stream < STEPS; stream++)
            buffer_deinit(&world->processes[i].streams[stream]);
    }
    mem_free(world);
}

Test(follower, no_write_is_repeated_or_skipped_and_the_clusters_end_equal) {
    struct command_keys *keys = fixture_command_keys();
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        struct world *world = world_create(seed, keys);
        for (unsigned i = 0; i < STEPS; i++)
            step(world);
        world->is_calm = true;
        for (EACH_KEY(key, world))
            if (key->is_open) move(world, key);
        for (unsigned i = 0; i < 60; i++)
            run_round(&world->processes[i / SHARDS % FOLLOWERS], i % SHARDS);
        for (EACH_KEY(key, world))
            cr_assert_eq(key->standby.value, key->value, "seed %u", seed);
        cr_assert_gt(world->applied, 0, "seed %u", seed);
        world_destroy(world);
    }
    command_keys_destroy(keys);
}
