#include "server/http/http_library.h"

#include <stdio.h>

#include "server/base/shared_library.h"

/* The version of its interface that the headers describe. */
#define FILE_NAME "libmicrohttpd.so.12"

bool http_library_load(struct http_library *out, char *error, size_t cap) {
#define OF(name) {"MHD_" #name, &out->name},
    const struct library_function functions[] = {HTTP_LIBRARY_FUNCTIONS(OF){0}};
#undef OF
    const char *failure = shared_library_load(FILE_NAME, functions);
    if (failure != NULL)
        snprintf(error, cap, "Metrics and probes over HTTP need libmicrohttpd: %s", failure);
    return failure == NULL;
}
