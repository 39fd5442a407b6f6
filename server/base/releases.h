/* Which releases of Dunlin may run beside this one (docs/operations/upgrade.md). */
#pragma once

#include <string.h>

#include "server/base/bytes.h"

/* The previous release. No code serves running programs that are older; their files still open. */
#define OLDEST_PEER_VERSION "0.9.0"

/* `version` begins with a `dunlin_version` of INFO. */
static inline bool version_is_unsupported(struct bytes version) {
    char text[64];
    return strverscmp(bytes_to_text(version, text, sizeof(text)), OLDEST_PEER_VERSION) < 0;
}
