/* Libraries that are loaded on first use, because linking them would cost every server memory. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "server/base/compiler.h"

struct library_function {
    const char *name; /* NULL ends a list. */
    void *out;        /* The address of a function pointer. */
};

/* Loads the library, which stays until the process ends, so a later call needs no file. Returns NULL, or
 * the reason of the failure, which is valid until the thread's next call. */
MUST_USE const char *shared_library_load(const char *file,
                                         const struct library_function *functions);

/* Whether the library could be loaded now. It does not stay. */
bool shared_library_exists(const char *file);
