/* A model of a process that obeys rules.h, under seeded loads. It checks the invariants of
 * docs/internals/memory.md after each millisecond. DUNLIN_PRESSURE_SEEDS sets the number of seeds. */
#include <stdlib.h>

#include <criterion/criterion.h>

#include "server/base/minmax.h"
#include "server/base/pressure/brake.h"
#include "server/base/pressure/rules.h"
#include "server/base/rng.h"

enum { MB = 1 << 20, SEEDS = 100, STEPS = 5000, CLIENTS = 12, WAIT_MAX_MS = 3000, COPIES = 5 };

struct client {
    uint64_t wanted_bytes; /* 0: it does not wait. */
    uint64_t held_bytes;
    uint64_t since_ms;
};

struct model {
    unsigned seed;
    struct rng rng;
    struct pressure_facts facts;
    struct brake brake;
    struct client clients[CLIENTS];
    const struct client *overdrawn;
    bool may_evict;
    bool has_requests;
    uint64_t now_ms;
    uint64_t write_since_ms;
    uint64_t verdicts[3];
};

#define INVARIANT(number, condition)                                                               \
    do {                                                                                           \
        if (!(condition))                                                                          \
            cr_assert_fail("invariant %d, seed %u, at %u ms", number, model->seed,                 \
                           (unsigned)model->now_ms);                                               \
    } while (0)

static void add(struct model *model, int account, uint64_t bytes) {
    model->facts.totals.bytes[account] += bytes;
    model->facts.totals.used_bytes += bytes;
    model->facts.resident_bytes += bytes;
}

static void add_gaps(struct model *model, uint64_t bytes) {
    model->facts.fragmented_bytes += bytes;
    model->facts.resident_bytes += bytes;
}

static uint64_t draw(struct model *model, uint64_t share_of_limit) {
    return 1 + rng_below(&model->rng, model->facts.limit_bytes / share_of_limit);
}

static void review(struct model *model) {
    struct pressure_plan plan = rules_plan(&model->facts);
    memcpy(model->facts.bounds, plan.bounds, sizeof(plan.bounds));
    brake_report(&model->brake, BRAKE_MEMORY, plan.memory_rate, model->now_ms, 50);
    brake_report(&model->brake, BRAKE_SNAPSHOT, plan.snapshot_rate, model->now_ms, 50);
}

/* Evictions free no pages, and defragmentation is slower than the writers. */
static void apply_remedies(struct model *model) {
    const struct pressure_facts *facts = &model->facts;
    uint64_t excess = sub_or_zero(facts->totals.bytes[LEDGER_DATA], facts->bounds[LEDGER_DATA]);
    uint64_t evicted = model->may_evict ? min_u64(excess, draw(model, 100)) : 0;
    add(model, LEDGER_DATA, -evicted);
    add_gaps(model, evicted);
    add_gaps(model, -min_u64(facts->fragmented_bytes, draw(model, 250)));
}

static void run_writer(struct model *model) {
    const struct pressure_facts *facts = &model->facts;
    uint64_t waited_ms = model->now_ms - model->write_since_ms;
    INVARIANT(6, waited_ms <= BRAKE_WAIT_MAX_MS);
    if (brake_delays(brake_rate(&model->brake, true, model->now_ms), model->now_ms, waited_ms))
        return;
    model->write_since_ms = model->now_ms;
    if (facts->totals.bytes[LEDGER_DATA] <= facts->bounds[LEDGER_DATA])
        add(model, LEDGER_DATA, draw(model, 200));
}

/* The owner of an account keeps to its bound, as a primary does by dropping a replica. */
static void run_account(struct model *model) {
    int account = LEDGER_REPLICATION + (int)rng_below(&model->rng, 3);
    add(model, account, draw(model, 1000));
    for (account = LEDGER_REPLICATION; account <= LEDGER_AOF; account++) {
        uint64_t held = model->facts.totals.bytes[account];
        if (held > model->facts.bounds[account]) add(model, account, -held);
    }
}

static void add_connection(struct model *model) {
    const struct pressure_claim claim = {
        .kind = PRESSURE_CONNECTION, .bytes = draw(model, 20000), .may_evict = model->may_evict};
    enum pressure_verdict verdict = rules_judge(&model->facts, &claim);
    INVARIANT(4, verdict != PRESSURE_REFUSE || !model->may_evict);
    if (verdict != PRESSURE_GO) return;
    add(model, LEDGER_CLIENTS, claim.bytes);
    model->facts.connection_bytes += claim.bytes;
}

