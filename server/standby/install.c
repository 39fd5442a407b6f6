/* Replaces the keys of a large slot by its staged copy, in steps between which other slots are served.
 * It needs no follower, and outlasts a promotion. The slot's clients wait (invariant 8), and so do
 * planned changes. They pause writes meanwhile, so the steps go on during such a pause. */
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/own_commands.h"
#include "server/resp/request.h"
#include "server/standby/standby_internal.h"
#include "server/upkeep/deletion.h"
#include "server/waiting/session_host.h"

enum { STEP_BYTES = 256 << 10, STEP_KEYS = 4096, ABANDONED_MS = 60000, BRAKED_MS = 20 };
enum { MEMORY_WAIT_MS = 5000, HEAD_BYTES = 64 };

/* Returns the length of the whole commands at the beginning, and what the next one needs. */
static size_t measure_commands(struct bytes text, size_t *out_need) {
    static const struct request_limits limits = {UINT64_MAX / 4, true};
    struct request parsed = {0};
    size_t at = 0;
    for (size_t len; at < text.len && request_parse(&parsed, bytes_from(text, at), &limits, &len,
                                                    out_need) == REQUEST_COMPLETE;)
        at += len;
    request_deinit(&parsed);
    return at;
}

/* The follower begins a copy with a SELECT of its highest database. False after an error reply. */
static bool check_head(struct command_context *context, struct stage *stage,
                       const struct slot_set *slots) {
    size_t need;
    size_t count;
    if (stage->len == 0) return true;
    if (!stage_take(context, stage, HEAD_BYTES)) return false;
    struct bytes head = buffer_view(&stage->taken);
    head.len = measure_commands(head, &need);
    return effects_check(context, slots, head, 0, &count);
}

bool install_begin(struct command_context *context, struct stage *stage,
                   const struct advance *advance) {
    // A full node gives up a complete slot only if the source has shrunk. The position's count is
    // that of a heartbeat, and lacks the keys that came after it.
    uint64_t former_keys =
        max_u64(advance->expected.keys, standby_count_keys(context, &advance->slots));
    bool may_help = stage->len == 0 || advance->next.keys < former_keys ||
                    !position_is_complete(&advance->expected, advance->next.link);
    if (!may_help && !standby_admit_copy(context, &advance->slots, stage->len)) return false;
    if (!check_head(context, stage, &advance->slots)) return false;
    stage->is_installing = stage->has_old_keys = true;
    stage->advance = *advance;
    stage->advance.expected = advance->next;
    stage->advance.expected.state = POSITION_PARTIAL;
    slot_set_add_all(&context_modules(context)->cluster->standby.installing, &advance->slots);
    standby_set_positions(context, &advance->slots, stage->advance.expected);
    standby_propagate_positions(context, &advance->slots);
    reply_simple(context->reply, "INSTALLING");
    return true;
}

/* False: there were none. */
static bool delete_old_keys(struct command_context *context, const struct slot_set *slots) {
    SLOT_SET_FOR_EACH (slot, slots) {
        if (databases_slot_keys(context->databases, (uint16_t)slot) == 0) continue;
        upkeep_delete_slot(context->worker, context, (uint16_t)slot, STEP_KEYS);
        return true;
    }
    return false;
}

/* The old keys' memory, or that of a snapshot, may be free in a moment. */
static bool awaits_memory(const struct stage *stage) {
    return clock_monotonic_ms() < stage->used_ms + MEMORY_WAIT_MS && !standby_may_grow();
}

