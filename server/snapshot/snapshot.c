#include "server/snapshot/snapshot.h"

#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/number.h"
#include "server/command/command_words.h"
#include "server/dispatch/control/control.h"
#include "server/snapshot/skipped_keys.h"
#include "server/snapshot/snapshot_internal.h"
#include "server/waiting/session_host.h"

enum { TELL_LOADING_MS = 5000 };

enum { RETRY_AFTER_MS = 5000 };

/* -- life -- */

const char snapshot_error_text[] =
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to "
    "disk. Commands that may modify the data set are disabled, because this instance is configured "
    "to report errors during writes if RDB snapshotting fails (stop-writes-on-bgsave-error "
    "option). "
    "Please check the Redis logs for details about the RDB error.";

void snapshot_set_history(struct snapshotter *snapshotter,
                          void (*read)(void *state, struct snapshot_replication *out),
                          void *state) {
    snapshotter->read_history = read;
    snapshotter->history_state = state;
}

struct snapshotter *snapshotter_create(const struct snapshotter_create_options *options) {
    struct snapshotter *snapshotter = mem_alloc_zero(sizeof(*snapshotter));
    mutex_init(&snapshotter->name_lock, LOCK_LEAF);
    snapshotter->options = *options;
    snapshotter->last_save_s = clock_wall_ms() / 1000;
    snapshotter->last_save_ms = clock_monotonic_ms();
    snapshotter->last_seconds = -1;
    snapshotter->claims = -1;
    for (unsigned i = 0; i < PASS_MAX; i++) {
        exclusive_add_turn(options->exclusive, &snapshotter->turns[i]);
        exclusive_add_turn(options->exclusive, &snapshotter->helper_turns[i]);
    }
    snapshotter->skipped_keys = skipped_keys_create();
    return snapshotter;
}

void snapshotter_stop(struct snapshotter *snapshotter) {
    WITH_WORLD_STOPPED (snapshotter->options.modules->dispatcher, NULL) {
        snapshotter->is_stopped = true;
        for (unsigned i = 0; i < PASS_MAX; i++) {
            if (snapshotter->passes[i] != NULL) snapshot_abort(snapshotter->passes[i]);
        }
    }
    thread_group_wait(&snapshotter->threads);
}

void snapshotter_destroy(struct snapshotter *snapshotter) {
    if (snapshotter == NULL) return;
    ASSERT(atomic_load(&snapshotter->threads.running) == 0);
    skipped_keys_destroy(snapshotter->skipped_keys);
    if (snapshotter->claims >= 0) close(snapshotter->claims);
    pthread_mutex_destroy(&snapshotter->name_lock);
    mem_free(snapshotter);
}

uint64_t snapshot_changes(const struct snapshotter *snapshotter) {
    struct dispatch_stats stats;
    dispatcher_stats(snapshotter->options.modules->dispatcher, &stats);
    return stats.changes;
}

bool snapshot_wants_save(const struct snapshotter *snapshotter) {
    return snapshotter->options.options->save_points.count > 0;
}

void snapshot_note_flushed(struct snapshotter *snapshotter, struct command_context *command) {
    ASSERT_WORLD_STOPPED();
    if (!snapshot_wants_save(snapshotter)) return;
    if (dispatcher_is_loading(snapshotter->options.modules->dispatcher)) return; // Far in the past.
    snapshotter->is_save_scheduled = true;
    if (command == NULL || command->in_transaction || command->session->kind != SESSION_NORMAL ||
        snapshotter->is_saving)
        return;
    // A save after the reply would overwrite a backup that the operator puts in place next.
    context_propagate(command, command->argv, command->argc);
    context_commit(command); // The dump's offset must include it.
    if (snapshot_save_now(snapshotter) != STATUS_OK) return;
    snapshotter->is_save_scheduled = false;
    snapshotter->changes_at_save += command->changes;
    snapshotter->saves++;
}

void snapshot_forget_changes(struct snapshotter *snapshotter) {
    snapshotter->changes_at_save = snapshot_changes(snapshotter);
}

void snapshot_set_loading(struct snapshotter *snapshotter, bool is_loading) {
    if (is_loading)
        snapshot_expect_bytes(snapshotter, 0);
    else
        atomic_store(&snapshotter->is_loading, false);
}

void snapshot_expect_bytes(struct snapshotter *snapshotter, uint64_t total_bytes) {
    atomic_store(&snapshotter->loading_bytes, 0);
    atomic_store(&snapshotter->loading_used_memory, 0);
    atomic_store(&snapshotter->loading_began_s, clock_wall_ms() / 1000);
    atomic_store(&snapshotter->loading_began_ms, clock_monotonic_ms());
    atomic_store(&snapshotter->loading_told_ms, clock_monotonic_ms());
    atomic_store(&snapshotter->loading_total_bytes, total_bytes);
    atomic_store(&snapshotter->is_loading, true);
}