static void finish(struct model *model, struct client *client) {
    add(model, LEDGER_CLIENTS, -client->held_bytes);
    *client = (struct client){0};
    if (model->overdrawn != client) return;
    model->overdrawn = NULL;
    model->facts.overdraft_bytes = 0;
    rules_reserve(&model->facts, &(struct pressure_claim){.kind = PRESSURE_OVERDRAFT});
}

static enum pressure_verdict ask(struct model *model, struct client *client) {
    struct pressure_claim claim = {.bytes = client->wanted_bytes,
                                   .waited_ms = model->now_ms - client->since_ms,
                                   .may_evict = model->may_evict};
    if (model->overdrawn != client && rules_judge(&model->facts, &claim) == PRESSURE_GO)
        return PRESSURE_GO;
    if (model->overdrawn == NULL) {
        model->overdrawn = client;
        client->since_ms = model->now_ms;
    }
    claim.kind = model->overdrawn == client ? PRESSURE_OVERDRAFT : PRESSURE_BURST;
    enum pressure_verdict verdict = rules_judge(&model->facts, &claim);
    if (model->overdrawn != client || verdict == PRESSURE_REFUSE) return verdict;
    INVARIANT(5, model->now_ms - client->since_ms < WAIT_MAX_MS);
    rules_reserve(&model->facts, &claim);
    return verdict;
}

static void run_client(struct model *model, struct client *client) {
    if (client->held_bytes > 0) {
        if (rng_below(&model->rng, 20) == 0) finish(model, client);
        return;
    }
    if (client->wanted_bytes == 0) {
        if (rng_below(&model->rng, 200) != 0) return;
        *client = (struct client){draw(model, 1u << rng_below(&model->rng, 10)), 0, model->now_ms};
    }
    enum pressure_verdict verdict = ask(model, client);
    model->verdicts[verdict]++;
    if (verdict == PRESSURE_REFUSE) {
        bool is_promised =
            model->may_evict &&
            client->wanted_bytes <= COPIES * rules_share(&model->facts, SHARE_REQUEST);
        // A refused client asks again for some seconds, while others free their memory.
        INVARIANT(4, !is_promised || model->now_ms - client->since_ms < WAIT_MAX_MS);
        if (!is_promised) finish(model, client);
    } else if (verdict == PRESSURE_GO) {
        client->held_bytes = client->wanted_bytes;
        add(model, LEDGER_CLIENTS, client->held_bytes);
        if (model->overdrawn == client) model->facts.overdraft_bytes = client->held_bytes;
        review(model);
    }
}

static void simulate(struct model *model) {
    struct pressure_facts *facts = &model->facts;
    rng_seed(&model->rng, model->seed);
    facts->limit_bytes = (uint64_t)MB << (6 + rng_below(&model->rng, 8));
    facts->max_bytes = facts->limit_bytes / 100 * (50 + rng_below(&model->rng, 26));
    facts->elapsed_us = 1000;
    model->may_evict = rng_below(&model->rng, 4) != 0;
    model->has_requests = rng_below(&model->rng, 4) != 0;
    for (; model->now_ms < STEPS; model->now_ms++) {
        review(model);
        uint64_t floor =
            rules_data_floor(facts, &(struct pressure_claim){.bytes = facts->request_bytes});
        INVARIANT(2, facts->bounds[LEDGER_DATA] >= floor);
        INVARIANT(3, model->has_requests || facts->bounds[LEDGER_DATA] == facts->max_bytes);
        apply_remedies(model);
        run_writer(model);
        run_account(model);
        if (model->has_requests) add_connection(model);
        for (int i = 0; model->has_requests && i < CLIENTS; i++)
            run_client(model, &model->clients[i]);
        INVARIANT(1, facts->resident_bytes <= facts->limit_bytes);
    }
}

Test(simulation, the_invariants_hold_under_seeded_loads) {
    const char *text = getenv("DUNLIN_PRESSURE_SEEDS");
    unsigned long seeds = text == NULL ? SEEDS : strtoul(text, NULL, 10);
    bool has_all_verdicts = false;
    for (unsigned seed = 0; seed < seeds; seed++) {
        struct model model = {.seed = seed};
        simulate(&model);
        has_all_verdicts |= model.verdicts[0] > 0 && model.verdicts[1] > 0 && model.verdicts[2] > 0;
    }
    cr_assert(has_all_verdicts);
}
