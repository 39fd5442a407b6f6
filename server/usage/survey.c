/* One survey of the keys.
 *
 * The keys of keyspace/large_keys.h are all measured. Of the others the survey visits the same range
 * of hash values in each slot, which is a uniform sample that can be read bucket by bucket. It widens
 * the range while it has time, so a small data set is visited completely.
 *
 * A key that the sample finds does not join the large keys, unless it is huge. The keys that are left
 * would otherwise be concentrated in the ranges that earlier surveys have not visited, and the next
 * sample would not be uniform. The largest keys of the previous report are measured again instead.
 *
 * The survey never waits for a slot, and holds one for a few hundred keys at most. It returns to locked
 * slots at the end.
 */
#include <stdlib.h>
#include <time.h>

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/base/slot_set.h"
#include "server/dispatch/stats/key_time.h"
#include "server/dispatch/stats/unseen_reads.h"
#include "server/keyspace/access.h"
#include "server/keyspace/key.h"
#include "server/keyspace/large_keys.h"
#include "server/types/timeseries/timeseries.h"
#include "server/usage/usage_internal.h"

enum {
    FIRST_ROUND_KEYS = 1 << 17, /* All that a survey in the background visits. */
    THOROUGH_KEYS = 1 << 20,
    WALK_MS = 350,   /* A further round must be expected to end within this time. */
    RETRY_MS = 600,  /* Locked slots are tried until the survey is so old, */
    RETRY_MIN = 100, /* and at least so often. */
    POSTPONED_MAX = 1 << 15,
    SAMPLE_THOROUGH = 1 << 15,
    SAMPLE_BRIEF = 1 << 12,
    BUCKETS_PER_LOCK = 16,
    SAMPLE_SPACE = 512, /* For the keys of these buckets. */
    LOCK_TRIES = 64,
    WORK_US = 300, /* The thread rests after so long, so that a worker can have its processor. */
    REST_NS = 30000,
    HUGE_BYTES = 1 << 20, /* A larger key joins the large keys if the sample finds it. */
};

enum stretch_kind {
    STRETCH_SAMPLE,
    STRETCH_LISTED, /* A large key's locator, in all databases. */
    STRETCH_TOP, /* The same for a key of the previous report. It counts only for the top list. */
};

/* The keys of a slot whose orders are at least `from` and below `to`; 0 is the end. */
struct stretch {
    uint64_t from;
    uint64_t to;
    uint32_t db;
    uint16_t slot;
    enum stretch_kind kind;
};

struct survey {
    const struct survey_request *request;
    struct databases *databases;
    struct key_sample *sample;
    struct report *report;
    uint64_t *listed; /* The locators of the large keys at the start, ascending. */
    uint32_t listed_count;
    struct stretch *postponed;
    uint32_t postponed_count;
    uint8_t skipped[SLOT_COUNT / 8];
    uint64_t began_ms;
    uint64_t rest_at_ticks;
    int64_t wall_ms;
    double all_ticks; /* The recent command time. */
    bool has_turn;
    bool is_aborted;

    /* Of the stretch that is being visited. */
    struct stretch at;
    uint64_t largest_bytes;
};

/* -- reports -- */

struct report *report_ref(struct report *report) {
    if (report != NULL) atomic_fetch_add(&report->refs, 1);
    return report;
}

void report_unref(struct report *report) {
    if (report == NULL || atomic_fetch_sub(&report->refs, 1) > 1) return;
    enum ledger_account previous = ledger_enter(LEDGER_CLIENTS);
    for (uint32_t i = 0; i < report->top_count; i++)
        mem_free((void *)report->top[i].name.data);
    mem_free(report->top);
    pattern_list_deinit(&report->patterns);
    pattern_list_deinit(&report->redacted);
    mem_free(report);
    ledger_leave(previous);
}

static bool belongs_to_top(const struct survey *survey, uint64_t bytes) {
    const struct report *report = survey->report;
    return report->top_count < survey->request->top_cap ||
           bytes > report->top[report->top_count - 1].bytes;
}

static bool is_in_top(const struct report *report, uint64_t locator, uint32_t db) {
    for (uint32_t i = 0; i < report->top_count; i++) {
        if (report->top[i].locator == locator && report->top[i].db == db) return true;
    }
    return false;
}

