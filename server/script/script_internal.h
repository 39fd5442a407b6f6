/* What the files of this folder share. */
#pragma once

#include <lauxlib.h>
#include <lua.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/types.h>

#include "server/base/buffer.h"
#include "server/dispatch/context.h"
#include "server/dispatch/execution/scripted.h"
#include "server/script/block_cache.h"
#include "server/script/digest_map.h"
#include "server/script/key_analysis.h"
#include "server/script/libraries.h"
#include "server/script/script.h"
#include "server/script/source_text.h"
#include "server/script/undo.h"

/* The flags in a script's first line; SCRIPT_HAS_LINE: it has such a line. */
enum {
    SCRIPT_NO_WRITES = 1 << 0,
    SCRIPT_ALLOW_OOM = 1 << 1,
    SCRIPT_ALLOW_STALE = 1 << 2,
    SCRIPT_NO_CLUSTER = 1 << 3,
    SCRIPT_ALLOW_CROSS_SLOT = 1 << 4,
    SCRIPT_HAS_LINE = 1 << 5,
};

struct debugger;
struct library;
struct script_worker;

/* A buffer in which C functions build strings. The interpreter owns it, because a Lua error leaves
 * a C function by longjmp; its memory counts towards the limit. */
struct scratch {
    lua_State *lua; /* Errors are raised here. */
    uint8_t *data;
    size_t len;
    size_t cap;
};

/* How nan and inf are encoded. */
enum json_invalid { JSON_INVALID_FAILS, JSON_INVALID_STAYS, JSON_INVALID_IS_NULL };

/* Settings of `cjson`. */
struct json_settings {
    bool converts_sparse; /* Encode sparse arrays as objects instead of raising an error. */
    int sparse_ratio;     /* An array is sparse if its largest index exceeds count * ratio */
    int sparse_safe;      /* and this; ratio 0 turns the check off. */
    int encode_depth;
    int decode_depth;
    int digits;                   /* Precision of encoded numbers. */
    uint8_t invalid_numbers;      /* enum json_invalid, when encoding. */
    bool decodes_invalid_numbers; /* nan, inf, hexadecimal digits, leading zeros. */
    bool keeps_buffer;            /* Accepted, without effect. */
};

/* A Lua state and the data of its C functions. All zero: not created yet. */
struct interpreter {
    lua_State *lua;
    struct scripts *scripts;
    _Atomic uint64_t *memory;  /* Shared counter, for INFO. */
    uint64_t used;             /* Bytes allocated by this interpreter. */
    uint64_t shown;            /* Part of `used` that `memory` includes. */
    uint64_t kept_bytes;       /* Exempt from the limit: cached scripts, other libraries. */
    uint64_t settled;          /* `used` after the last full collection. */
    uint64_t least_used;       /* Lowest `used` since hurry_collector. */
    uint64_t ceiling;          /* Upper bound of `used` while is_limited. */
    uint64_t target;           /* The collector tries to keep `used` below this. */
    uint64_t unwatched;        /* Bytes allocated since script_watch_soon. */
    uint64_t watched_ms;       /* When script_watch last checked the clock; monotonic. */
    uint64_t work;             /* Work since the last script_watch; see script_work. */
    uint64_t ceiling_min;      /* The lowest `ceiling` in this protected call. */
    uint64_t random;           /* State of math.random, unless the shared one is used. */
    bool has_own_seed;         /* The running script has called math.randomseed. */
    bool has_no_limit;         /* It is loading a library that was accepted before. */
    bool is_limited;           /* In a protected call: allocations may fail. */
    bool has_tuned_collector;  /* The GC settings differ from the defaults. */
    struct script_run *run;    /* The script that is running, or NULL. */
    struct library *loading;   /* The library that is registering its functions, or NULL; */
    uint64_t load_deadline_ms; /* it must finish by this monotonic time. */
    struct bytes *words;       /* Context of the command that the script calls. */
    uint32_t word_cap;
    struct block_cache blocks;
    struct scratch scratch;
    struct json_settings json; /* Settings of the global `cjson`. */
};

