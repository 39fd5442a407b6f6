#include "tools/cluster/executor/nodes/entry.h"

#include <stdio.h>

void executor_translate(const struct executor *executor, struct address *address) {
    const struct address *inside =
        address_map_inside(&executor->address_map, address->host, address->port);
    if (inside != NULL) *address = *inside;
}

void executor_tell_invalid_address(const struct cluster_context *context) {
    const char *host = profile_is_own(context->profile) ? "127.0.0.1" : "120.0.0.1";
    fprintf(context->err,
            "[ERR] Invalid arguments: you need to pass either a valid address (ie. "
            "%s:7000) or space separated IP and port (ie. %s 7000)\n",
            host, host);
}

size_t executor_entry_address(struct executor *executor, size_t count, const struct bytes *words,
                              struct address *out) {
    size_t taken = address_parse_words(count, words, out);
    if (taken == 0) {
        executor_tell_invalid_address(executor->context);
        return 0;
    }
    executor_translate(executor, out);
    return taken;
}

bool executor_parse_addresses(struct executor *executor, size_t count, const struct bytes *words,
                              struct address *out) {
    for (size_t i = 0; i < count; i++) {
        if (address_parse(words[i], &out[i])) {
            executor_translate(executor, &out[i]);
            continue;
        }
        fprintf(executor->context->err, "Invalid address format: %.*s\n", (int)words[i].len,
                (const char *)words[i].data);
        return false;
    }
    return true;
}
