/* Host names come from the machine's table. In a simulation no lookup reaches a name server. */
#include <fnmatch.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

#include "tests/world/library/clock.h"
#include "tests/world/library/machine.h"
#include "tests/world/library/world.h"

#define SILENCE_POLL_NS (100 * MILLISECOND)
#define SILENCE_MAX_NS (300 * SECOND)

static int append_address(const char *address, const char *service, const struct addrinfo *hints,
                          struct addrinfo **list) {
    struct addrinfo numeric = hints != NULL ? *hints : (struct addrinfo){0};
    numeric.ai_flags = (numeric.ai_flags & ~AI_ADDRCONFIG) | AI_NUMERICHOST;
    while (*list != NULL)
        list = &(*list)->ai_next;
    return REAL(getaddrinfo)(address, service, &numeric, list);
}

/* False if the table does not have the name. */
static bool look_up(const char *name, const char *service, const struct addrinfo *hints,
                    struct addrinfo **out_list, int *out_status) {
    bool is_known = false;
    char pattern[256];
    char address[64];
    int len = 0;
    for (const char *line = machine->names;
         sscanf(line, "%255s %63s%n", pattern, address, &len) == 2; line += len) {
        if (fnmatch(pattern, name, 0) != 0) continue;
        is_known = true;
        if (machine->is_resolver_silent) break;
        (void)append_address(address, service, hints, out_list); // It may be of another family.
    }
    *out_status = *out_list != NULL ? 0 : EAI_NONAME;
    if (!is_known || *out_list != NULL) return is_known;
    for (uint64_t ns = 0; machine->is_resolver_silent && ns < SILENCE_MAX_NS;
         ns += SILENCE_POLL_NS) {
        clock_pause(SILENCE_POLL_NS);
        *out_status = EAI_AGAIN;
    }
    return true;
}

static bool is_local_name(const char *name) {
    char own[HOST_NAME_MAX + 1] = "";
    return strcasecmp(name, "localhost") == 0 ||
           (gethostname(own, sizeof(own)) == 0 && strcasecmp(name, own) == 0);
}

EXPORT int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                       struct addrinfo **out_list) {
    bool may_be_name = name != NULL && (hints == NULL || (hints->ai_flags & AI_NUMERICHOST) == 0);
    int status = 0;
    *out_list = NULL;
    if (may_be_name && machine != NULL && look_up(name, service, hints, out_list, &status))
        return status;
    if (!is_simulated()) return REAL(getaddrinfo)(name, service, hints, out_list);
    if (may_be_name && is_local_name(name))
        name = hints != NULL && hints->ai_family == AF_INET6 ? "::1" : "127.0.0.1";
    return append_address(name, service, hints, out_list);
}
