/* Zeroed memory of a size that a client controls. Free it with mem_free. */
#pragma once

#include "server/base/mem.h"

/* NULL when there is no such memory. Fresh pages take no memory until they are written. */
MUST_USE void *mem_try_alloc_zero(size_t size);
