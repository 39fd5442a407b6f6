/* Any line gives a hierarchy with terminated paths, a limit, or nothing. */
#include <string.h>

#include "server/base/bytes.h"
#include "server/base/cgroup.h"
#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/memory_limit.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    char *line = bytes_copy_text(bytes_of(data, size));
    struct cgroup_hierarchy hierarchy;
    memset(&hierarchy, 'x', sizeof(hierarchy));
    if (cgroup_parse_mount(line, "memory", &hierarchy))
        ASSERT(strlen(hierarchy.root) + strlen(hierarchy.folder) < size);
    for (int version = 1; version <= 2; version++) {
        hierarchy.is_unified = version == 2;
        if (cgroup_parse_membership(line, "memory", &hierarchy))
            ASSERT(strlen(hierarchy.process) < size && strchr(hierarchy.process, '\n') == NULL);
    }
    ASSERT(memory_limit_parse(line) <= INT64_MAX);
    mem_free(line);
    return 0;
}
