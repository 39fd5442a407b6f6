/* The two ends of compaction rules in the keyspace, with TS.CREATERULE and TS.DELETERULE.
 *
 * A link is *dead* when its other end no longer names this key. Readers skip it. Only a write that
 * succeeds removes it, because replicas must do the same.
 */
#include "server/base/log.h"
#include "server/rdb/rdb_format.h"
#include "server/types/timeseries/commands/commands_internal.h"

#define ONE_SLOT_ERROR "CROSSSLOT Both keys of a compaction rule must hash to the same slot"

/* -- telling dispatch -- */

static void find_source(struct link_search *search) {
    const struct series *series = series_of(search->record);
    if (series != NULL && series_has_source(series))
        search->add(search, buffer_view(&series->links->source));
}

void links_find_for_write(struct link_search *search) {
    const struct series *series = series_of(search->record);
    for (uint32_t i = 0; series != NULL && i < series_rule_count(series); i++)
        search->add(search, buffer_view(&series->links->rules[i].destination));
}

static void find_all(struct link_search *search) {
    find_source(search);
    links_find_for_write(search);
}

void links_find_for_creation(struct link_search *search) {
    links_find_for_write(search);
    if (!search->may_be_absent) return;
    struct bytes rest = policy_text(&search->types->series);
    struct buffer name = {0};
    search->accepts_away =
        search->record != NULL; // It most likely stays, and need not have these rules.
    for (struct policy_rule policy; policy_take_rule(&rest, &policy);) {
        policy_name_destination(search->name, &policy.rule, &name);
        search->add(search, buffer_view(&name));
    }
    buffer_deinit(&name);
}

void links_find_for_latest(struct link_search *search) {
    for (uint32_t i = search->argc; i-- > 2;) {
        if (bytes_equal_text_nocase(search->argv[i], "LATEST")) return find_source(search);
    }
}

void links_find_for_info(struct link_search *search) {
    search->accepts_away = true;
    find_all(search);
}

/* -- following links -- */

struct other_end {
    struct key key;
    struct series *series; /* NULL: it is no series, or not here. */
    bool may_be_away;
    bool is_in_other_slot;
};

/* `find` is context_peek or series_find_for_write. A payload can make a series name itself. */
static struct other_end
follow(struct command_context *context, const struct key *key, const struct buffer *name,
       struct record *(*find)(struct command_context *, const struct key *)) {
    struct other_end end = {0};
    end.is_in_other_slot = !linked_key(context, key, buffer_view(name), &end.key);
    if (end.is_in_other_slot || bytes_equal(key->name, end.key.name)) return end;
    const struct record *record = find(context, &end.key);
    end.series = series_of(record);
    end.may_be_away = record == NULL && linked_key_may_be_away(context, key->slot);
    return end;
}

static bool names_source(const struct series *destination, const struct key *key) {
    return destination != NULL && series_has_source(destination) &&
           bytes_equal(buffer_view(&destination->links->source), key->name);
}

static struct rule *rule_to(const struct series *source, const struct key *key) {
    return source == NULL ? NULL : series_find_rule(source, key->name);
}

bool links_is_rule_alive(struct command_context *context, const struct key *key,
                         const struct rule *rule) {
    const struct other_end end = follow(context, key, &rule->destination, context_peek);
    return end.may_be_away || names_source(end.series, key);
}

bool links_is_source_alive(struct command_context *context, const struct key *key,
                           const struct series *series) {
    if (!series_has_source(series)) return false;
    const struct other_end end = follow(context, key, &series->links->source, context_peek);
    return end.may_be_away || rule_to(end.series, key) != NULL;
}

static uint32_t count_living_rules(struct command_context *context, const struct key *key,
                                   const struct series *series) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < series_rule_count(series); i++)
        count += links_is_rule_alive(context, key, &series->links->rules[i]);
    return count;
}

bool links_latest(struct command_context *context, const struct key *key,
                  const struct series *series, struct sample *out) {
    if (!series_has_source(series)) return false;
    const struct series *source = follow(context, key, &series->links->source, context_peek).series;
    const struct rule *rule = rule_to(source, key);
    return rule != NULL && rule_latest(source, rule, out);
}

/* -- changing links; the keyspace counts the series that have any -- */

static void note_removal(const struct command_context *context, const struct series *series) {
    if (series->links == NULL) keyspace_note_features(context->keyspace, RDB_FEATURE_LINKS, 0);
}

static struct series *prepare_addition(struct command_context *context, const struct key *key) {
    struct series *series = record_pointer(series_find_for_write(context, key));
    if (series->links == NULL) keyspace_note_features(context->keyspace, 0, RDB_FEATURE_LINKS);
    return series;
}

void links_add_rule(struct command_context *context, const struct key keys[2],
                    const struct rule *rule) {
    series_add_rule(prepare_addition(context, &keys[0]), keys[1].name, rule);
    series_set_source(prepare_addition(context, &keys[1]), keys[0].name);
}

bool rule_walk_next(struct rule_walk *walk) {
    while (walk->index < series_rule_count(walk->source)) {
        struct rule *rule = &walk->source->links->rules[walk->index];
        const struct other_end end =
            follow(walk->context, walk->key, &rule->destination, series_find_for_write);
        if (names_source(end.series, walk->key)) {
            walk->compaction = (struct compaction){walk->source, rule, end.series};
            walk->destination = end.key;
            walk->index++;
            return true;
        }
        if (end.is_in_other_slot)
            log_write_of_strangers(LOG_LEVEL_WARNING,
                                   "The compaction rule from '%.*s' to '%.*s' ends, because in a "
                                   "cluster both keys must be in one slot",
                                   BYTES_PRINTED(log_data(walk->key->name)),
                                   BYTES_PRINTED(log_data(end.key.name)));
        series_remove_rule(walk->source, rule);
        note_removal(walk->context, walk->source);
    }
    return false;
}