/* What the earlier runs of a script or function predict. All workers share it. */
struct script_history {
    _Atomic uint32_t recent_us;     /* How long its recent runs took. */
    _Atomic bool has_stopped_world; /* Its last run has called a command for the whole server. */
};

/* A function to run, and how. */
struct script_call {
    struct script_worker *worker;
    struct interpreter *interpreter;
    struct library *library;  /* NULL: it is a script. */
    struct kept_script *kept; /* NULL: it is a function. */
    int function;             /* The Lua function, in the interpreter's registry. */
    const char *name;         /* For errors: the script's SHA1 or the function's name. */
    uint32_t flags;
    uint32_t key_count;        /* Index of the first key is 3. */
    bool keeps_to_keys;        /* It is known to use the slots of its declared keys only. */
    bool is_proven_parallel;   /* Otherwise a run without the serial lock is optimistic. */
    bool is_function;          /* Pass keys and arguments as parameters. */
    struct debugger *debugger; /* NULL: nobody steps through it. */
    struct script_history *history;
};

enum { PLACE_TEXT = 128 };

/* A script or function that is running. */
struct script_run {
    struct scripted scripted;
    struct script_undo undo;
    struct command_context *context;
    const struct script_call *call;
    struct debugger *debugger;
    uint64_t began_ms;        /* Monotonic time of its start. */
    uint64_t next_service_ms; /* When it next attends to the rest of the server. */
    uint64_t began_ticks;
    bool is_logged;         /* As a long command. */
    bool is_busy;           /* It is slow, so other clients are told about it. */
    bool is_answering;      /* Its reply is being written, */
    size_t answered;        /* after this many bytes of the client's output. */
    char place[PLACE_TEXT]; /* "source:line" of the error that ended it, or empty. */
};

/* A script in the cache that all workers share (cache.c). */
struct kept_script {
    struct digest_entry entry;
    uint32_t flags;
    struct key_analysis analysis;
    _Atomic bool has_reach; /* `reach` is found when a forwarded run first needs it. */
    _Atomic enum source_reach reach;
    _Atomic bool has_restarted; /* So no further run is optimistic. */
    struct script_history history;
    uint64_t bytes; /* Its text, and the approximate size of its function. */
    uint64_t added; /* This and last_use are by the cache's clock. */
    _Atomic uint64_t last_use;
    _Atomic bool is_evicted; /* Only workers still refer to it. */
    _Atomic uint32_t references;
    bool is_loaded; /* From SCRIPT LOAD: it is kept until SCRIPT FLUSH. */
    size_t text_len;
    uint8_t text[];
};

enum { RECENT_MAX = 500 }; /* Scripts of EVAL that are cached, as in Redis 7.4. */

struct script_cache {
    _Atomic uint64_t clock; /* Advances with each new script. */
    pthread_mutex_t lock;   /* A leaf, for the other members and the list of workers. */
    struct digest_map kept;
    struct kept_script *recent[RECENT_MAX + 1]; /* Those that may be evicted, oldest first. */
    uint32_t recent_count;
    uint64_t recent_bytes;
    uint64_t loaded_bytes;
};

/* A worker's reference to a cached script. */
struct local_script {
    struct digest_entry entry;
    struct kept_script *kept;
    int function; /* In the interpreter's registry; LUA_NOREF: not compiled here yet. */
    uint64_t function_bytes;
};

