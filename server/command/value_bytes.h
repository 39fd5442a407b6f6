/* Estimates what the arguments of a write add to memory when they become values. */
#pragma once

#include "server/command/command.h"

/* `adopted_min` is the length from which the longest argument can stay in its buffer, if the command has
 * COMMAND_ADOPTS_VALUE. */
static inline size_t command_value_bytes(const struct command *row, const struct bytes *argv,
                                         uint32_t argc, size_t adopted_min) {
    enum { RECORD_BYTES = 32 }; /* For each argument, in the types that keep elements in a table. */
    bool has_records = row->group == GROUP_STRING || row->group == GROUP_HASH ||
                       row->group == GROUP_SET || row->group == GROUP_SORTED_SET ||
                       row->group == GROUP_GEO;
    size_t bytes =
        has_records && (row->flags & COMMAND_DENY_OOM) != 0 ? (size_t)argc * RECORD_BYTES : 0;
    size_t longest = 0;
    for (uint32_t i = 0; i < argc; i++) {
        bytes += argv[i].len;
        if (argv[i].len > longest) longest = argv[i].len;
    }
    return (row->flags & COMMAND_ADOPTS_VALUE) != 0 && longest >= adopted_min ? bytes - longest
                                                                              : bytes;
}