/* False after an error reply. */
static bool add_new_keys(struct command_context *context, struct stage *stage) {
    size_t need = 0;
    if (stage->len == 0 || awaits_memory(stage)) return true;
    stage->used_ms = clock_monotonic_ms();
    measure_commands(buffer_view(&stage->taken), &need);
    if (!standby_admit_growth(context) ||
        !stage_take(context, stage, sub_or_zero(need, stage->taken.len) + STEP_BYTES))
        return false;
    struct bytes text = buffer_view(&stage->taken);
    if (!spool_is_empty(&stage->spool)) text.len = measure_commands(text, &need);
    struct buffer commands = stage->taken;
    stage->taken = (struct buffer){0};
    if (text.len < commands.len)
        buffer_append(&stage->taken, text.data + text.len, commands.len - text.len);
    // As in a load, a value that does not fit beside its payload is read from a file.
    bool lacks_room =
        text.len > pressure_share(SHARE_UNASKED) && !pressure_fits(PRESSURE_WORK, 2 * text.len);
    struct spill_mapping *mapping = lacks_room ? spill_mapping_create(&text) : NULL;
    if (mapping != NULL) buffer_deinit(&commands);
    size_t count;
    bool has_run = effects_check(context, &stage->advance.slots, text, stage->db, &count) &&
                   effects_run(context, &stage->advance.slots, text, &stage->db);
    spill_mapping_destroy(mapping);
    buffer_deinit(&commands);
    return has_run;
}

/* Replies. False: it was the last step. */
static bool take_step(struct command_context *context, struct stage *stage) {
    const struct advance *advance = &stage->advance;
    const char *conflict = advance_find_conflict(context, advance);
    if (conflict != NULL) {
        reply_error(context->reply, conflict);
        return false;
    }
    const struct standby_state *state = &context_modules(context)->cluster->standby;
    STANDBY_INVARIANT(8, state->guards_slots &&
                             slot_set_contains(&state->installing, &advance->slots));
    context->sees_expired = true;
    stage->has_old_keys = stage->has_old_keys && delete_old_keys(context, &advance->slots);
    if (stage->has_old_keys) stage->used_ms = clock_monotonic_ms();
    if (!stage->has_old_keys && !add_new_keys(context, stage)) return false;
    reply_ok(context->reply);
    if (stage->has_old_keys || !spool_is_empty(&stage->spool) || stage->taken.len > 0) return true;
    standby_set_positions(context, &advance->slots, advance->next);
    standby_propagate_positions(context, &advance->slots);
    return false;
}

static bool is_stopped(const struct command_modules *modules) {
    uint64_t end_ms;
    return (dispatcher_admission(modules->dispatcher) & ADMISSION_PAUSE_ALL) != 0 ||
           dispatcher_pause_reason(modules->dispatcher, &end_ms) == PAUSE_BY_COMMAND;
}

static struct stage *find_due(const struct cluster *cluster) {
    struct stage *stage = cluster->standby.stages;
    while (stage != NULL && !stage->is_installing &&
           clock_monotonic_ms() < stage->used_ms + ABANDONED_MS)
        stage = stage->next;
    return stage;
}

void standby_command_install(struct command_context *context) {
    const struct command_modules *modules = context_modules(context);
    if (context->session->kind != SESSION_INTERNAL)
        return reply_error(context->reply, "ERR STANDBY INSTALL is only for the server itself");
    struct stage *stage = find_due(modules->cluster);
    if (stage == NULL || !stage->is_installing) {
        if (stage != NULL) stage_remove(modules->cluster, stage);
        return reply_ok(context->reply);
    }
    if (is_stopped(modules)) return reply_ok(context->reply);
    if (take_step(context, stage)) return;
    slot_set_remove_all(&modules->cluster->standby.installing, &stage->advance.slots);
    stage_remove(modules->cluster, stage);
    standby_role_update_guard(modules->cluster);
    session_host_wake(modules->host, WAKE(WAIT_TOPOLOGY));
}

uint64_t install_continue(struct command_modules *modules) {
    const struct stage *stage = modules->cluster == NULL ? NULL : find_due(modules->cluster);
    if (stage == NULL || is_stopped(modules)) return 0;
    unsigned slot = slot_set_next(&stage->advance.slots, 0);
    const struct bytes argv[] = {BYTES_LITERAL("STANDBY"), BYTES_LITERAL("INSTALL")};
    struct buffer reply = {0};
    dispatch_run_own(modules->node_worker, argv, ARRAY_COUNT(argv), &reply);
    if (bytes_start_with(buffer_view(&reply), "-"))
        log_warning("The standby's copy of slot %u stays incomplete: %.*s", slot,
                    BYTES_PRINTED(bytes_trim(bytes_from(buffer_view(&reply), 1))));
    buffer_deinit(&reply);
    return pressure_write_rate(true) < BRAKE_FULL_RATE || !standby_may_grow() ? BRAKED_MS : 1;
}