/* What a thread needs to run scripts. Others touch it only while everything is parked. */
struct script_worker {
    struct scripts *scripts;
    struct interpreter interpreter; /* For the scripts of EVAL. */
    struct digest_map known;        /* Of local_script. */
    struct local_script *last;      /* The last one that was found by its text, or NULL. */
    uint64_t bytes;                 /* Of the known scripts. */
    uint32_t sweep_at;              /* With so many known scripts it drops the evicted ones. */
    struct script_run *run;         /* NULL: none. */
    _Atomic uint64_t runs[SCRIPT_NEED_COUNT]; /* Since the start, by what they had in the end. */
    _Atomic uint64_t cross_slot_runs;
    struct script_worker *next;
} CACHE_ALIGNED;

/* Processes in which scripts are debugged (debugger.h). */
enum { DEBUGGER_COPIES_MAX = 16 };
struct debugger_copies {
    pid_t pids[DEBUGGER_COPIES_MAX];
    uint32_t count;
};

struct scripts {
    const struct script_options *options;
    char redis_version[32]; /* As clients are told. */
    struct script_cache cache;
    struct script_worker *_Atomic workers; /* A list that only grows. */
    _Atomic uint32_t worker_count;
    _Atomic uint64_t count;
    _Atomic uint64_t text_bytes; /* Memory of all cached scripts. */
    _Atomic uint64_t evicted;    /* Dropped since the start. */
    _Atomic uint64_t memory;
    _Atomic uint64_t library_memory; /* Memory of the libraries' interpreter. */
    struct libraries *libraries;     /* The libraries that FCALL uses. */
    struct libraries *before_trial;  /* See scripts_begin_trial; else NULL. */
    bool are_libraries_shared;
    _Atomic uint64_t function_count; /* Their number, and that of their functions, */
    _Atomic uint64_t library_count;
    _Atomic uint64_t library_bytes; /* and their memory besides the interpreters. */
    _Atomic uint64_t random;        /* State of math.random after a seed; 0: there was none. */
    struct debugger_copies copies;  /* Used while everything is parked. */
};

/* -- memory.c -- */

/* scripted_must_finish for the command that this thread runs. Every bound of this module that the
 * operator has not set asks this before it refuses. */
bool script_must_finish(void);

/* Lua's allocator; `state` is the interpreter. */
void *interpreter_allocate(void *state, void *block, size_t old_size, size_t size);

/* Protected calls into Lua, which enforce the memory limit. On failure the error is on top of the
 * stack. Code outside of them must not raise errors; allocations don't fail there. */
int interpreter_call(struct interpreter *interpreter, int parameters, int results, int handler);
int interpreter_load(struct interpreter *interpreter, struct bytes text, const char *name);

/* Collects garbage if a string of this length would otherwise exceed the limit. */
void script_make_room(lua_State *lua, size_t len);

/* Brings the shared counter up to date. Otherwise it follows in steps of 64 KB. */
void interpreter_show_memory(struct interpreter *interpreter);

/* Call after each run: restores the GC settings, and collects if there is much garbage. */
void interpreter_settle(struct interpreter *interpreter);
void interpreter_collect(struct interpreter *interpreter); /* Frees all garbage. */
/* Whether `bytes` more may be kept for good: half of the bound stays free for running scripts. */
bool scripts_may_keep(const struct scripts *scripts, size_t bytes);
/* After scripts or libraries have changed: the bound of data leaves them their memory. */
void scripts_report_kept(const struct scripts *scripts);
#define SCRIPTS_FULL_TEXT                                                                          \
    "The memory that is left for scripts and functions is used up. SCRIPT FLUSH or FUNCTION "      \
    "DELETE frees some."

/* scratch_begin empties the buffer, scratch_push pushes its content as a string. Running out of
 * memory raises a Lua error. */
struct scratch *scratch_begin(lua_State *lua);
void scratch_push(struct scratch *scratch);
void scratch_free(struct interpreter *interpreter);
void scratch_grow(struct scratch *scratch, size_t extra); /* The slow half of scratch_reserve. */
void scratch_append(struct scratch *scratch, const void *data, size_t len);

static inline uint8_t *scratch_reserve(struct scratch *scratch, size_t extra) {
    if (UNLIKELY(extra > scratch->cap - scratch->len)) scratch_grow(scratch, extra);
    return scratch->data + scratch->len;
}

