#include "tests/world/library/restrictions.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/file.h>

#include "tests/world/library/machine.h"
#include "tests/world/library/world.h"

bool restrictions_allow_thread(void) {
    return machine == NULL || !machine->has_thread_limit || machine->threads_left-- > 0;
}

bool restrictions_allow_lock(int fd, int operation) {
    return machine == NULL || !machine->has_nfs_locks || (operation & LOCK_EX) == 0 ||
           (REAL(fcntl)(fd, F_GETFL) & O_ACCMODE) != O_RDONLY;
}

/* POSIX allows a function to change errno when it succeeds. Sanitizers and profilers do so. */
EXPORT int pthread_mutex_trylock(pthread_mutex_t *mutex) {
    int error = REAL(pthread_mutex_trylock)(mutex);
    if (machine != NULL && machine->errno_after_trylock != 0)
        errno = (int)machine->errno_after_trylock;
    return error;
}

/* Python loads OpenSSL with dlopen, and RTLD_NEXT does not search such a library. */
static void *find_in_dependencies(const void *caller, const char *name) {
    Dl_info object;
    scheduler_pin();
    void *found = dlsym(RTLD_NEXT, name);
    if (found == NULL && dladdr(caller, &object) != 0)
        found = dlsym(dlopen(object.dli_fname, RTLD_LAZY | RTLD_NOLOAD), name);
    scheduler_unpin();
    REQUIRE(found != NULL, "a function of OpenSSL can't be found");
    return found;
}

typedef void *hmac_function(const void *digest, const void *key, int key_len, const void *text,
                            size_t len, void *out, unsigned *out_len);

/* A FIPS provider of OpenSSL refuses short keys. */
// NOLINTBEGIN(readability-identifier-naming)
EXPORT hmac_function HMAC;
EXPORT void *HMAC(const void *digest, const void *key, int key_len, const void *text, size_t len,
                  void *out, unsigned *out_len) {
    static hmac_function *_Atomic original;
    if (machine != NULL && key_len < machine->hmac_key_bytes_min) return NULL;
    if (original == NULL)
        original = (hmac_function *)find_in_dependencies(__builtin_return_address(0), "HMAC");
    return original(digest, key, key_len, text, len, out, out_len);
}
// NOLINTEND(readability-identifier-naming)
