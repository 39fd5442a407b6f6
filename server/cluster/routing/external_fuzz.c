/* Any bytes as the external address that a node announces. */
#include <string.h>

#include "server/base/check.h"
#include "server/cluster/routing/external.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    char text[2 * BUS_NAME_CAP];
    struct external_address address;
    if (external_parse(bytes_to_text(bytes_of(data, size), text, sizeof(text)), &address))
        ASSERT(address.port != 0 && strpbrk(address.host, " ,@\r\n") == NULL);
    return 0;
}