static inline void scratch_append_u8(struct scratch *scratch, uint8_t byte) {
    *scratch_reserve(scratch, 1) = byte;
    scratch->len++;
}

/* -- interpreter.c -- */

/* Creates the state with the libraries for scripts. `memory` must outlive it. */
void interpreter_open(struct interpreter *interpreter, struct scripts *scripts,
                      _Atomic uint64_t *memory);
void interpreter_close(struct interpreter *interpreter); /* Fine when it was never created. */
struct interpreter *interpreter_of(lua_State *lua);

/* Compiles source text, refuses byte code. Returns a Lua status and pushes the function or the
 * error. `name` appears in error messages. */
int script_compile(lua_State *lua, struct bytes text, const char *name);

/* Appends the text of the error on top of the stack, with its code word, and leaves the error
 * there. Must not run inside a protected call, where an error would leak `out`. */
void script_describe_error(lua_State *lua, struct buffer *out);

/* Checks the time limits; call it now and then in long loops, but not inside a command. A slow
 * script serves other clients here. Raises an error if the script was killed, or if a library takes
 * too long to load. */
void script_watch(lua_State *lua);
/* Lua's hook counts instructions, but one instruction may call a C function that takes seconds. So
 * each C function reports here how much it does: elements or steps, or WORK_OF_BYTES for a text.
 * Calls script_watch when the sum is large enough. */
void script_work(lua_State *lua, size_t amount);
/* Reports one pass over the whole heap: a cheap upper bound for a pass over strings or tables. */
void script_work_of_heap(lua_State *lua);
#define WORK_OF_BYTES(len) ((len) / 16)
/* From here until script_end_watch, script_watch is called regularly while Lua runs. */
void script_begin_watch(lua_State *lua, uint64_t now_ms);
void script_end_watch(lua_State *lua);
/* Makes Lua call script_watch before its next instruction. Only stores numbers, so it is safe in
 * the middle of an allocation.
 */
void script_watch_soon(const struct interpreter *interpreter);
/* Called by script_watch before it raises an error: the script's next action fails as well, so it
 * can't continue by catching errors. */
void script_fail_on(lua_State *lua);
/* True when the running script was killed. Its error handlers must not run then. */
bool script_is_killed(lua_State *lua);

/* The script keeps everything parked and waits for something: others are told so. */
void script_serve_others(struct script_run *run);

/* SCRIPT KILL and FUNCTION KILL. */
void script_kill(struct command_context *context, bool is_function);
/* A slow function, or else a slow script, or NULL. Everything parked. */
const struct script_run *scripts_busy_run(const struct scripts *scripts);
/* The BUSY error that other clients get while it runs. */
const char *script_busy_text(const struct script_run *run);

/* Runs the function and replies. */
void script_run(struct command_context *context, const struct script_call *call);

/* Creates {err = text}, an error without a position. script_push_error pushes it; script_raise
 * raises it and does not return.
 */
void script_push_error(lua_State *lua, const char *text);
int script_raise(lua_State *lua, const char *text);

/* Errors of redis.call are counted where they happen. script_mark_counted marks the error on top of
 * the stack, as redis 7.0 does; script_count_error counts the reply's last error unless marked. */
void script_mark_counted(lua_State *lua);
void script_count_error(lua_State *lua, const struct command_context *context);

/* Lua's registry with the address of a variable as the key: pushes the stored value; stores the
 * value on top of the stack. */
void script_push_registered(lua_State *lua, const char *key);
void script_register(lua_State *lua, const char *key);

/* -- engine.c -- */

/* The lower-case SHA1 of a text. */
void script_sha1(struct bytes text, char out[SHA1_TEXT + 1]);

