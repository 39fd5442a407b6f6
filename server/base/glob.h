/* Glob patterns of KEYS, SCAN, CONFIG GET and PSUBSCRIBE. */
#pragma once

#include <stdbool.h>

#include "server/base/bytes.h"

/* True when `pattern` matches the whole of `text`. Understands '*', '?', '[a-z]', '[^abc]' and
 * '\x'. Only an empty pattern matches an empty text; Redis behaves the same way. The work is
 * limited to the product of both lengths. */
bool glob_matches(struct bytes pattern, struct bytes text, bool ignore_case);

/* True only if `pattern` matches every text that begins with `prefix`. */
bool glob_covers_prefix(struct bytes pattern, struct bytes prefix);
