/* The lines of a server's configuration file. `include` is not followed. */
#pragma once

#include "server/base/words.h"
#include "tools/cluster/plan/report.h"

/* All zero: none. */
struct config_lines {
    struct words *items; /* Each has a name and at least one value. */
    size_t count;
};

/* Appends the file's lines. Reports a file that can't be read or has unbalanced quotes. */
MUST_USE bool config_lines_read(struct config_lines *lines, struct bytes path,
                                struct report *report);
void config_lines_deinit(struct config_lines *lines);

bool config_line_is(const struct words *line, const char *name);

/* The first value in the option's last line; empty if there is none. */
struct bytes config_lines_view(const struct config_lines *lines, const char *name);
