/* Libraries of functions: FUNCTION LOAD adds them, FCALL calls their functions, and snapshots
 * contain them.
 *
 * A library is a Lua source with its name in the first line; running it registers its functions.
 * Those of a set share an interpreter, and can't see each other. A set of libraries is a
 * plain object: any thread can load a snapshot into a new set, which is then adopted together with
 * the snapshot's keys.
 */
#pragma once

#include <stdbool.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"

struct libraries;
struct scripts;

/* An empty set. The memory of its interpreters is counted in `scripts`, which must outlive it. */
struct libraries *libraries_create(struct scripts *scripts);
void libraries_destroy(struct libraries *libraries); /* NULL is fine. Any thread. */

/* Runs a library's source and adds the library. For sources that were accepted once: they get a
 * minute. False: nothing was added, and `error` has the reason (without a code word). */
bool libraries_load(struct libraries *libraries, struct bytes source, struct buffer *error);

uint32_t libraries_count(const struct libraries *libraries);
/* The source of a library, by its index in the order of names. The view ends when the set
 * changes. */
struct bytes libraries_source_view(const struct libraries *libraries, uint32_t index);

/* The set that FCALL uses. Adopting another one destroys the old one. Everything is parked. */
const struct libraries *scripts_libraries(const struct scripts *scripts);
void scripts_adopt_libraries(struct scripts *scripts, struct libraries *taken);
