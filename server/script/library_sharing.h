/* Libraries in a cluster that shares them. Everything is parked. */
#pragma once

#include "server/script/libraries.h"

/* While they are shared, scripts_adopt_libraries drops what it gets: a snapshot's libraries may be
 * older than the cluster's. */
void scripts_share_libraries(struct scripts *scripts, bool is_shared);
bool scripts_have_shared_libraries(const struct scripts *scripts);

/* Makes these the only libraries. One that has the same source already is not loaded again. One that
 * fails to load is logged and left out. */
void scripts_adopt_sources(struct scripts *scripts, const struct bytes *names,
                           const struct bytes *sources, uint32_t count);

/* Between the two, commands change a copy of the libraries, which is then dropped. */
void scripts_begin_trial(struct scripts *scripts);
void scripts_end_trial(struct scripts *scripts);

/* As libraries_source_view. */
struct bytes libraries_name_view(const struct libraries *libraries, uint32_t index);
