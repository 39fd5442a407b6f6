#include "server/sentinel/core/sentinel.h"

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/sentinel/core/globals_internal.h"
#include "server/sentinel/core/options_internal.h"
#include "server/sentinel/core/sentinel_internal.h"

/* Sentinels that were started together drift apart: 10 to 19 ticks a second. */
#define TICKS_MIN 10u
#define TICKS_SPREAD 10u
#define FAST_TICK_MS 50u

static void begin_step(struct sentinel *s, struct sentinel_now now, struct rng *rng,
                       struct sentinel_effects *effects) {
    s->now_ms = now.mono_ms + TIME_BASE;
    s->wall_ms = now.wall_ms;
    s->rng = rng;
    s->out = effects;
    s->has_persist = false;
    sentinel_effects_clear(effects);
}

/* ---- Creation ---- */

static const uint64_t initial_periods_ms[PERIOD_COUNT] = {
    [PERIOD_INFO] = 10000,         [PERIOD_PING] = 1000,        [PERIOD_ASK] = 1000,
    [PERIOD_PUBLISH] = 2000,       [PERIOD_DOWN_AFTER] = 30000, [PERIOD_FAILOVER_TIMEOUT] = 180000,
    [PERIOD_TILT_TRIGGER] = 2000,  [PERIOD_TILT] = 30000,       [PERIOD_RECONF_TIMEOUT] = 10000,
    [PERIOD_RECONNECT] = 15000,    [PERIOD_ELECTION] = 10000,   [PERIOD_SCRIPT_RUN] = 60000,
    [PERIOD_SCRIPT_RETRY] = 30000,
};

static struct sentinel *create_empty(const struct sentinel_options *options) {
    struct sentinel *s = mem_alloc_zero(sizeof(*s));
    s->port = options->port;
    if (options->own_password != NULL)
        text_set(&s->own_password, bytes_of_text(options->own_password));
    s->denies_scripts_reconfig = true;
    s->log_level = options->log_level;
    s->is_executable = options->is_executable;
    s->context = options->context;
    memcpy(s->periods_ms, initial_periods_ms, sizeof(s->periods_ms));
    return s;
}

/* An epoch is at least as new as what was voted or promoted in it, whatever became of its line. */
static void raise_epoch(struct sentinel *s) {
    for (size_t i = 0; i < s->shard_count; i++) {
        const struct shard *shard = s->shards[i];
        if (shard->leader_epoch > s->current_epoch) s->current_epoch = shard->leader_epoch;
        if (shard->config_epoch > s->current_epoch) s->current_epoch = shard->config_epoch;
    }
}

enum status sentinel_create(const struct sentinel_options *options, struct sentinel_now now,
                            struct rng *rng, struct sentinel_effects *effects,
                            struct sentinel **out, size_t *out_bad_line, const char **out_error) {
    struct sentinel *s = create_empty(options);
    begin_step(s, now, rng, effects);
    effects->tick_after_ms = 1;
    const char *problem = read_lines(s, options->lines, options->line_count, out_bad_line);
    if (problem != NULL) {
        *out_error = problem;
        sentinel_destroy(s);
        return STATUS_BAD_FORMAT;
    }
    raise_epoch(s);
    if (s->id[0] == 0) {
        rng_hex(rng, s->id, SENTINEL_ID_LENGTH);
        persist(s);
    }
    for (size_t i = 0; i < s->shard_count; i++)
        event_with(s->shards[i]->primary, LOG_LEVEL_WARNING, "+monitor", "quorum %llu",
                   (unsigned long long)s->shards[i]->options.quorum);
    s->out = NULL;
    *out = s;
    return STATUS_OK;
}

/* Links are closed with effects, which nobody wants any more. */
void sentinel_destroy(struct sentinel *s) {
    if (s == NULL) return;
    struct sentinel_effects unwanted;
    sentinel_effects_init(&unwanted);
    s->out = &unwanted;
    for (size_t i = 0; i < s->shard_count; i++)
        shard_destroy(s->shards[i]);
    sentinel_effects_deinit(&unwanted);
    for (size_t i = 0; i < s->held_count; i++) {
        buffer_deinit(&s->held[i].text);
        buffer_deinit(&s->held[i].text_if_lost);
    }
    events_deinit(s);
    scripts_deinit(s);
    char *texts[] = {s->own_password, s->announce_ip, s->peer_user, s->peer_password};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
        mem_free(texts[i]);
    mem_free(s->held);
    mem_free(s->wires);
    mem_free(s->shards);
    mem_free(s);
}