/* Removes a dead source. Returns a living one, for a change. */
static struct series *settle_source(struct command_context *context, const struct key *key,
                                    struct series *series, struct key *out_source) {
    if (!series_has_source(series)) return NULL;
    const struct other_end end =
        follow(context, key, &series->links->source, series_find_for_write);
    *out_source = end.key;
    if (rule_to(end.series, key) != NULL) return end.series;
    series_remove_source(series);
    note_removal(context, series);
    return NULL;
}

static void remove_dead_links(struct command_context *context, const struct key *key,
                              struct series *series) {
    settle_source(context, key, series, &(struct key){0});
    for (struct rule_walk walk = {.context = context, .key = key, .source = series};
         rule_walk_next(&walk);)
        continue;
}

/* A dead link must not come to life under the new name. A link to `to` ends up naming the series
 * itself, and so is dead. Only the forwarding port renames across slots. */
static bool rename_links(struct command_context *context, const struct key *from,
                         const struct key *to) {
    struct series *series = record_pointer(series_find_for_write(context, from));
    struct key other;
    if (!linked_key(context, from, to->name, &other) && !series_is_replayed(context) &&
        (links_is_source_alive(context, from, series) ||
         count_living_rules(context, from, series) > 0))
        return !series_refuse(context, ONE_SLOT_ERROR);
    for (struct rule_walk walk = {.context = context, .key = from, .source = series};
         rule_walk_next(&walk);) {
        series_set_source(walk.compaction.destination, to->name);
        context_changed(context, &walk.destination, EVENT_MODULE, NULL);
    }
    struct series *source = settle_source(context, from, series, &other);
    if (source == NULL) return true;
    series_rename_destination(source, from->name, to->name);
    context_changed(context, &other, EVENT_MODULE, NULL);
    return true;
}

static void drop_links(struct record *record) {
    series_remove_links(record_pointer(record));
}

const struct data_type_links series_links = {
    .add_all = find_all, .rename = rename_links, .drop = drop_links};

/* -- commands -- */

static const char *parse_rule(const struct command_context *context, struct rule *out) {
    struct aggregators aggregators;
    if (context->argc < 6 || context->argc > 7 || !context_argument_is(context, 3, "AGGREGATION"))
        return QUERY_ARITY_ERROR;
    const char *error = query_parse_aggregators(context->argv[4], &aggregators);
    if (error == NULL) error = query_parse_duration(context->argv[5], &out->duration);
    if (error != NULL) return error;
    if (aggregators.count != 1)
        return TSDB_ERROR("CREATERULE requires exactly one aggregation type");
    if (context->argc == 7 && !query_parse_time(context->argv[6], &out->alignment))
        return TSDB_ERROR("Couldn't parse alignTimestamp");
    if (bytes_equal(context->argv[1], context->argv[2]))
        return TSDB_ERROR("the source key and destination key should be different");
    out->aggregator = aggregators.list[0];
    return linked_key(context, &context->keys[0], context->argv[2], &(struct key){0})
               ? NULL
               : ONE_SLOT_ERROR;
}

static const char *check_source(struct command_context *context, const struct key *key,
                                const struct series *series) {
    if (links_is_source_alive(context, key, series))
        return TSDB_ERROR("the source key already has a source rule");
    return count_living_rules(context, key, series) < SERIES_RULES_MAX
               ? NULL
               : TSDB_ERROR("a series takes at most 1024 compaction rules");
}

static const char *check_destination(struct command_context *context, const struct key *key,
                                     const struct series *series) {
    if (count_living_rules(context, key, series) > 0)
        return TSDB_ERROR("the destination key already has a dst rule");
    return links_is_source_alive(context, key, series)
               ? TSDB_ERROR("the destination key already has a src rule")
               : NULL;
}

void ts_createrule_command(struct command_context *context) {
    const struct key keys[] = {context_key(context, 0), context_key(context, 1)};
    struct rule rule = {.open = open_bucket_at(BUCKET_NOT_OPEN)};
    if (series_refuse(context, parse_rule(context, &rule))) return;
    struct series *source = series_require(context, series_find_for_write(context, &keys[0]));
    if (source == NULL || series_refuse(context, check_source(context, &keys[0], source))) return;
    struct series *destination = series_require(context, series_find_for_write(context, &keys[1]));
    if (destination == NULL ||
        series_refuse(context, check_destination(context, &keys[1], destination)))
        return;
    remove_dead_links(context, &keys[0], source);
    remove_dead_links(context, &keys[1], destination);
    links_add_rule(context, keys, &rule);
    context_changed(context, &keys[0], EVENT_MODULE, "ts.createrule:src");
    context_changed(context, &keys[1], EVENT_MODULE, "ts.createrule:dest");
    reply_ok(context->reply);
}

void ts_deleterule_command(struct command_context *context) {
    const struct key keys[] = {context_key(context, 0), context_key(context, 1)};
    struct series *source = series_require(context, series_find_for_write(context, &keys[0]));
    if (source == NULL) return;
    struct series *destination = series_of(series_find_for_write(context, &keys[1]));
    struct rule *rule = rule_to(source, &keys[1]);
    if (rule == NULL || !names_source(destination, &keys[0]))
        return reply_error(context->reply, TSDB_ERROR("compaction rule does not exist"));
    series_remove_rule(source, rule);
    note_removal(context, source);
    series_remove_source(destination);
    note_removal(context, destination);
    context_changed(context, &keys[0], EVENT_MODULE, "ts.deleterule:src");
    context_changed(context, &keys[1], EVENT_MODULE, "ts.deleterule:dest");
    reply_ok(context->reply);
}
