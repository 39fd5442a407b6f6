/* Reads single fields of a reply to INFO. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"
#include "server/base/unsharded.h"

/* The value of the line `name:value`, a view into `info`. False when there is none. */
MUST_USE bool info_find(struct bytes info, const char *name, struct bytes *out);

/* The same as a number. A fraction is cut off; a missing field or one that is no number is 0. */
uint64_t info_number(struct bytes info, const char *name);

/* Keys in all databases together. */
uint64_t info_key_count(struct bytes info);

/* The unsharded databases in a reply to CLUSTER INFO. */
struct unsharded info_unsharded(struct bytes info);
