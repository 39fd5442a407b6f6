/* Asserts one of the invariants of stored data, which docs/internals/storage.md lists by number. No
 * file or fault of the disk may be able to break it. */
#pragma once

#include "server/base/check.h"

#define STORAGE_INVARIANT(number, condition)                                                       \
    do {                                                                                           \
        if (UNLIKELY(!(condition)))                                                                \
            check_failed("storage invariant " #number ": " #condition, __FILE__, __LINE__);        \
    } while (0)
