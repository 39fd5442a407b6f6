/* For tools, which read a server's configuration but register only a few of its options. */
#pragma once

#include "server/base/bytes.h"

struct config;

/* `words` begins with the option's name, as the line spells it. They are valid during the call. */
typedef void config_line_visit(void *context, const struct bytes *words, size_t count);

/* Makes loads accept options that are not registered, and visit each line that takes effect. Lines of
 * registered `file_only` options go only to their parsers. In a registry without IO, `include` counts as an
 * unknown option. */
void config_observe_lines(struct config *config, config_line_visit *visit, void *context);
