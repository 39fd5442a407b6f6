/* The cache of EVAL's scripts, for a node that has them run elsewhere. In the worker's turn. */
#pragma once

#include "server/base/bytes.h"

struct dispatch_worker;
struct scripts;

/* Caches the script as EVAL does, unless it does not compile. */
void script_cache_add(struct dispatch_worker *owner, struct bytes text);

/* The text is valid until the worker next uses the cache. False: there is no such script. */
bool script_cache_find(struct scripts *scripts, struct dispatch_worker *owner, struct bytes digest,
                       struct bytes *out_text);