/* Data from a link comes without its length. The memory size in the file's head is the best
 * estimate. */
double snapshot_loaded_percent(const struct snapshotter *snapshotter) {
    uint64_t done = atomic_load(&snapshotter->loading_bytes);
    uint64_t total = atomic_load(&snapshotter->loading_total_bytes);
    if (total > 0) return done > total ? 100 : (double)done * 100 / (double)total;
    uint64_t guess = atomic_load(&snapshotter->loading_used_memory);
    double percent = guess == 0 ? 0 : (double)done * 100 / (double)guess;
    return percent > 99.99 ? 99.99 : percent;
}

/* Estimated from the speed so far. */
uint64_t snapshot_loading_seconds_left(const struct snapshotter *snapshotter) {
    uint64_t passed_ms =
        sub_or_zero(clock_monotonic_ms(), atomic_load(&snapshotter->loading_began_ms));
    double percent = snapshot_loaded_percent(snapshotter);
    if (passed_ms < 1000 || percent <= 0) return 1;
    return (uint64_t)((double)passed_ms / 1000 * (100 - percent) / percent);
}

uint64_t snapshot_describe_loading(const struct snapshotter *snapshotter, struct buffer *out) {
    uint64_t bytes = atomic_load(&snapshotter->loading_bytes);
    buffer_append_format(out, "%.1f%%, %llu MB so far, about %llu seconds left",
                         snapshot_loaded_percent(snapshotter), (unsigned long long)(bytes >> 20),
                         (unsigned long long)snapshot_loading_seconds_left(snapshotter));
    return bytes;
}

void snapshot_note_loaded(struct snapshotter *snapshotter, uint64_t bytes) {
    if (!atomic_load(&snapshotter->is_loading)) return;
    atomic_fetch_add(&snapshotter->loading_bytes, bytes);
    uint64_t now_ms = clock_monotonic_ms();
    if (now_ms - atomic_load(&snapshotter->loading_told_ms) < TELL_LOADING_MS) return;
    atomic_store(&snapshotter->loading_told_ms, now_ms);
    struct buffer text = {0};
    snapshot_describe_loading(snapshotter, &text);
    log_notice("Loading: %.*s", (int)text.len, (const char *)text.data);
    buffer_deinit(&text);
}

/* -- save points -- */

static const struct save_point *reached_point(const struct snapshotter *snapshotter) {
    uint64_t changes = snapshot_changes(snapshotter) - snapshotter->changes_at_save;
    uint64_t age_s = (clock_monotonic_ms() - snapshotter->last_save_ms) / 1000;
    const struct save_points *points = &snapshotter->options.options->save_points;
    for (uint32_t i = 0; i < points->count; i++) {
        const struct save_point *point = &points->items[i];
        if (changes >= point->changes && age_s >= point->seconds) return point;
    }
    return NULL;
}

static bool is_due(const struct snapshotter *snapshotter) {
    if (snapshotter->is_saving || !snapshot_has_room(snapshotter)) return false;
    // While data is loading, the served data is incomplete or empty.
    if (dispatcher_is_loading(snapshotter->options.modules->dispatcher)) return false;
    bool is_early = clock_monotonic_ms() - snapshotter->last_try_ms < RETRY_AFTER_MS;
    if (snapshotter->last_failed && is_early) return false;
    // Without writes, a save point may never be reached.
    if (dump_file_refuses_writes(snapshotter)) return true;
    return snapshotter->is_save_scheduled || reached_point(snapshotter) != NULL;
}

/* Checks again: another thread may have saved meanwhile. */
static void begin_if_due(void *arg) {
    struct snapshotter *snapshotter = arg;
    if (!is_due(snapshotter)) return;
    const struct save_point *point = reached_point(snapshotter);
    if (point != NULL)
        log_notice("%llu changes in %llu seconds. Saving...", (unsigned long long)point->changes,
                   (unsigned long long)point->seconds);
    if (!snapshot_save_in_background(snapshotter, NULL, NULL))
        dump_file_note_no_thread(snapshotter, false);
}

void snapshot_tick(struct snapshotter *snapshotter) {
    if (is_due(snapshotter))
        control_submit_world(snapshotter->options.modules->node_worker, "due_save", begin_if_due,
                             snapshotter);
}

/* -- commands -- */

