#include "server/search/indexing/prefix_map.h"

#include <stdlib.h>

#include "server/base/mem.h"

/* A hash table with linear probing, at most half full. */
struct prefix_map {
    struct prefix *cells; /* A free one has no owner. */
    size_t mask;
    uint64_t seed;
    size_t *lengths; /* Distinct, and ascending. */
    size_t length_count;
};

/* The hash of a prefix continues into that of a longer one, so a key is read only once. */
static uint64_t hash_more(uint64_t hash, struct bytes text, size_t from, size_t to) {
    for (size_t i = from; i < to; i++)
        hash = (hash ^ hash >> 29 ^ text.data[i]) * UINT64_C(0x9e3779b97f4a7c15);
    return hash;
}

static size_t first_cell(const struct prefix_map *map, uint64_t hash, uint32_t db) {
    return ((hash >> 32) + db) & map->mask;
}

void prefix_map_visit(const struct prefix_map *map, uint32_t db, struct bytes key,
                      void (*visit)(void *arg, void *owner), void *arg) {
    uint64_t hash = map->seed;
    size_t len = 0;
    for (size_t i = 0; i < map->length_count && map->lengths[i] <= key.len; i++) {
        hash = hash_more(hash, key, len, map->lengths[i]);
        len = map->lengths[i];
        for (size_t at = first_cell(map, hash, db); map->cells[at].owner != NULL;
             at = (at + 1) & map->mask) {
            const struct prefix *cell = &map->cells[at];
            if (cell->db == db && bytes_equal(cell->text, bytes_part(key, 0, len)))
                visit(arg, cell->owner);
        }
    }
}

static void clear_if_same_owner(void *arg, void *owner) {
    struct prefix *prefix = arg;
    if (prefix->owner == owner) prefix->owner = NULL;
}

/* Shorter prefixes have been added before. One of the same owner makes this one redundant. */
static void add(struct prefix_map *map, struct prefix prefix) {
    prefix_map_visit(map, prefix.db, prefix.text, clear_if_same_owner, &prefix);
    if (prefix.owner == NULL) return;
    size_t len = prefix.text.len;
    if (map->length_count == 0 || map->lengths[map->length_count - 1] != len)
        map->lengths[map->length_count++] = len;
    size_t at = first_cell(map, hash_more(map->seed, prefix.text, 0, len), prefix.db);
    while (map->cells[at].owner != NULL)
        at = (at + 1) & map->mask;
    map->cells[at] = prefix;
}

static int compare_lengths(const void *left, const void *right) {
    size_t a = ((const struct prefix *)left)->text.len;
    size_t b = ((const struct prefix *)right)->text.len;
    return (a > b) - (a < b);
}

struct prefix_map *prefix_map_create(struct prefix *prefixes, size_t count, uint64_t seed) {
    size_t cell_count = 4;
    while (cell_count < 2 * count)
        cell_count *= 2;
    struct prefix_map *map = mem_alloc(sizeof(*map));
    *map = (struct prefix_map){
        .cells = mem_alloc_zero(cell_count * sizeof(*map->cells)),
        .mask = cell_count - 1,
        .seed = seed,
        .lengths = mem_alloc((count + 1) * sizeof(*map->lengths)),
    };
    if (count > 0) qsort(prefixes, count, sizeof(*prefixes), compare_lengths);
    for (size_t i = 0; i < count; i++)
        add(map, prefixes[i]);
    return map;
}

void prefix_map_destroy(struct prefix_map *map) {
    if (map == NULL) return;
    mem_free(map->cells);
    mem_free(map->lengths);
    mem_free(map);
}
