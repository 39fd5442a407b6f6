/* Which releases of Dunlin may run beside this one (docs/operations/upgrade.md). */
#pragma once

#include "server/base/bytes.h"

/* Whether a `dunlin_version` of INFO is 0.4 or older. False for the empty text of other servers. */
static inline bool version_is_unsupported(struct bytes version) {
    return version.len >= 4 && bytes_start_with(version, "0.") && version.data[2] >= '0' &&
           version.data[2] <= '4' && version.data[3] == '.';
}