/* The flag of this name; 0: there is none. */
uint32_t script_flag(struct bytes name, bool ignores_case);
/* The flags' names in the order of FUNCTION LIST; NULL after the last. */
const char *script_flag_name(uint32_t index, uint32_t *out_flag);

/* Parses the first line if it begins with "#!". `text` is then the rest, starting with the line's
 * end, so that line numbers stay correct. False after an error, which goes to `reply` (may be
 * NULL). */
bool script_parse_first_line(struct reply_writer *reply, struct bytes *text, uint32_t *out_flags);

/* -- cache.c. A local_script is valid until the worker's next look-up. -- */

struct script_worker *script_worker_of(struct scripts *scripts, struct dispatch_worker *owner);

/* The cached script, or NULL. */
struct local_script *script_find(struct script_worker *worker, const char *sha1);
struct local_script *script_find_text(struct script_worker *worker, struct bytes text);
bool script_exists(struct scripts *scripts, const char *sha1);

/* The next three reply with an error and fail if the script does not compile, or has no room. */

/* Returns the cached script, or compiles and caches it. */
struct local_script *script_keep(struct command_context *context, struct script_worker *worker,
                                 struct bytes text);
/* Caches the script so that it is never evicted. */
bool script_load(struct command_context *context, struct script_worker *worker, struct bytes text,
                 const char *sha1);
/* Marks the script as just used, and compiles it for this worker if it has not yet. */
bool script_prepare(struct script_worker *worker, struct reply_writer *reply,
                    struct local_script *local);
/* The script is evicted after those that were used before now. */
void script_note_use(const struct script_worker *worker, struct local_script *local);

/* Drops all scripts and their interpreters. No other thread uses them. */
void scripts_flush(struct scripts *scripts);

/* -- concurrency.c -- */

enum script_concurrency {
    SCRIPT_SERIAL,
    SCRIPT_OPTIMISTIC, /* It will most likely need only the slots of its declared keys. */
    SCRIPT_PARALLEL,   /* It can't need more. */
};

/* `flags` are those of the script or function. */
enum slot_rule script_slot_rule(const struct command_modules *modules, uint32_t flags,
                                bool is_forwarded);
/* Whether the script can't even name a key outside the slots of its `key_count` declared keys. */
bool script_keeps_to_slots(const struct kept_script *kept, const struct script_request *request,
                           uint32_t key_count);
enum script_concurrency script_concurrency(const struct kept_script *kept,
                                           const struct script_request *request,
                                           uint32_t key_count);

/* -- script_commands.c: what EVAL and FCALL share -- */

/* Reads the number of keys in argument 2. After an invalid one replies with an error:
 * `not_a_number` (NULL: the usual text) when it is no integer. */
bool script_parse_key_count(struct command_context *context, const char *not_a_number,
                            uint32_t *out);
/* Runs a script of EVAL or EVALSHA; `debugger` may be NULL. */
void script_run_cached(struct command_context *context, struct script_worker *worker,
                       struct local_script *local, uint32_t key_count, struct debugger *debugger);
/* Runs the function, unless the state of the node forbids it. */
void script_run_admitted(struct command_context *context, const struct script_call *call);

#define SCRIPT_KEYS(key_flags, key_notes)                                                          \
    {                                                                                              \
        {                                                                                          \
            .begin = KEY_BEGIN_INDEX, .index = 2, .find = KEY_FIND_COUNT, .count_index = 0,        \
            .first_index = 1, .step = 1, .flags = (key_flags), .notes = (key_notes)                \
        }                                                                                          \
    }

#define SCRIPT_UNKNOWN_USE "We cannot tell how the keys will be used so we assume the worst, "

#define SCRIPT_COMMAND_FLAGS                                                                       \
    (COMMAND_MOVABLE_KEYS | COMMAND_NO_MANDATORY_KEYS | COMMAND_NO_SCRIPT | COMMAND_SKIP_MONITOR | \
     COMMAND_STALE | COMMAND_CONSUMES_VALUES)