struct save_waiter {
    struct session_host *host;
    uint64_t session_id;
    bool is_saved;
};

static void reply_outcome(struct reply_writer *reply, bool is_saved) {
    if (is_saved) {
        reply_ok(reply);
    } else {
        reply_error(reply, "ERR"); // The client gets no more; the reason is in the log.
    }
}

static void answer_save(struct session *session, void *arg) {
    struct save_waiter *waiter = arg;
    if (session != NULL) {
        reply_outcome(&session->reply, waiter->is_saved);
        session_host_unblock(waiter->host, session);
    }
    mem_free(waiter);
}

static void saved(void *arg, enum status status, const struct snapshot_dump *dump) {
    (void)dump;
    struct save_waiter *waiter = arg;
    waiter->is_saved = status == STATUS_OK;
    session_host_post(waiter->host, waiter->session_id, answer_save, waiter);
}

/* An ordinary pass; only this client waits for it. */
static void save(struct command_context *context) {
    struct snapshotter *snapshotter = context_modules(context)->snapshotter;
    if (snapshotter->is_saving) {
        reply_error(context->reply, "ERR Background save already in progress");
        return;
    }
    struct save_waiter *waiter = mem_alloc(sizeof(*waiter));
    *waiter = (struct save_waiter){context_modules(context)->host, context->session->id, false};
    context->session->block = SESSION_BLOCKED_SAVE;
    if (snapshot_save_for_client(snapshotter, saved, waiter)) return;
    mem_free(waiter); // All passes are in use, or there is no thread for one.
    context->session->block = SESSION_NOT_BLOCKED;
    snapshotter->saves++;
    reply_outcome(context->reply, snapshot_save_now(snapshotter) == STATUS_OK);
}

static void cancel_bgsave(struct command_context *context) {
    struct snapshotter *snapshotter = context_modules(context)->snapshotter;
    if (snapshotter->saving_pass != NULL) {
        log_notice("Background saving will be aborted due to user request");
        snapshot_cancel_save(snapshotter);
        reply_simple(context->reply, "Background saving cancelled");
    } else if (snapshotter->is_save_scheduled) {
        log_notice("Scheduled background saving will be cancelled due to user request");
        snapshotter->is_save_scheduled = false;
        reply_simple(context->reply, "Scheduled background saving cancelled");
    } else {
        reply_error(context->reply,
                    "ERR Background saving is currently not in progress or scheduled");
    }
}

static void bgsave(struct command_context *context) {
    struct snapshotter *snapshotter = context_modules(context)->snapshotter;
    if (context->argc == 2 && context_argument_is(context, 1, "CANCEL")) {
        cancel_bgsave(context);
        return;
    }
    if (context->argc > 2 || (context->argc == 2 && !context_argument_is(context, 1, "SCHEDULE"))) {
        reply_syntax_error(context->reply);
        return;
    }
    if (snapshotter->is_saving) {
        reply_error(context->reply, "ERR Background save already in progress");
    } else if (snapshot_save_in_background(snapshotter, NULL, NULL)) {
        reply_simple(context->reply, "Background saving started");
    } else if (snapshot_has_room(snapshotter)) {
        dump_file_note_no_thread(snapshotter, true);
        reply_error(context->reply,
                    "ERR Can't start a thread for the background save. Check the server logs.");
    } else if (context->argc == 2) {
        snapshotter->is_save_scheduled = true;
        reply_simple(context->reply, "Background saving scheduled");
    } else {
        reply_error(context->reply,
                    "ERR Too many snapshots are running at once. Use BGSAVE SCHEDULE in order to "
                    "schedule a BGSAVE whenever possible.");
    }
}

static void lastsave(struct command_context *context) {
    reply_integer(context->reply, (int64_t)context_modules(context)->snapshotter->last_save_s);
}

static const struct argument bgsave_operations[] = {
    {.name = "schedule", .kind = ARGUMENT_PURE_TOKEN, .token = "SCHEDULE", .since = "3.2.2"},
    {.name = "cancel", .kind = ARGUMENT_PURE_TOKEN, .token = "CANCEL", .since = "8.1.0"},
    {.name = NULL},
};

static const struct argument bgsave_arguments[] = {
    {.name = "operation",
     .kind = ARGUMENT_ONE_OF,
     .is_optional = true,
     .children = bgsave_operations},
    {.name = NULL},
};

static const char *const lastsave_tips[] = {"nondeterministic_output", NULL};

