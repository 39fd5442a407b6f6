#include "server/base/shared_library.h"

#include <dlfcn.h>
#include <string.h>

static const char *last_failure(void) {
    const char *reason = dlerror();
    return reason != NULL ? reason : "a function is missing";
}

const char *shared_library_load(const char *file, const struct library_function *functions) {
    void *library = dlopen(file, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE);
    if (library == NULL) return last_failure();
    for (; functions->name != NULL; functions++) {
        void *found = dlsym(library, functions->name);
        if (found == NULL) return last_failure();
        memcpy(functions->out, &found, sizeof(found)); // C converts no `void *` to a function.
    }
    return NULL;
}

bool shared_library_exists(const char *file) {
    void *library = dlopen(file, RTLD_NOW | RTLD_LOCAL);
    return library != NULL && dlclose(library) == 0;
}