/* -- library.c -- */

struct function {
    struct library *library;
    char *name;
    struct bytes description; /* Owned; data is NULL without one. */
    uint32_t flags;
    struct script_history history;
    int reference; /* Reference to the Lua function, in its library's interpreter. */
};

/* Used by one thread at a time, so sets that have one in common are, too. */
struct library_interpreter {
    struct interpreter interpreter;
    int loading_globals; /* Reference to what a source sees while it registers its functions. */
    uint32_t library_count;
    bool has_set;     /* A set loads its new libraries here. */
    bool has_garbage; /* Of a library that is gone. */
};

struct library {
    struct library_interpreter *shared;
    struct json_settings json;
    char *name;
    struct bytes source; /* Owned. */
    struct function **functions;
    uint32_t count;
    uint32_t cap;
    _Atomic uint32_t further_sets; /* It is in so many sets beside the first. */
};

/* Parses the name in the first line of a source, for library_create. The caller owns it. NULL after
 * an error, whose text was appended to `error`. */
char *library_parse_name(struct bytes source, struct buffer *error);

/* Runs a source, which registers its functions. Takes the name. NULL after an error, whose text was
 * appended to `error`; running for longer than limit_ms is one. */
struct library *library_create(struct library_interpreter *shared, char *name, struct bytes source,
                               uint64_t limit_ms, struct buffer *error);
/* Its last set frees it. NULL is fine. */
void library_destroy(struct library *library);

/* Raises an error when the library that is being loaded takes too long. */
void library_watch(lua_State *lua);

/* redis.register_function */
int library_register_function(lua_State *lua);

/* -- library_interpreter.c -- */

struct library_interpreter *library_interpreter_create(struct scripts *scripts); /* For a set. */
void library_interpreter_free_unused(struct library_interpreter *shared);
/* Frees what deleted libraries have left, if that may be much or `is_needed`. NULL is fine. */
void library_interpreter_collect(struct library_interpreter *shared, bool is_needed);

/* Around a run of the library's code: its memory limit and its settings of `cjson` apply. */
void library_enter(struct library *library);
void library_leave(struct library *library);

/* -- libraries.c -- */

struct libraries {
    struct scripts *scripts;
    struct library_interpreter *shared; /* For new libraries; NULL: none yet. */
    struct library **items;             /* Sorted by name. */
    uint32_t count;
    struct function **by_name; /* The functions of all libraries, by name, ignoring case. */
    uint32_t function_count;
    uint64_t bytes; /* Memory of the libraries, without their interpreters. */
};

/* How long a library that was accepted before may take to register its functions. It comes from a
 * file or a primary. Without a limit a bad one could block the server forever. */
enum { ACCEPTED_LIMIT_MS = 60000 };

enum library_clash { LIBRARY_CLASH_FAILS, LIBRARY_CLASH_REPLACES };

/* Creates a library from its source and adds it. After an error nothing has changed, and `error`
 * has the text, without a code word. */
bool libraries_add(struct libraries *libraries, struct bytes source, enum library_clash clash,
                   uint64_t limit_ms, char **out_name, struct buffer *error);
/* Moves all libraries of `other` into `libraries`, or none after an error. */
bool libraries_join(struct libraries *libraries, struct libraries *other, enum library_clash clash,
                    struct buffer *error);
struct library *libraries_find(const struct libraries *libraries, struct bytes name); /* Or NULL. */
/* Adds a library that stays in its other sets, too. It clashes with none here. */
void libraries_add_again(struct libraries *libraries, struct library *library);
/* False: there is no library of this name. */
bool libraries_remove(struct libraries *libraries, struct bytes name);
struct function *libraries_find_function(const struct libraries *libraries, struct bytes name);
/* Reads the content of a FUNCTION DUMP payload into libraries that are still empty. A library may
 * take limit_ms to register its functions. */
bool libraries_read_dump(struct libraries *libraries, struct bytes content, uint64_t limit_ms,
                         struct buffer *error);
