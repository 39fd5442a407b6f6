/* Random bytes and temporary names that follow from the seed. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>

#include "tests/world/library/machine.h"
#include "tests/world/library/world.h"

enum { NAME_LETTERS = 6, NAME_ATTEMPTS = 100 };

/* Python takes random numbers when it first imports or caches something. So the driver's numbers
 * follow from the time, and what it took earlier does not matter. */
static uint64_t *generator_of_driver(void) {
    static uint64_t state;
    static uint64_t origin;
    static uint32_t restarts_seen;
    uint64_t present = world->seed * SECOND + world->now_ns;
    if (origin != present || world->restart_count != restarts_seen) state = origin = present;
    restarts_seen = world->restart_count;
    return &state;
}

EXPORT ssize_t getrandom(void *out, size_t len, unsigned flags) {
    if (!is_simulated()) return REAL(getrandom)(out, len, flags);
    bool is_driver = current_task->process->is_driver;
    world_fill_random(is_driver ? generator_of_driver() : &world->entropy, out, len);
    return (ssize_t)len;
}

EXPORT int getentropy(void *out, size_t len) {
    if (!is_simulated()) return REAL(getentropy)(out, len);
    return getrandom(out, len, 0) < 0 ? -1 : 0;
}

static int generate_for_openssl(unsigned char *out, int len) {
    return getentropy(out, (size_t)len) == 0;
}

static int is_seeded(void) {
    return 1;
}

/* A RAND_METHOD for the driver's OpenSSL, whose own generator has a state from before the simulation. */
EXPORT const struct {
    void *seed;
    int (*bytes)(unsigned char *out, int len);
    void *cleanup;
    void *add;
    int (*pseudorand)(unsigned char *out, int len);
    int (*status)(void);
} world_random_method = {
    .bytes = generate_for_openssl, .pseudorand = generate_for_openssl, .status = is_seeded};

/* The C library's own functions would also bypass the disk's rules and trace. */
static int create_unique(char *name, int suffix_len, int flags, bool is_folder) {
    static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
    size_t len = strlen(name);
    if (len < (size_t)suffix_len + NAME_LETTERS) return fail_with(EINVAL);
    char *varied = name + len - suffix_len - NAME_LETTERS;
    if (memcmp(varied, "XXXXXX", NAME_LETTERS) != 0) return fail_with(EINVAL);
    for (int attempt = 0; attempt < NAME_ATTEMPTS; attempt++) {
        unsigned char drawn[NAME_LETTERS];
        if (getrandom(drawn, sizeof(drawn), 0) < 0) return -1;
        for (size_t i = 0; i < NAME_LETTERS; i++)
            varied[i] = letters[drawn[i] % (sizeof(letters) - 1)];
        int result = is_folder ? mkdir(name, 0700)
                               : open(name, (flags & ~O_ACCMODE) | O_RDWR | O_CREAT | O_EXCL, 0600);
        if (result >= 0 || errno != EEXIST) return result;
    }
    return -1;
}

EXPORT int mkostemps(char *name, int suffix_len, int flags) {
    if (!is_simulated() && machine == NULL) return REAL(mkostemps)(name, suffix_len, flags);
    return create_unique(name, suffix_len, flags, false);
}
EXPORT_ALIAS(mkostemps64, mkostemps);

EXPORT int mkostemp(char *name, int flags) {
    return mkostemps(name, 0, flags);
}
EXPORT_ALIAS(mkostemp64, mkostemp);

EXPORT int mkstemps(char *name, int suffix_len) {
    return mkostemps(name, suffix_len, 0);
}
EXPORT_ALIAS(mkstemps64, mkstemps);

EXPORT int mkstemp(char *name) {
    return mkostemps(name, 0, 0);
}
EXPORT_ALIAS(mkstemp64, mkstemp);

EXPORT char *mkdtemp(char *name) {
    if (!is_simulated() && machine == NULL) return REAL(mkdtemp)(name);
    return create_unique(name, 0, 0, true) == 0 ? name : NULL;
}