const struct command snapshot_commands[] = {
    {
        .name = "save",
        .arity = 1,
        .group = GROUP_SERVER,
        .flags = COMMAND_ADMIN | COMMAND_NO_SCRIPT | COMMAND_NO_ASYNC_LOADING | COMMAND_NO_MULTI,
        .handler = save,
        .since = "1.0.0",
        .summary = "Writes a snapshot to the RDB file, and replies when it is complete",
        .complexity = "O(N) where N is the total number of keys in all databases",
    },
    {
        .name = "bgsave",
        .arity = -1,
        .group = GROUP_SERVER,
        .flags = COMMAND_ADMIN | COMMAND_NO_SCRIPT | COMMAND_NO_ASYNC_LOADING,
        .handler = bgsave,
        .since = "1.0.0",
        .summary = "Writes a snapshot to the RDB file in the background",
        .complexity = "O(1)",
        .arguments = bgsave_arguments,
    },
    {
        .name = "lastsave",
        .arity = 1,
        .group = GROUP_SERVER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_LOADING | COMMAND_STALE | COMMAND_FAST,
        .categories = CATEGORY_ADMIN | CATEGORY_DANGEROUS,
        .handler = lastsave,
        .since = "1.0.0",
        .summary = "Returns the time of the last successful save as a Unix time in seconds",
        .complexity = "O(1)",
        .tips = lastsave_tips,
    },
    COMMAND_END,
};

/* -- options -- */

static bool parse_save(void *out, const struct option_input *input, struct buffer *error) {
    struct save_points *points = out;
    if (input->is_repeated && !input->is_behind_include)
        memcpy(points, input->current, sizeof(*points));
    if (input->word_count == 1 && input->words[0].len == 0) {
        points->count = 0;
        return true;
    }
    if (input->word_count % 2 != 0) {
        buffer_append_text(error, "Invalid save parameters");
        return false;
    }
    for (size_t i = 0; i < input->word_count; i += 2) {
        int64_t seconds = 0;
        int64_t changes = 0;
        if (!number_parse_i64(input->words[i], &seconds) || seconds < 1 ||
            !number_parse_i64(input->words[i + 1], &changes) || changes < 0 ||
            points->count == SAVE_POINT_MAX) {
            buffer_append_text(error, "Invalid save parameters");
            return false;
        }
        points->items[points->count++] = (struct save_point){(uint64_t)seconds, (uint64_t)changes};
    }
    return true;
}

static void format_point(const struct save_point *point, struct buffer *out) {
    buffer_append_format(out, "%llu %llu", (unsigned long long)point->seconds,
                         (unsigned long long)point->changes);
}

static void format_save(const void *field, struct buffer *out) {
    const struct save_points *points = field;
    for (uint32_t i = 0; i < points->count; i++) {
        if (i > 0) buffer_append_u8(out, ' ');
        format_point(&points->items[i], out);
    }
}

/* Written in one line, so that it also overrides an included file. */
static const struct option_ops save_ops = {.parse = parse_save, .format = format_save};

static bool check_file_name(const char *value, struct buffer *error) {
    if (value[0] != '\0' && strchr(value, '/') == NULL) return true;
    buffer_append_text(error, value[0] == '\0' ? "dbfilename can't be empty"
                                               : "dbfilename can't be a path, just a filename");
    return false;
}

static const struct option_choice compression_choices[] = {
    {"auto", COMPRESS_WHILE_LINK_IS_SLOW},
    {"yes", COMPRESS_ALWAYS},
    {"no", COMPRESS_NEVER},
    {"lzf", COMPRESS_ALWAYS},
    {"lz4", COMPRESS_ALWAYS},
    {"zstd", COMPRESS_ALWAYS},
    {NULL, 0},
};