/* Copies the name. */
static void add_to_top(struct survey *survey, struct top_key key) {
    struct report *report = survey->report;
    if (report->top_count == survey->request->top_cap)
        mem_free((void *)report->top[--report->top_count].name.data);
    key.is_cut |= key.name.len > TOP_NAME_MAX;
    key.name.len = min_u64(key.name.len, TOP_NAME_MAX);
    key.name.data = (const uint8_t *)bytes_copy_text(key.name);
    uint32_t at = report->top_count++;
    for (; at > 0 && report->top[at - 1].bytes < key.bytes; at--)
        report->top[at] = report->top[at - 1];
    report->top[at] = key;
}

/* -- pace -- */

static void take_turn(struct survey *survey) {
    const struct survey_request *request = survey->request;
    turn_begin(request->turn);
    survey->has_turn = true;
    survey->is_aborted |=
        atomic_load(request->is_stopping) ||
        (dispatcher_admission(request->modules->dispatcher) & ADMISSION_LOADING) != 0;
}

static void end_turn(struct survey *survey) {
    turn_end(survey->request->turn);
    survey->has_turn = false;
}

/* No slot is locked. */
static void rest(struct survey *survey) {
    bool had_turn = survey->has_turn;
    if (had_turn) end_turn(survey);
    while (had_turn && !key_sample_has_space(survey->sample, SAMPLE_SPACE))
        key_sample_thin(survey->sample);
    nanosleep(&(struct timespec){.tv_nsec = REST_NS}, NULL);
    if (had_turn) take_turn(survey);
    survey->rest_at_ticks = clock_ticks() + (uint64_t)(WORK_US * clock_ticks_per_us());
}

static void rest_if_due(void *arg) {
    struct survey *survey = arg;
    if (clock_ticks() >= survey->rest_at_ticks ||
        (survey->has_turn && (turn_should_yield(survey->request->turn) ||
                              !key_sample_has_space(survey->sample, SAMPLE_SPACE))))
        rest(survey);
}

/* -- keys -- */

static int compare_locators(const void *a, const void *b) {
    uint64_t left = *(const uint64_t *)a;
    uint64_t right = *(const uint64_t *)b;
    return left < right ? -1 : left > right;
}

static uint64_t order_of(const struct survey *survey, const struct record *record) {
    const struct table_hasher *hasher = databases_hasher(survey->databases);
    return hasher->order(hasher->state, record_key(record));
}

static uint64_t locator_of(const struct survey *survey, const struct record *record) {
    return large_keys_locator(survey->at.slot, order_of(survey, record));
}

/* A listed key counts by its locator while it is large, and otherwise like any other key. */
static bool counts_here(struct survey *survey, const struct record *record, uint64_t bytes) {
    if (survey->at.kind == STRETCH_TOP)
        return !is_in_top(survey->report, locator_of(survey, record), survey->at.db);
    if (bytes < LARGE_KEY_MIN_BYTES) return survey->at.kind == STRETCH_SAMPLE;
    if (survey->at.kind == STRETCH_LISTED) return true;
    uint64_t locator = locator_of(survey, record);
    if (bsearch(&locator, survey->listed, survey->listed_count, sizeof(locator),
                compare_locators) != NULL)
        return false;
    if (bytes >= HUGE_BYTES) large_keys_offer(survey->databases, locator, bytes);
    return true;
}

static enum key_use use_of(const struct survey *survey, const struct record *record) {
    // A clock that is slightly ahead of the survey's looks like the longest idle time.
    int64_t idle_ms = access_idle_ms(record, survey->wall_ms + 60000) - 60000;
    if (idle_ms < (int64_t)KEY_IDLE_SECONDS * 1000) return KEY_USE_RECENT;
    // TS.MRANGE and TS.MGET reach a series through the index of labels.
    if (record_type(record) == RECORD_TIMESERIES) return KEY_USE_UNKNOWN;
    return unseen_reads_has(survey->request->modules->dispatcher, order_of(survey, record),
                            survey->wall_ms)
               ? KEY_USE_RECENT
               : KEY_USE_IDLE;
}

