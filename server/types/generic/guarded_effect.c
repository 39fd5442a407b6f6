#include "server/types/generic/guarded_effect.h"

#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/dispatch/modules.h"

/* ARGV holds commands, each after its number of arguments. The others run only if the first
 * one fails. */
static const char script[] =
    "local i=1 while ARGV[i] do local n=i+ARGV[i] "
    "local r=redis.pcall(unpack(ARGV,i+1,n)) "
    "if i==1 and not(type(r)=='table' and r.err) then return end i=n+1 end";

static void add_argument(struct guarded_effect *effect, struct bytes argument) {
    buffer_append_bytes(&effect->text, argument);
    buffer_append(&effect->lengths, &argument.len, sizeof(argument.len));
}

static void add_command(struct guarded_effect *effect, const struct bytes *argv, uint32_t argc) {
    char digits[NUMBER_TEXT_MAX];
    add_argument(effect, bytes_of(digits, number_format_u64(argc, digits)));
    add_argument(effect,
                 command_table_name_now(context_modules(effect->context)->commands, argv[0]));
    for (uint32_t i = 1; i < argc; i++)
        add_argument(effect, argv[i]);
}

/* Where EVAL is renamed or removed, the replicas probably lack it too, and an unknown command would
 * make them discard the whole transaction. */
static bool has_eval(const struct command_context *context) {
    return command_table_find(context_modules(context)->commands, BYTES_LITERAL("EVAL")) != NULL;
}

bool guarded_effect_is_needed(const struct command_context *context) {
    return context->is_journaled && journal_has_foreign_readers(context_modules(context)->journal);
}

static void begin(struct guarded_effect *effect, struct command_context *context, struct bytes key,
                  const struct bytes *argv, uint32_t argc, bool is_own) {
    *effect = (struct guarded_effect){.context = context, .key = key, .form = GUARD_DONE};
    bool is_guarded =
        guarded_effect_is_needed(context) || (is_own && context_log_own_effects(context));
    if (!is_guarded) {
        context_propagate(context, argv, argc);
        return;
    }
    context_propagate_nothing(context);
    effect->form = has_eval(context) ? GUARD_SCRIPT : GUARD_FALLBACK_ONLY;
    if (effect->form == GUARD_SCRIPT) add_command(effect, argv, argc);
}

void guarded_effect_begin(struct guarded_effect *effect, struct command_context *context,
                          struct bytes key, const struct bytes *argv, uint32_t argc) {
    begin(effect, context, key, argv, argc, false);
}

void guarded_effect_add_fallback(struct guarded_effect *effect, const struct bytes *argv,
                                 uint32_t argc) {
    if (effect->form == GUARD_SCRIPT) add_command(effect, argv, argc);
    if (effect->form == GUARD_FALLBACK_ONLY) context_propagate(effect->context, argv, argc);
}

void guarded_effect_end(struct guarded_effect *effect) {
    if (effect->form != GUARD_SCRIPT) return;
    const struct bytes head[] = {BYTES_LITERAL("EVAL"), bytes_of_text(script), BYTES_LITERAL("1"),
                                 effect->key};
    size_t count = effect->lengths.len / sizeof(size_t);
    struct bytes *argv = mem_alloc((ARRAY_COUNT(head) + count) * sizeof(*argv));
    memcpy(argv, head, sizeof(head));
    const uint8_t *at = effect->text.data;
    for (size_t i = 0; i < count; i++) {
        size_t len = 0;
        memcpy(&len, effect->lengths.data + i * sizeof(len), sizeof(len));
        argv[ARRAY_COUNT(head) + i] = bytes_of(at, len);
        at += len;
    }
    context_propagate(effect->context, argv, (uint32_t)(ARRAY_COUNT(head) + count));
    mem_free(argv);
    buffer_deinit(&effect->text);
    buffer_deinit(&effect->lengths);
}

void guarded_effect_propagate(struct command_context *context, struct bytes key,
                              const struct bytes *argv, uint32_t argc) {
    struct guarded_effect effect;
    begin(&effect, context, key, argv, argc, false);
    guarded_effect_end(&effect);
}

void guarded_effect_propagate_own(struct command_context *context, struct bytes key,
                                  const struct bytes *argv, uint32_t argc) {
    struct guarded_effect effect;
    begin(&effect, context, key, argv, argc, true);
    guarded_effect_end(&effect);
}