/* ---- Ticks ---- */

/* A process that stood still knows nothing of what happened meanwhile: it watches for a while
 * before it calls anybody down. */
static void check_stall(struct sentinel *s) {
    if (s->tick_ms == 0 || age_ms(s, s->tick_ms) <= s->periods_ms[PERIOD_TILT_TRIGGER]) return;
    s->tilt_count += s->tilt_ms == 0;
    s->tilt_ms = s->tick_ms = s->now_ms;
    event_plain(s, LOG_LEVEL_WARNING, "+tilt", "#tilt mode entered");
}

static void end_tilt(struct sentinel *s) {
    if (s->tilt_ms == 0 || age_ms(s, s->tilt_ms) <= s->periods_ms[PERIOD_TILT]) return;
    s->tilt_ms = 0;
    event_plain(s, LOG_LEVEL_WARNING, "-tilt", "#tilt mode exited");
}

static void tick_instance(struct instance *instance) {
    link_tick(instance);
    send_periodic(instance);
}

static void tick_shard(struct shard *shard) {
    tick_instance(shard->primary);
    for (size_t i = 0; i < shard->replicas.count; i++)
        tick_instance(shard->replicas.items[i]);
    for (size_t i = 0; i < shard->peers.count; i++)
        tick_instance(shard->peers.items[i]);
    end_introductions(shard);
    for (size_t i = 0; i < shard->unverified.count; i++)
        tick_instance(shard->unverified.items[i]);
    shard_advance(shard);
    if (shard->sentinel->tilt_ms != 0) return;
    fence_if_cut_off(shard);
    settle_dispute(shard);
    forget_the_gone(shard);
}

static void end_pause(struct shard *shard) {
    if (shard->paused_until_ms == 0 || shard->paused_until_ms > shard->sentinel->now_ms) return;
    shard->paused_until_ms = 0;
    event(shard->primary, LOG_LEVEL_WARNING, "-pause");
}

static void on_tick(struct sentinel *s) {
    s->tick_ms = s->now_ms;
    end_tilt(s);
    retry_save(s);
    for (size_t i = 0; i < s->shard_count; i++) {
        end_pause(s->shards[i]);
        tick_shard(s->shards[i]);
    }
    scripts_tick(s);
    s->out->tick_after_ms = 1000 / (TICKS_MIN + rng_below(s->rng, TICKS_SPREAD));
}

/* ---- The step ---- */

void sentinel_step(struct sentinel *s, const struct sentinel_input *input, struct sentinel_now now,
                   struct rng *rng, struct sentinel_effects *effects) {
    begin_step(s, now, rng, effects);
    check_stall(s); // Replies and messages from before a stall may arrive before the next tick.
    switch (input->type) {
    case SENTINEL_INPUT_TICK:
        on_tick(s);
        break;
    case SENTINEL_INPUT_RESOLVED:
        on_resolved(s, input->link, input->ip);
        break;
    case SENTINEL_INPUT_LINK_UP:
        on_link_up(s, input->link, input->local_ip);
        break;
    case SENTINEL_INPUT_LINK_DOWN:
        on_link_down(s, input->link, input->is_refused);
        break;
    case SENTINEL_INPUT_REPLY:
        on_reply(s, input->link, input->tag, input->reply);
        break;
    case SENTINEL_INPUT_HELLO:
    case SENTINEL_INPUT_UNVERIFIED_HELLO:
        on_hello(s, input->payload, input->type == SENTINEL_INPUT_HELLO);
        break;
    case SENTINEL_INPUT_COMMAND:
        ASSERT(input->word_count > 0);
        on_command(s, input);
        break;
    case SENTINEL_INPUT_SAVED:
        on_saved(s, input->revision, input->is_saved);
        break;
    case SENTINEL_INPUT_SCRIPT_STARTED:
        on_script_started(s, input->script, input->pid);
        break;
    case SENTINEL_INPUT_SCRIPT_ENDED:
        on_script_ended(s, input->script, input->exit_status, input->signal);
        break;
    }
    s->out = NULL;
}

/* ---- What the adapter asks ---- */

const char *sentinel_id(const struct sentinel *s) {
    return s->id;
}

bool sentinel_wants_names(const struct sentinel *s) {
    return s->resolves_names;
}

size_t sentinel_shard_count(const struct sentinel *s) {
    return s->shard_count;
}

const char *sentinel_shard_name(const struct sentinel *s, size_t index) {
    ASSERT(index < s->shard_count);
    return s->shards[index]->name;
}
