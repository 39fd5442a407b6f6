#include "server/index/text/stemmer.h"

#include <dlfcn.h>
#include <libstemmer.h>

#include "server/base/check.h"
#include "server/base/mem.h"

enum { WORD_BYTES_MAX = 128 }; /* The library keeps a buffer as long as its longest word. */

struct stemmer {
    struct sb_stemmer *state; /* NULL: the library lacks the language. */
    __typeof__(sb_stemmer_stem) *stem;
    __typeof__(sb_stemmer_length) *length;
    __typeof__(sb_stemmer_delete) *destroy;
};

/* Each distribution numbers the library in its own way, although the interface is the same. */
static void *open_library(int flags) {
    static const char *const names[] = {"libstemmer.so.0d", "libstemmer.so.3", "libstemmer.so.2",
                                        "libstemmer.so.0", "libstemmer.so"};
    void *library = NULL;
    for (size_t i = 0; i < ARRAY_COUNT(names) && library == NULL; i++)
        library = dlopen(names[i], RTLD_NOW | RTLD_LOCAL | flags);
    return library;
}

bool stemmer_is_installed(void) {
    void *library = open_library(0);
    return library != NULL && dlclose(library) == 0;
}

static void *find(void *library, const char *name) {
    void *function = dlsym(library, name);
    ASSERT(function != NULL);
    return function;
}

struct stemmer *stemmer_create(const char *language) {
    void *library = open_library(RTLD_NODELETE);
    ASSERT(library != NULL);
    __typeof__(sb_stemmer_new) *create = find(library, "sb_stemmer_new");
    struct stemmer *stemmer = mem_alloc(sizeof(*stemmer));
    *stemmer = (struct stemmer){
        .state = create(language, NULL),
        .stem = find(library, "sb_stemmer_stem"),
        .length = find(library, "sb_stemmer_length"),
        .destroy = find(library, "sb_stemmer_delete"),
    };
    dlclose(library);
    return stemmer;
}

void stemmer_destroy(struct stemmer *stemmer) {
    if (stemmer == NULL) return;
    stemmer->destroy(stemmer->state);
    mem_free(stemmer);
}

struct bytes stemmer_stem(struct stemmer *stemmer, struct bytes word) {
    if (stemmer->state == NULL || word.len == 0 || word.len > WORD_BYTES_MAX) return word;
    const sb_symbol *stem = stemmer->stem(stemmer->state, word.data, (int)word.len);
    ASSERT(stem != NULL);
    size_t len = (size_t)stemmer->length(stemmer->state);
    return len > 0 ? bytes_of(stem, len) : word;
}