const struct option snapshot_option_rows[] = {
    {
        .name = "save",
        .field = OPTION_SPECIAL(struct snapshot_options, save_points),
        .initial_text = "3600 1 300 100 60 10000",
        .ops = &save_ops,
        .live = true,
        .multi_word = true,
        .may_be_bare = true,
        .doc = "Save points for automatic RDB snapshots, as pairs of seconds and changes. `900 1 "
               "60 10000` saves after 15 minutes if there was at least one change, and after a "
               "minute if there were 10000. \"\" disables automatic snapshots. A crash loses all "
               "changes since the last snapshot, unless appendonly is on.",
    },
    {
        .name = "dbfilename",
        .field = OPTION_STRING(struct snapshot_options, file_name),
        .initial_text = "dump.rdb",
        .check = check_file_name,
        .live = true,
        .guarded = true,
        .doc = "Name of the RDB file in dir.",
    },
    {
        .name = "rdbcompression",
        .field = OPTION_ENUM(struct snapshot_options, compression),
        .choices = compression_choices,
        .range = {.initial = COMPRESS_WHILE_LINK_IS_SLOW},
        .takes_unset = true,
        .live = true,
        .doc =
            "Compress strings in RDB files, diskless synchronisations and slot moves, which "
            "makes most data smaller but costs CPU time. auto always compresses files. It skips "
            "the compression of a slot move or a synchronisation while that is faster and the "
            "replica's disk has the space. Valkey's values lzf, lz4 and zstd are treated as yes: "
            "Dunlin always writes LZF, which every server can read.",
    },
    {
        .name = "bgsave-cpulist",
        .alias = "bgsave_cpulist",
        .field = OPTION_STRING(struct snapshot_options, cpus),
        .doc = "CPU affinity of the threads that write snapshots and send them to replicas. If "
               "empty, it is that of the process.",
    },
    {
        .name = "rdbchecksum",
        .field = OPTION_BOOL(struct snapshot_options, has_checksum),
        .range = {.initial = 1},
        .doc = "Write a checksum at the end of RDB files, and verify it when loading.",
    },
    {
        .name = "skip-module-data",
        .field = OPTION_BOOL(struct snapshot_options, skips_module_data),
        .live = true,
        .doc = "Skip module data that Dunlin cannot load, instead of rejecting the RDB file, "
               "append-only file or primary that has it. This covers the keys and commands of "
               "modules that are not built in, and JSON documents, filters, sketches and vector "
               "sets in an unsupported encoding. The log lists what was skipped, and the original "
               "files are kept under other names.",
    },
    {
        .name = "stop-writes-on-bgsave-error",
        .field = OPTION_BOOL(struct snapshot_options, stops_writes_on_error),
        .range = {.initial = 1},
        .live = true,
        .doc = "If save points are configured, reject writes after a failed snapshot until one "
               "succeeds, so that the failure is noticed.",
    },
    {
        .name = "rdb-save-incremental-fsync",
        .field = OPTION_BOOL(struct snapshot_options, syncs_in_pieces),
        .range = {.initial = 1},
        .live = true,
        .doc =
            "Fsync an RDB file after every 4 MB that is written, so that the final fsync is short.",
    },
    {
        .name = "rdb-key-save-delay",
        .field = OPTION_INT(struct snapshot_options, key_delay_us),
        .range = {.initial = 0, .min = INT32_MIN, .max = INT32_MAX},
        .live = true,
        .hidden = true,
        .doc = "For tests: microseconds to sleep after saving each key. -N sleeps one microsecond "
               "per N keys.",
    },
    {
        .name = "key-load-delay",
        .field = OPTION_INT(struct snapshot_options, load_delay_us),
        .range = {.initial = 0, .min = INT32_MIN, .max = INT32_MAX},
        .live = true,
        .hidden = true,
        .doc = "For tests: microseconds to sleep after loading each key. -N sleeps one microsecond "
               "per N keys.",
    },
    {
        .name = "snapshot-buffer-limit",
        .field = OPTION_MEMORY(struct snapshot_options, buffer_limit),
        .range = {.initial = 268435456, .min = 0, .max = INT64_MAX},
        .acts_once_set = true,
        .live = true,
        .doc = "Memory in which a snapshot may keep old values while its disk or replica is slow. "
               "Above half of this limit they spill to a file in `dir`. If the option is set, a "
               "snapshot that exceeds it for 3 seconds fails. A value below 1 MB is treated as 1 "
               "MB, and 0 means no limit. If maxmemory is a percentage, the snapshots' share of "
               "the memory applies if that is less. While it is unset, the limit is 256 MB, or "
               "1/32 of maxmemory (or of the data, without maxmemory) if that is more.",
    },
};
const uint32_t snapshot_option_count = ARRAY_COUNT(snapshot_option_rows);

bool snapshot_apply_options(void *context, struct config_change *change) {
    const struct command_modules *modules = context;
    (void)change;
    dump_file_apply_options(modules->snapshotter);
    return true;
}

/* -- figures -- */

void snapshot_set_moves(struct snapshotter *snapshotter, uint64_t number) {
    uint64_t last = atomic_load(&snapshotter->moves);
    while (number > last && !atomic_compare_exchange_weak(&snapshotter->moves, &last, number)) {
    }
}

void snapshot_note_dump(struct snapshotter *snapshotter, uint64_t moves) {
    atomic_store(&snapshotter->moves_saved, moves);
    atomic_store(&snapshotter->has_dump, true);
}

bool snapshot_dump_moves(const struct snapshotter *snapshotter, uint64_t *out_number) {
    *out_number = atomic_load(&snapshotter->moves_saved);
    return atomic_load(&snapshotter->has_dump);
}
