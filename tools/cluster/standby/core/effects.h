/* Sorts the commands of a source's replication stream by slot. No IO. */
#pragma once

#include "server/base/slot_set.h"
#include "server/base/unsharded.h"
#include "server/resp/request.h"
#include "tools/client/command_keys.h"

struct effect {
    size_t begin; /* In `text`. */
    size_t len;
    uint32_t db;
    uint16_t slot;
};

/* The owner sets the members before `text`, and zeroes the others. */
struct effects {
    struct command_keys *keys;
    struct unsharded unsharded;
    /* The result of a JSON write depends on the version of Redis, so ORIGIN and this text precede each. */
    struct bytes redis_version;

    struct buffer text;
    struct buffer list; /* Of struct effect. */
    /* Slots that the effects do not describe: they move, or depend on others. */
    struct slot_set doubtful;
    uint32_t db;
    struct request request;
};

/* Replaces the content by that of the whole commands and transactions at the beginning of `stream`,
 * where `db` is selected. Returns their length. */
size_t effects_read(struct effects *effects, struct bytes stream, uint32_t db);
void effects_deinit(struct effects *effects);

/* Appends a SELECT, unless `*selected` is that database. */
void effects_select(struct buffer *out, uint64_t *selected, uint64_t db);
