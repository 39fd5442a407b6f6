#include "server/types/distinct_words.h"

#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "server/base/compiler.h"

enum { COUNT_MAX = 2048 };

NOINLINE uint32_t distinct_words(const struct bytes *words, uint32_t count, size_t step) {
    uint32_t tags[2 * COUNT_MAX]; // A hash set with linear probing; 0: free.
    if (count > COUNT_MAX) count = COUNT_MAX;
    size_t size = 2 * (size_t)count;
    memset(tags, 0, size * sizeof(*tags));
    uint32_t distinct = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t hash = XXH3_64bits(words[i * step].data, words[i * step].len);
        uint32_t tag = (uint32_t)hash | 1;
        size_t at = (hash >> 32) * size >> 32;
        while (tags[at] != 0 && tags[at] != tag)
            at = at + 1 == size ? 0 : at + 1;
        distinct += tags[at] == 0;
        tags[at] = tag;
    }
    return distinct;
}
