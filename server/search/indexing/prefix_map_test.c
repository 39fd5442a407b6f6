#include <criterion/criterion.h>

#include "server/base/rng.h"
#include "server/search/indexing/prefix_map.h"

enum { OWNERS = 20, PREFIXES = 60, TEXT_MAX = 6 };

static struct bytes draw_text(struct rng *rng, char out[static TEXT_MAX]) {
    for (size_t i = 0; i < TEXT_MAX; i++)
        out[i] = (char)rng_below(rng, 2);
    return bytes_of(out, rng_below(rng, TEXT_MAX + 1));
}

static void count_visit(void *arg, void *visits) {
    (void)arg;
    ++*(unsigned *)visits;
}

Test(prefix_map, each_owner_of_a_matching_prefix_is_visited_once) {
    for (uint64_t seed = 0; seed < 1000; seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        char texts[PREFIXES + 1][TEXT_MAX];
        struct bytes key = draw_text(&rng, texts[PREFIXES]);
        struct prefix prefixes[PREFIXES];
        unsigned visits[OWNERS] = {0};
        unsigned wanted[OWNERS] = {0};
        size_t count = seed % PREFIXES;
        for (size_t i = 0; i < count; i++) {
            uint32_t owner = (uint32_t)rng_below(&rng, OWNERS);
            struct bytes text = draw_text(&rng, texts[i]);
            prefixes[i] = (struct prefix){owner % 2, text, &visits[owner]};
            if (owner % 2 == 1 && text.len <= key.len && memcmp(text.data, key.data, text.len) == 0)
                wanted[owner] = 1;
        }
        struct prefix_map *map = prefix_map_create(prefixes, count, seed);
        prefix_map_visit(map, 1, key, count_visit, NULL);
        cr_assert_arr_eq(visits, wanted, sizeof(visits), "seed %u", (unsigned)seed);
        prefix_map_destroy(map);
    }
}
