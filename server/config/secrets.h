/* The values of secret options that do not come from a file, and which CONFIG REWRITE therefore can't
 * replace. The next start probably gets them again. */
#pragma once

#include "server/base/buffer.h"

struct config;

enum config_source {
    CONFIG_SOURCE_ENVIRONMENT, /* $DUNLIN_DEFAULTS, which the files override. */
    CONFIG_SOURCE_ARGUMENTS,   /* The command line, which overrides the files. */
    CONFIG_SOURCE_COUNT,
};

/* The value that this source has given to a secret option at the start; NULL: none. The registry owns it. */
const struct buffer *config_secret_from(const struct config *config, const char *name,
                                        enum config_source source);
