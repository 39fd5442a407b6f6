/* The lines of a server's configuration file, read with the server's own parser. */
#pragma once

#include "server/base/words.h"
#include "tools/cluster/plan/report.h"

/* All zero: none. */
struct config_lines {
    struct words *items; /* Each has a name and at least one value. Those of users come last. */
    size_t count;
};

/* Appends the lines that take effect, also those of included files. Reports a file that can't be read or
 * parsed. Names of options are not checked, because the file may be for another server. */
MUST_USE bool config_lines_read(struct config_lines *lines, struct bytes path,
                                struct report *report);
/* The same, but `include` is a line like any other. */
MUST_USE bool config_lines_read_alone(struct config_lines *lines, struct bytes path,
                                      struct report *report);
void config_lines_deinit(struct config_lines *lines);

bool config_line_is(const struct words *line, const char *name);
/* Whether a server may accept the line although CONFIG GET does not know its name. */
bool config_line_is_directive(const struct words *line);

/* The first value in the option's last line; empty if there is none. */
struct bytes config_lines_view(const struct config_lines *lines, const char *name);