static void visit_key(void *arg, struct record *record) {
    struct survey *survey = arg;
    uint64_t bytes = key_memory_used(survey->databases, record);
    if (!counts_here(survey, record, bytes)) return;
    survey->largest_bytes = max_u64(survey->largest_bytes, bytes);
    const struct offered_key key = {
        .name = record_key(record),
        .db = survey->at.db,
        .bytes = bytes,
        .has_ttl = record_has_deadline(record),
        .use = use_of(survey, record),
        .is_certain = survey->at.kind == STRETCH_LISTED,
    };
    if (survey->at.kind != STRETCH_TOP) key_sample_offer(survey->sample, &key);
    if (!belongs_to_top(survey, bytes)) return;
    if (key.has_ttl && record_deadline_ms(record) <= survey->wall_ms) return;
    const struct data_type *type = databases_type(survey->databases, record);
    add_to_top(survey, (struct top_key){.name = key.name,
                                        .has_ttl = key.has_ttl,
                                        .db = key.db,
                                        .locator = locator_of(survey, record),
                                        .type = type->name,
                                        .bytes = bytes,
                                        .elements = type->element_count(record)});
}

/* -- stretches -- */

static bool try_lock(struct slot_lock *lock) {
    for (int i = 0; i < LOCK_TRIES; i++) {
        if (slot_lock_holder(lock) == 0 && slot_lock_try(lock)) return true;
    }
    return false;
}

/* NULL: the database has no keys in the slot, which is locked. */
static const struct table *table_at(const struct survey *survey) {
    const struct stretch *at = &survey->at;
    if (databases_slot_count(survey->databases, at->db, at->slot) == 0) return NULL;
    return keyspace_table(databases_keyspace(survey->databases, at->db, at->slot), at->slot);
}

/* Measures the keys of a locator, and corrects its entry if it has one. The slot is locked. */
static void visit_locator(struct survey *survey) {
    struct stretch *at = &survey->at;
    survey->largest_bytes = 0;
    DATABASES_EACH (survey->databases, db) {
        at->db = db;
        const struct table *table = table_at(survey);
        if (table != NULL)
            table_walk(table, at->from, at->to, databases_hasher(survey->databases), visit_key,
                       survey);
    }
    if (at->kind == STRETCH_LISTED)
        large_keys_offer(survey->databases, large_keys_locator(at->slot, at->from),
                         survey->largest_bytes);
}

/* Visits the next buckets. True: the stretch has more. The slot is locked. */
static bool visit_buckets(struct survey *survey) {
    struct stretch *at = &survey->at;
    const struct table *table = table_at(survey);
    if (table == NULL) return false;
    uint64_t end = table_place_after(table, at->from, BUCKETS_PER_LOCK);
    if (end - 1 >= at->to - 1) end = at->to;
    table_walk(table, at->from, end, databases_hasher(survey->databases), visit_key, survey);
    at->from = end;
    return end != at->to;
}

/* False: the slot is locked, and `survey->at` is what remains of the stretch. */
static bool try_stretch(struct survey *survey, struct stretch stretch) {
    struct slot_lock *lock = &databases_slot(survey->databases, stretch.slot)->lock;
    survey->at = stretch;
    for (bool has_more = true; has_more;) {
        rest_if_due(survey);
        if (survey->is_aborted || databases_is_hidden(survey->databases, stretch.slot)) break;
        if (!try_lock(lock)) return false;
        if (stretch.kind != STRETCH_SAMPLE) visit_locator(survey);
        has_more = stretch.kind == STRETCH_SAMPLE && visit_buckets(survey);
        slot_lock_release(lock);
    }
    return true;
}

static void note_skipped(struct survey *survey, uint16_t slot) {
    survey->report->skipped_slots += !slot_bits_has(survey->skipped, slot);
    slot_bits_add(survey->skipped, slot);
}

static void visit_stretch(struct survey *survey, struct stretch stretch) {
    if (try_stretch(survey, stretch)) return;
    uint32_t count = survey->postponed_count;
    if (count == POSTPONED_MAX) return note_skipped(survey, stretch.slot);
    if ((count & (count - 1)) == 0)
        survey->postponed =
            mem_realloc(survey->postponed, max_u64(1, 2 * (uint64_t)count) * sizeof(stretch));
    survey->postponed[survey->postponed_count++] = survey->at;
}

/* Counts a key of a skipped slot by an earlier measurement. Only the top list shows that it was
 * not counted before, so a key that is too small for it merely keeps its pattern in the report. */
static void add_skipped_key(struct survey *survey, const struct top_key *key) {
    const struct offered_key offered = {.name = key->name,
                                        .db = key->db,
                                        .bytes = key->bytes,
                                        .has_ttl = key->has_ttl,
                                        .is_certain = true};
    if (is_in_top(survey->report, key->locator, key->db)) return;
    if (!belongs_to_top(survey, key->bytes))
        return key_sample_add_time(survey->sample, &offered, 0);
    key_sample_offer(survey->sample, &offered);
    add_to_top(survey, *key);
}

