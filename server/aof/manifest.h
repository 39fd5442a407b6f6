/* The manifest of a multi-part append-only file: which files belong to it, and in what order.
 *
 * There is at most one base (the data set at some moment) and then increments (the changes since).
 * Files that a rewrite has replaced are history until they are deleted. On disk the manifest has a
 * line for each file:
 *
 *     file appendonly.aof.2.base.rdb seq 2 type b
 *     file appendonly.aof.1.incr.aof seq 1 type h
 *     file appendonly.aof.2.incr.aof seq 2 type i
 *
 * This module is the value only, without a file system: reading, writing, and the steps of a
 * rewrite. A rewrite changes a copy, makes that durable, and then replaces the original by it.
 *
 * An all-zero struct is an empty manifest. Names have no folder; the manifest owns them.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/base/compiler.h"
#include "server/base/status.h"

/* An empty file beside the manifest. It tells the next start that an operator has cut the log, which a
 * power cut may do too. */
#define AOF_CUT_MARKER "cut-to-timestamp"

/* Longest line of a manifest, including its newline. */
#define AOF_MANIFEST_LINE_MAX_BYTES 1024u

/* Short enough to fit on a line with a number and every byte escaped. */
#define AOF_PREFIX_MAX_BYTES 200u

/* Far enough from the end that counting never overflows. */
#define AOF_SEQUENCE_MAX ((uint64_t)1 << 62)

struct aof_file {
    char *name; /* NULL: no such file. */
    uint64_t sequence;
};

struct aof_file_list {
    struct aof_file *items;
    size_t count;
    size_t cap;
};

struct aof_manifest {
    struct aof_file base;
    struct aof_file_list history;    /* The latest first. */
    struct aof_file_list increments; /* In the order in which they are loaded. */
    /* Numbers of the latest base and increment; 0 before the first. */
    uint64_t base_sequence;
    uint64_t increment_sequence;
};

/* Why a manifest is invalid. */
struct aof_manifest_error {
    const char *reason; /* The error text that Redis uses, static. */
    unsigned line;      /* Line number from 1; 0 when the error is not about a line. */
    struct bytes text;  /* That line, trimmed: a slice of the parsed text. */
};

enum aof_base_format { AOF_BASE_COMMANDS, AOF_BASE_RDB };

/* Frees the names; the manifest is empty again. */
void aof_manifest_deinit(struct aof_manifest *manifest);
struct aof_manifest aof_manifest_copy(const struct aof_manifest *manifest);

/* Parses a manifest file into an empty manifest.
 *
 * Lines that begin with '#' are skipped. All others are pairs of a key and a value, split like
 * lines of the configuration. `file`, `seq` and `type` are required, in any order and case; unknown
 * keys are skipped. A sequence number is decimal, 1 .. AOF_SEQUENCE_MAX. A name must be valid in a
 * folder.
 *
 * Returns  STATUS_OK, or STATUS_BAD_FORMAT with `out_error` set; `out_manifest` is then empty.
 *
 * Cost     linear in the text.
 */
MUST_USE enum status aof_manifest_parse(struct bytes text, struct aof_manifest *out_manifest,
                                        struct aof_manifest_error *out_error);

/* Appends the manifest in its file format: base, history, increments. An empty one is a comment.
 * aof_manifest_parse restores the same value. */
void aof_manifest_encode(const struct aof_manifest *manifest, struct buffer *out);

/* Appends the report of an error: a heading, the line if there is one, and the reason. */
void aof_manifest_error_format(const struct aof_manifest_error *error, struct buffer *out);

/* True when there is no base and no increment: nothing to load. */
bool aof_manifest_is_empty(const struct aof_manifest *manifest);

/* The name of the next increment: `prefix` (the option appendfilename, at most
 * AOF_PREFIX_MAX_BYTES), number and suffix. The caller frees it with mem_free. */
char *aof_manifest_next_increment_name(const struct aof_manifest *manifest, const char *prefix);
char *aof_manifest_next_base_name(const struct aof_manifest *manifest, const char *prefix,
                                  enum aof_base_format format);

/* Appends the next increment and returns its name, which the manifest owns. */
const char *aof_manifest_add_increment(struct aof_manifest *manifest, const char *prefix);

/* Replaces the base by the next one and returns its name, which the manifest owns. The old base and
 * all increments but the last, which is still being written, become history. */
const char *aof_manifest_begin_base(struct aof_manifest *manifest, const char *prefix,
                                    enum aof_base_format format);

/* Makes a file from before manifests the base of an empty manifest, with number 1 and its old
 * name. */
void aof_manifest_adopt_base(struct aof_manifest *manifest, const char *name);

void aof_manifest_drop_history(struct aof_manifest *manifest);