/* Updates the shared figures from the current libraries. */
void scripts_note_libraries(struct scripts *scripts);

/* -- lua_strings.c -- */

/* The bytes of the string to which an element of a table points. */
struct bytes lua_strings_view(const void *object);
/* Asserts that the linked Lua stores strings as that file expects. `lua` is a new state. */
void lua_strings_check(lua_State *lua);

/* -- lua_tables.c -- */

/* From now on, a write to the table at `index` raises an error. */
void lua_tables_protect(lua_State *lua, int index);
/* Raises that error if the table is protected. lua_setmetatable does not check. */
void lua_tables_require_writable(lua_State *lua, int index);
/* lua_rawset for a protected table. After a memory error it stays writable until the next call. */
void lua_tables_set_protected(lua_State *lua, int index);
/* A number n such that the table has the keys 1 to n, and lua_next visits these first. O(n) */
size_t lua_tables_dense_count(lua_State *lua, int index);
/* Sorts the elements 1 to `count` by `<`, if all algorithms give the same result and it takes only
 * milliseconds. False: the table is unchanged. */
bool lua_tables_try_sort(lua_State *lua, int index, size_t count);
/* Asserts that the protection works with the linked Lua. */
void lua_tables_check(lua_State *lua);

/* -- sandbox.c -- */

/* Opens the libraries for scripts and makes them read-only. Leaves nothing on the stack. */
void sandbox_open(lua_State *lua);
/* Makes the table on top of the stack read-only, and unknown names in it an error, as for globals. */
void sandbox_make_strict(lua_State *lua);
/* Takes the value from the stack and makes it a read-only global. */
void sandbox_set_global(lua_State *lua, const char *name);

/* A library has one environment, but sees fewer globals while it loads. So the environment is a
 * proxy: it reads from the table that sandbox_show pops, until sandbox_show_globals. */
void sandbox_proxy_globals(lua_State *lua);
void sandbox_show(lua_State *lua);
void sandbox_show_globals(lua_State *lua);

/* After a run: if the script has set a seed, all scripts continue its sequence. */
void sandbox_share_seed(struct interpreter *interpreter);

/* Calls the running function's upvalue, whose time grows with its arguments, and reports that work. */
int sandbox_call_measured(lua_State *lua);

/* -- conversions.c -- */

int conversion_tonumber(lua_State *lua);
int conversion_tostring(lua_State *lua);
int conversion_format(lua_State *lua);

/* -- redis_library.c -- */

/* The global `redis` for scripts and functions. */
void redis_library_open(lua_State *lua, bool is_for_functions);
/* Pushes the environment in which a library registers its functions: {redis = ...}. */
void redis_library_push_loading(lua_State *lua);

/* -- messagepack.c, bits.c, packing.c: push a table of functions -- */

int messagepack_open(lua_State *lua); /* cmsgpack */
int bits_open(lua_State *lua);        /* bit */
int packing_open(lua_State *lua);     /* struct */
int json_open(lua_State *lua);        /* cjson */

/* -- json.c, json_decode.c -- */

void json_reset(struct json_settings *settings);
/* The settings of the running function's copy of the library. */
struct json_settings *json_settings_of(lua_State *lua);
/* Raises an error unless there is exactly one argument. */
void json_check_arguments(lua_State *lua);
int json_decode(lua_State *lua);

/* -- patterns.c -- */

extern const luaL_Reg pattern_functions[]; /* Replaces functions of the library `string`. */

/* -- values.c -- */

/* Reads one RESP value and pushes it as a Lua value. */
void value_push(lua_State *lua, struct bytes *inout_encoded);
/* Takes the value on top of the stack and replies with it. `script_resp`: the version that the
 * script chose with redis.setresp. Raises an error when the reply is too large. */
void value_reply(lua_State *lua, struct reply_writer *reply, int script_resp);