static void take_from_command(void *arg, const struct held_key *key) {
    struct survey *survey = arg;
    if (!slot_bits_has(survey->skipped, key->slot)) return;
    size_t name_len = min_u64(key->name_len, sizeof(key->name));
    add_skipped_key(survey, &(struct top_key){.name = bytes_of(key->name, name_len),
                                              .is_cut = name_len < key->name_len,
                                              .has_ttl = key->has_ttl,
                                              .db = key->db,
                                              .locator = key->locator,
                                              .type = key->type,
                                              .bytes = key->bytes,
                                              .elements = key->elements});
}

static void take_from_previous(struct survey *survey, uint64_t locator) {
    const struct report *previous = survey->request->previous;
    for (uint32_t i = 0; previous != NULL && i < previous->top_count; i++) {
        if (previous->top[i].locator == locator) add_skipped_key(survey, &previous->top[i]);
    }
}

static void visit_postponed(struct survey *survey) {
    for (uint32_t tries = 0; survey->postponed_count > 0; tries++) {
        uint32_t left = 0;
        for (uint32_t i = 0; i < survey->postponed_count; i++) {
            if (!try_stretch(survey, survey->postponed[i])) survey->postponed[left++] = survey->at;
        }
        survey->postponed_count = left;
        if (tries >= RETRY_MIN && clock_monotonic_ms() >= survey->began_ms + RETRY_MS) break;
        rest(survey);
    }
    for (uint32_t i = 0; i < survey->postponed_count; i++)
        note_skipped(survey, survey->postponed[i].slot);
    key_time_each_held(survey->request->modules->dispatcher, take_from_command, survey);
    for (uint32_t i = 0; i < survey->postponed_count; i++) {
        const struct stretch *stretch = &survey->postponed[i];
        if (stretch->kind == STRETCH_LISTED)
            take_from_previous(survey, large_keys_locator(stretch->slot, stretch->from));
    }
}

/* -- the walk -- */

static void visit_large_keys(struct survey *survey) {
    for (uint32_t i = 0; i < survey->listed_count && !survey->is_aborted; i++) {
        struct stretch stretch = {.slot = large_keys_slot(survey->listed[i]),
                                  .kind = STRETCH_LISTED};
        large_keys_orders(survey->listed[i], &stretch.from, &stretch.to);
        visit_stretch(survey, stretch);
    }
}

/* Keeps the keys that earlier samples have found in the top list. A locked key drops out. */
static void visit_previous_top(struct survey *survey) {
    const struct report *previous = survey->request->previous;
    for (uint32_t i = 0; previous != NULL && i < previous->top_count; i++) {
        uint64_t locator = previous->top[i].locator;
        if (is_in_top(survey->report, locator, previous->top[i].db)) continue;
        struct stretch stretch = {.slot = large_keys_slot(locator), .kind = STRETCH_TOP};
        large_keys_orders(locator, &stretch.from, &stretch.to);
        (void)try_stretch(survey, stretch);
    }
}

/* Visits the orders from `from` to just before `to` in all slots. They may wrap around. */
static void visit_range(struct survey *survey, uint64_t from, uint64_t to) {
    const struct databases *databases = survey->databases;
    bool wraps = to != 0 && to <= from;
    DATABASES_EACH (databases, db) {
        for (unsigned slot = databases_next_slot(databases, db, 0);
             slot < SLOT_COUNT && !survey->is_aborted;
             slot = databases_next_slot(databases, db, slot + 1)) {
            visit_stretch(
                survey, (struct stretch){from, wraps ? 0 : to, db, (uint16_t)slot, STRETCH_SAMPLE});
            if (wraps)
                visit_stretch(survey, (struct stretch){0, to, db, (uint16_t)slot, STRETCH_SAMPLE});
        }
    }
}

/* Returns the part of the keys that it has visited. */
static double walk(struct survey *survey, struct rng *rng) {
    double key_count = (double)data_version_read(survey->request->modules).keys;
    if (key_count <= FIRST_ROUND_KEYS) {
        visit_range(survey, 0, 0);
        return 1;
    }
    double most = (survey->request->is_thorough ? THOROUGH_KEYS : FIRST_ROUND_KEYS) / key_count;
    const uint64_t first = rng_next(rng);
    const uint64_t began_us = clock_monotonic_us();
    uint64_t from = first;
    double visited = 0;
    for (double next = FIRST_ROUND_KEYS / key_count; next > visited * 1.2 && !survey->is_aborted;) {
        uint64_t to = next >= 1 ? first : first + (uint64_t)(next * 0x1p64);
        visit_range(survey, from, to);
        if (next >= 1) return 1;
        from = to;
        visited = next;
        uint64_t now_us = clock_monotonic_us();
        double left_us = (double)sub_or_zero((survey->began_ms + WALK_MS) * 1000, now_us);
        next = visited * (1 + 0.8 * left_us / (double)(now_us - began_us + 1));
        if (next > most) next = most;
        if (next >= 1) next = 2; // The rest is worth a round, however small it is.
    }
    return visited;
}

