#include "server/index/text/stemmer.h"

#include <libstemmer.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/shared_library.h"

enum { WORD_BYTES_MAX = 128 }; /* The library keeps a buffer as long as its longest word. */

struct stemmer {
    struct sb_stemmer *state; /* NULL: the library lacks the language. */
    __typeof__(sb_stemmer_new) *create;
    __typeof__(sb_stemmer_stem) *stem;
    __typeof__(sb_stemmer_length) *length;
    __typeof__(sb_stemmer_delete) *destroy;
};

/* Each distribution numbers the library in its own way, although the interface is the same. */
static const char files[][20] = {"libstemmer.so.0d", "libstemmer.so.3", "libstemmer.so.2",
                                 "libstemmer.so.0", "libstemmer.so"};

bool stemmer_is_installed(void) {
    for (size_t i = 0; i < ARRAY_COUNT(files); i++)
        if (shared_library_exists(files[i])) return true;
    return false;
}

static bool find_functions(struct stemmer *out) {
    const struct library_function functions[] = {
        {"sb_stemmer_new", &out->create},
        {"sb_stemmer_stem", &out->stem},
        {"sb_stemmer_length", &out->length},
        {"sb_stemmer_delete", &out->destroy},
        {0},
    };
    for (size_t i = 0; i < ARRAY_COUNT(files); i++)
        if (shared_library_load(files[i], functions) == NULL) return true;
    return false;
}

bool stemmer_load(void) {
    return find_functions(&(struct stemmer){0});
}

struct stemmer *stemmer_create(const char *language) {
    struct stemmer *stemmer = mem_alloc_zero(sizeof(*stemmer));
    if (find_functions(stemmer)) stemmer->state = stemmer->create(language, NULL);
    return stemmer;
}

void stemmer_destroy(struct stemmer *stemmer) {
    if (stemmer == NULL) return;
    if (stemmer->state != NULL) stemmer->destroy(stemmer->state);
    mem_free(stemmer);
}

struct bytes stemmer_stem(struct stemmer *stemmer, struct bytes word) {
    if (stemmer->state == NULL || word.len == 0 || word.len > WORD_BYTES_MAX) return word;
    const sb_symbol *stem = stemmer->stem(stemmer->state, word.data, (int)word.len);
    ASSERT(stem != NULL);
    size_t len = (size_t)stemmer->length(stemmer->state);
    return len > 0 ? bytes_of(stem, len) : word;
}