/* -- time -- */

/* A key whose slot is locked counts as missing. */
static void add_time(void *arg, const struct key_time_sample *sample) {
    struct survey *survey = arg;
    survey->all_ticks += (double)sample->ticks;
    if (!sample->has_key || sample->ticks == 0) return;
    struct offered_key key = {.name = sample->name, .db = sample->db};
    struct key place;
    key_init(&place, survey->databases, key.db, key.name);
    uint16_t slot = place.slot;
    struct slot_lock *lock = &databases_slot(survey->databases, slot)->lock;
    survey->at = (struct stretch){.db = key.db, .slot = slot};
    if (!databases_is_hidden(survey->databases, slot) && try_lock(lock)) {
        const struct table *table = table_at(survey);
        const struct record *record =
            table == NULL ? NULL : table_find(table, key.name, place.order);
        if (record != NULL) {
            key.bytes = key_memory_used(survey->databases, record);
            key.has_ttl = record_has_deadline(record);
        }
        slot_lock_release(lock);
    }
    key_sample_add_time(survey->sample, &key, (double)sample->ticks);
}

/* -- the whole -- */

static uint32_t choose_sample_cap(bool is_thorough) {
    uint64_t wanted =
        (uint64_t)(is_thorough ? SAMPLE_THOROUGH : SAMPLE_BRIEF) * KEY_SAMPLE_BYTES_PER_KEY;
    uint64_t bytes = min_u64(pressure_cap(LEDGER_CLIENTS, 4 * wanted) / 4,
                             pressure_headroom(PRESSURE_WORK, 2 * wanted) / 2);
    return (uint32_t)max_u64(min_u64(bytes, wanted) / KEY_SAMPLE_BYTES_PER_KEY, SAMPLE_BRIEF);
}

static void estimate(struct survey *survey, double visited) {
    double all_ticks = survey->all_ticks;
    struct pattern_list *patterns = &survey->report->patterns;
    key_sample_estimate(survey->sample, visited, (struct pattern_pause){rest_if_due, survey},
                        patterns);
    for (uint32_t i = 0; all_ticks > 0 && i < patterns->count; i++)
        patterns->items[i].usage.time /= all_ticks;
    survey->report->time_us = all_ticks / clock_ticks_per_us();
    pattern_list_find_overlaps(patterns);
    take_turn(survey);
    idleness_qualify(survey->request->modules, survey->wall_ms, survey->report);
    end_turn(survey);
}

struct report *survey_run(const struct survey_request *request) {
    const struct command_modules *modules = request->modules;
    struct rng rng;
    rng_seed_from_os(&rng);
    struct survey survey = {
        .request = request,
        .databases = modules->databases,
        .sample = key_sample_create(choose_sample_cap(request->is_thorough), rng_next(&rng)),
        .report = mem_alloc_zero(sizeof(struct report)),
        .listed = mem_alloc(LARGE_KEYS_MAX * sizeof(uint64_t)),
        .began_ms = clock_monotonic_ms(),
        .wall_ms = (int64_t)clock_wall_ms(),
    };
    struct report *report = report_ref(survey.report);
    report->top = mem_alloc(request->top_cap * sizeof(*report->top));
    survey.listed_count = large_keys_list(survey.databases, survey.listed);

    take_turn(&survey);
    if (!survey.is_aborted) key_time_each(modules->dispatcher, add_time, &survey);
    visit_large_keys(&survey);
    double visited = survey.is_aborted ? 0 : walk(&survey, &rng);
    visit_postponed(&survey);
    if (visited < 1) visit_previous_top(&survey);
    end_turn(&survey);

    mem_free(survey.postponed);
    mem_free(survey.listed);
    if (!survey.is_aborted) estimate(&survey, visited);
    key_sample_destroy(survey.sample);
    if (!survey.is_aborted) return report;
    report_unref(report);
    return NULL;
}
