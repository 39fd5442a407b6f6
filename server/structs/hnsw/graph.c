#include "server/structs/hnsw/graph.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/structs/cow.h"

#define NO_NODE UINT32_MAX

/* -- nodes and links -- */

/* Where the links of level 0 begin in a node's data. */
static size_t links_offset(const struct graph *graph) {
    return (graph->shape.bytes + 3) & ~(size_t)3;
}

static size_t node_bytes(const struct graph *graph, size_t room) {
    return offsetof(struct graph_node, data) + links_offset(graph) + sizeof(struct graph_links) +
           room * sizeof(uint32_t);
}

struct graph_links *graph_links_of(const struct graph *graph, uint32_t node, uint32_t level) {
    struct graph_node *found = graph->nodes[node];
    if (level > 0) return found->upper[level - 1];
    return (struct graph_links *)(void *)(found->data + links_offset(graph));
}

uint32_t graph_links_limit(const struct graph *graph, uint32_t level) {
    return level == 0 ? graph->links * 2 : graph->links;
}

void graph_init(struct graph *graph, struct vector_shape shape, uint32_t links) {
    ASSERT(links >= 2 && links <= GRAPH_LINKS_MAX);
    *graph = (struct graph){.shape = shape, .links = links, .links_min = links};
}

static void free_node(struct graph_node *node) {
    for (uint32_t i = 0; i < node->level; i++)
        mem_free(node->upper[i]);
    mem_free(node->upper);
    mem_free(node);
}

void graph_deinit(struct graph *graph) {
    for (uint32_t i = 0; i < graph->count; i++)
        free_node(graph->nodes[i]);
    mem_free(graph->nodes);
    graph->nodes = NULL;
    graph->count = graph->cap = 0;
    graph->node_bytes = 0;
}

/* The room that fills the allocation of so many bytes. */
static uint16_t room_in(size_t bytes, size_t header) {
    size_t room = (mem_good_size(bytes) - header) / sizeof(uint32_t);
    return (uint16_t)(room < UINT16_MAX ? room : UINT16_MAX);
}

static void *resize_block(struct graph *graph, void *block, size_t size) {
    graph->node_bytes -= mem_usable_size(block);
    block = mem_realloc(block, size);
    graph->node_bytes += mem_usable_size(block);
    return block;
}

/* Links come one by one, so there is room for a few more each time. */
static struct graph_links *grow_links(struct graph *graph, uint32_t node, uint32_t level) {
    struct graph_links *links = graph_links_of(graph, node, level);
    ASSERT(links->room < UINT16_MAX);
    size_t room = links->room + 4u + links->room / 4u;
    if (level == 0) {
        size_t header = node_bytes(graph, 0);
        uint16_t new_room = room_in(node_bytes(graph, room), header);
        graph->nodes[node] = resize_block(graph, graph->nodes[node], node_bytes(graph, new_room));
        links = graph_links_of(graph, node, 0);
        links->room = new_room;
        return links;
    }
    size_t header = sizeof(*links);
    uint16_t new_room = room_in(header + room * sizeof(uint32_t), header);
    links = resize_block(graph, links, header + new_room * sizeof(uint32_t));
    links->room = new_room;
    graph->nodes[node]->upper[level - 1] = links;
    return links;
}

void graph_append_link(struct graph *graph, uint32_t from, uint32_t level, uint32_t to) {
    cow_before_change(graph->readers, from);
    struct graph_links *links = graph_links_of(graph, from, level);
    if (links->count == links->room) links = grow_links(graph, from, level);
    links->nodes[links->count++] = to;
}

static uint32_t place_of(const struct graph_links *links, uint32_t node) {
    uint32_t at = 0;
    while (at < links->count && links->nodes[at] != node)
        at++;
    return at;
}

static void drop_half(struct graph *graph, uint32_t from, uint32_t level, uint32_t to) {
    cow_before_change(graph->readers, from);
    struct graph_links *links = graph_links_of(graph, from, level);
    uint32_t at = place_of(links, to);
    ASSERT(at < links->count);
    links->nodes[at] = links->nodes[--links->count];
}

static void unlink_nodes(struct graph *graph, uint32_t a, uint32_t b, uint32_t level) {
    drop_half(graph, a, level, b);
    drop_half(graph, b, level, a);
}

static bool is_linked(const struct graph *graph, uint32_t a, uint32_t b, uint32_t level) {
    const struct graph_links *links = graph_links_of(graph, a, level);
    return place_of(links, b) < links->count;
}

static uint32_t degree_of(const struct graph *graph, uint32_t node, uint32_t level) {
    return graph_links_of(graph, node, level)->count;
}

static void link_nodes(struct graph *graph, uint32_t a, uint32_t b, uint32_t level) {
    uint32_t loadable = graph->links * GRAPH_LOADABLE_LINKS_FACTOR;
    if (degree_of(graph, a, level) >= loadable || degree_of(graph, b, level) >= loadable) return;
    graph_append_link(graph, a, level, b);
    graph_append_link(graph, b, level, a);
}

static void fit_array(struct graph *graph, uint32_t wanted) {
    if (wanted <= graph->cap && wanted > graph->cap / 4) return;
    uint32_t cap = wanted < 4 ? 4 : wanted + wanted / 2;
    if (cap == graph->cap) return;
    graph->nodes = mem_realloc(graph->nodes, cap * sizeof(struct graph_node *));
    graph->cap = cap;
}

uint32_t graph_append(struct graph *graph, const struct vector *vector, struct record *member,
                      uint32_t level) {
    enum { FIRST_ROOM = 4 };
    ASSERT(graph->count < UINT32_MAX / 2 && level <= GRAPH_LEVEL_MAX);
    uint16_t room = room_in(node_bytes(graph, FIRST_ROOM), node_bytes(graph, 0));
    struct graph_node *node = mem_alloc(node_bytes(graph, room));
    *node = (struct graph_node){
        .member = member, .norm = vector->norm, .range = vector->range, .level = level};
    memcpy(node->data, vector->data, graph->shape.bytes);
    if (level > 0) node->upper = mem_alloc(level * sizeof(struct graph_links *));
    for (uint32_t i = 0; i < level; i++)
        node->upper[i] = mem_alloc_zero(sizeof(struct graph_links));
    fit_array(graph, graph->count + 1);
    graph->nodes[graph->count] = node;
    *graph_links_of(graph, graph->count, 0) = (struct graph_links){.count = 0, .room = room};
    graph->node_bytes += graph_node_bytes(graph, graph->count);
    return graph->count++;
}

void graph_find_entry(struct graph *graph) {
    graph->entry = 0;
    for (uint32_t i = 1; i < graph->count; i++)
        if (graph->nodes[i]->level > graph->nodes[graph->entry]->level) graph->entry = i;
}

void graph_copy(const struct graph *graph, struct graph *out) {
    graph_init(out, graph->shape, graph->links);
    for (uint32_t node = 0; node < graph->count; node++) {
        struct vector vector = graph_vector(graph, node);
        uint32_t level = graph->nodes[node]->level;
        graph_append(out, &vector, NULL, level);
        for (uint32_t i = 0; i <= level; i++) {
            const struct graph_links *links = graph_links_of(graph, node, i);
            for (uint32_t at = 0; at < links->count; at++)
                graph_append_link(out, node, i, links->nodes[at]);
        }
    }
    out->entry = graph->entry;
}

/* -- memory -- */

size_t graph_node_bytes(const struct graph *graph, uint32_t node) {
    const struct graph_node *found = graph->nodes[node];
    size_t bytes = mem_usable_size(found);
    if (found->level > 0) bytes += mem_usable_size(found->upper);
    for (uint32_t i = 0; i < found->level; i++)
        bytes += mem_usable_size(found->upper[i]);
    return bytes;
}

size_t graph_array_bytes(const struct graph *graph) {
    return graph->nodes == NULL ? 0 : mem_usable_size(graph->nodes);
}

void graph_compact_node(struct graph *graph, uint32_t node, struct mem_mover *mover) {
    struct graph_node *moved = mem_mover_compact(mover, graph->nodes[node]);
    graph->nodes[node] = moved;
    moved->upper = mem_mover_compact(mover, moved->upper);
    for (uint32_t i = 0; i < moved->level; i++)
        moved->upper[i] = mem_mover_compact(mover, moved->upper[i]);
}

void graph_compact_array(struct graph *graph, struct mem_mover *mover) {
    graph->nodes = mem_mover_compact(mover, graph->nodes);
}

/* -- heaps: the lowest distance is at the top -- */

static void heap_push(struct near *heap, uint32_t *count, struct near item) {
    uint32_t at = (*count)++;
    while (at > 0 && heap[(at - 1) / 2].distance > item.distance) {
        heap[at] = heap[(at - 1) / 2];
        at = (at - 1) / 2;
    }
    heap[at] = item;
}

static struct near heap_pop(struct near *heap, uint32_t *count) {
    struct near top = heap[0];
    struct near last = heap[--*count];
    uint32_t at = 0;
    for (uint32_t child = 1; child < *count; child = at * 2 + 1) {
        // No branch, which would be mispredicted half of the time. `last` is still behind the heap.
        child += heap[child + 1].distance < heap[child].distance;
        if (heap[child].distance >= last.distance) break;
        heap[at] = heap[child];
        at = child;
    }
    heap[at] = last;
    return top;
}

/* -- searching -- */

/* What a search has found and what it has still to look at. */
struct search {
    const struct graph *graph;
    const struct graph_query *query;
    const struct vector_shape *shape;
    uint64_t *seen; /* A bit for each node that was there at the beginning. */
    size_t seen_bytes;
    struct near *found; /* A heap with the farthest at the top: distances are negative. */
    struct near *open;  /* A heap of nodes whose neighbours were not looked at. */
    uint32_t found_count;
    uint32_t open_count;
    uint32_t open_cap;
    uint32_t found_max;
    uint32_t found_cap;
    uint64_t asked; /* Of how many nodes the query was asked, and how many it accepted. */
    uint64_t accepted;
};

static void search_init(struct search *search, const struct graph *graph,
                        const struct graph_query *query, uint32_t found_max) {
    *search = (struct search){.graph = graph, .query = query, .open_cap = 256};
    search->shape = query->shape != NULL ? query->shape : &graph->shape;
    search->found_max = found_max < graph->count ? found_max : graph->count;
    search->found_cap = search->found_max;
    search->seen_bytes = ((size_t)graph->count + 63) / 64 * sizeof(uint64_t);
    search->seen = mem_alloc_zero(search->seen_bytes);
    search->found = mem_alloc((search->found_max + 1u) * sizeof(struct near));
    search->open = mem_alloc(search->open_cap * sizeof(struct near));
}

static void search_deinit(struct search *search) {
    mem_free(search->seen);
    mem_free(search->found);
    mem_free(search->open);
}

static float distance_to(const struct search *search, uint32_t node) {
    struct vector vector = graph_vector(search->graph, node);
    return vector_distance(search->shape, &search->query->target, &vector);
}

/* True while a node at this distance would be among the nearest. */
static bool is_near(const struct search *search, float distance) {
    return search->found_count < search->found_max || distance < -search->found[0].distance;
}

/* Twice as many nodes are kept in view as are accepted among `ef` of them, at most `ef`. Where few are, these lie far
 * apart: what is nearer than the farthest of them was then looked at anyway. */
static bool is_accepted(struct search *search, uint32_t node) {
    const struct graph_query *query = search->query;
    if (query->accepts == NULL) return true;
    bool is_good = query->accepts(query->arg, node);
    search->asked++;
    search->accepted += is_good;
    uint64_t wanted = (uint64_t)2 * search->found_cap * search->accepted / search->asked;
    if (wanted < query->count) wanted = query->count;
    search->found_max = wanted < search->found_cap ? (uint32_t)wanted : search->found_cap;
    while (search->found_count > search->found_max)
        heap_pop(search->found, &search->found_count);
    return is_good;
}

static void note_found(struct search *search, struct near near) {
    if (!is_accepted(search, near.node)) return;
    if (search->found_count == search->found_max) heap_pop(search->found, &search->found_count);
    heap_push(search->found, &search->found_count, (struct near){-near.distance, near.node});
}

static void look_at(struct search *search, uint32_t node) {
    struct near near = {distance_to(search, node), node};
    if (!is_near(search, near.distance)) return;
    if (search->open_count == search->open_cap) {
        search->open_cap *= 2;
        search->open = mem_realloc(search->open, search->open_cap * sizeof(struct near));
    }
    heap_push(search->open, &search->open_count, near);
    note_found(search, near);
}

static bool note_seen(struct search *search, uint32_t node) {
    uint64_t bit = (uint64_t)1 << (node & 63);
    bool is_new = (search->seen[node >> 6] & bit) == 0;
    search->seen[node >> 6] |= bit;
    return is_new;
}

enum { BATCH = 32, PREFETCH_BYTES = 256, PREFETCH_REST_BYTES = 2048 };

static void prefetch_node(const struct graph *graph, uint32_t node) {
    size_t bytes = offsetof(struct graph_node, data) + graph->shape.bytes;
    const uint8_t *line = (const uint8_t *)graph->nodes[node];
    for (size_t at = 0; at < bytes && at < PREFETCH_BYTES; at += CACHE_LINE)
        PREFETCH(line + at);
}

/* Only for the next node: whole vectors of a batch would be more than the processor can have under way. */
static void prefetch_rest(const struct graph *graph, uint32_t node) {
    size_t bytes = node_bytes(graph, 0);
    const uint8_t *line = (const uint8_t *)graph->nodes[node];
    for (size_t at = PREFETCH_BYTES; at < bytes && at < PREFETCH_REST_BYTES; at += CACHE_LINE)
        PREFETCH(line + at);
}

/* Collects neighbours that were not looked at, whose cache lines are on their way then. */
static uint32_t gather(struct search *search, const struct graph_links *links, uint32_t *inout_at,
                       uint32_t *out) {
    uint32_t count = 0;
    while (*inout_at < links->count && count < BATCH) {
        uint32_t node = out[count] = links->nodes[(*inout_at)++];
        count += note_seen(search, node);
    }
    for (uint32_t i = 0; i < count; i++)
        prefetch_node(search->graph, out[i]);
    return count;
}

/* Goes on from what is open until nothing nearer comes. */
static void search_level(struct search *search, uint32_t level) {
    uint32_t batch[BATCH];
    uint64_t steps_left = search->query->accepts == NULL ? UINT64_MAX : search->query->steps_max;
    for (; search->open_count > 0 && steps_left > 0; steps_left--) {
        struct near nearest = heap_pop(search->open, &search->open_count);
        bool is_full = search->found_count == search->found_max;
        if (is_full && nearest.distance > -search->found[0].distance) return;
        if (search->query->should_stop != NULL && search->query->should_stop(search->query->arg))
            return;
        const struct graph_links *links = graph_links_of(search->graph, nearest.node, level);
        for (uint32_t at = 0; at < links->count;) {
            uint32_t count = gather(search, links, &at, batch);
            for (uint32_t i = 0; i < count; i++) {
                if (i + 1 < count) prefetch_rest(search->graph, batch[i + 1]);
                look_at(search, batch[i]);
            }
        }
    }
}

/* Takes the found nodes out, the nearest first. */
static uint32_t take_found(struct search *search, struct near *out, uint32_t max) {
    while (search->found_count > max)
        heap_pop(search->found, &search->found_count);
    uint32_t count = search->found_count;
    for (uint32_t left = count; left > 0; left--) {
        struct near farthest = heap_pop(search->found, &search->found_count);
        out[left - 1] = (struct near){-farthest.distance, farthest.node};
    }
    return count;
}

/* The node of this level that is nearest to the target, as far as one leads to the other. A node that
 * was seen before was no nearer then, so it is not measured again. */
static struct near descend(struct search *search, struct near nearest, uint32_t level) {
    uint32_t batch[BATCH];
    for (uint32_t from = NO_NODE; from != nearest.node;) {
        from = nearest.node;
        const struct graph_links *links = graph_links_of(search->graph, from, level);
        for (uint32_t at = 0; at < links->count;) {
            uint32_t count = gather(search, links, &at, batch);
            for (uint32_t i = 0; i < count; i++) {
                if (i + 1 < count) prefetch_rest(search->graph, batch[i + 1]);
                struct near near = {distance_to(search, batch[i]), batch[i]};
                if (near.distance < nearest.distance) nearest = near;
            }
        }
    }
    return nearest;
}

/* The nodes found on one level are where the search of the next one begins. */
static void search_from(struct search *search, const struct near *from, uint32_t count,
                        uint32_t level) {
    memset(search->seen, 0, search->seen_bytes);
    search->open_count = search->found_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        note_seen(search, from[i].node);
        look_at(search, from[i].node);
    }
    search_level(search, level);
}

static uint32_t descend_widely(const struct search *outer, uint32_t level, uint32_t width) {
    const struct graph *graph = outer->graph;
    const struct graph_query query = {.target = outer->query->target, .shape = outer->shape};
    struct search search;
    search_init(&search, graph, &query, width);
    struct near nearest = {0, graph->entry};
    for (uint32_t at = graph->nodes[graph->entry]->level; at > level; at--) {
        search_from(&search, &nearest, 1, at);
        take_found(&search, &nearest, 1);
    }
    search_deinit(&search);
    return nearest.node;
}

/* From the entry down to the level above `level`. */
static uint32_t descend_to(struct search *search, uint32_t level) {
    uint32_t width = (uint32_t)min_u64(search->query->ef / 8, search->graph->descent_width_max);
    if (width > 2) return descend_widely(search, level, width);
    uint32_t entry = search->graph->entry;
    struct near nearest = {distance_to(search, entry), entry};
    for (uint32_t at = search->graph->nodes[entry]->level; at > level; at--)
        nearest = descend(search, nearest, at);
    return nearest.node;
}

uint32_t graph_search(const struct graph *graph, const struct graph_query *query,
                      struct near *out) {
    if (graph->count == 0) return 0;
    struct search search;
    search_init(&search, graph, query, query->ef);
    uint32_t from = descend_to(&search, 0);
    memset(search.seen, 0, search.seen_bytes);
    note_seen(&search, from);
    look_at(&search, from);
    search_level(&search, 0);
    uint32_t count = take_found(&search, out, query->count);
    search_deinit(&search);
    // Too few were found only if the search has ended on an island.
    bool is_short = query->accepts == NULL && query->should_stop == NULL && count < query->count &&
                    count < graph->count;
    return is_short ? graph_scan(graph, query, out) : count;
}

uint32_t graph_scan(const struct graph *graph, const struct graph_query *query, struct near *out) {
    if (graph->count == 0 || query->count == 0) return 0;
    struct search search;
    search_init(&search, graph, query, query->count);
    enum { AHEAD = 8 };
    for (uint32_t node = 0; node < graph->count; node++) {
        if (node + AHEAD < graph->count) prefetch_node(graph, node + AHEAD);
        struct near near = {distance_to(&search, node), node};
        if (is_near(&search, near.distance)) note_found(&search, near);
    }
    uint32_t count = take_found(&search, out, query->count);
    search_deinit(&search);
    return count;
}

/* -- choosing neighbours -- */

static float distance_between(const struct graph *graph, uint32_t a, uint32_t b) {
    struct vector left = graph_vector(graph, a);
    struct vector right = graph_vector(graph, b);
    return vector_distance(&graph->shape, &left, &right);
}

/* True when one of the others is nearer to the node than the centre that `near` is relative to: the
 * way over that one is as good as a link. */
static bool is_covered(const struct graph *graph, struct near near, const struct near *others,
                       uint32_t count) {
    for (uint32_t i = 0; i < count; i++)
        if (distance_between(graph, near.node, others[i].node) < near.distance) return true;
    return false;
}

/* Moves up to `max` of the candidates (the nearest first) to the front: those in different
 * directions, then the nearest of the others. Returns how many. */
static uint32_t choose(const struct graph *graph, struct near *candidates, uint32_t count,
                       uint32_t max) {
    enum { LOOKED_AT = 4 }; // Times as many as are needed.
    if (count > max * LOOKED_AT) count = max * LOOKED_AT;
    struct near *covered = mem_alloc((count + 1u) * sizeof(*covered));
    uint32_t chosen = 0;
    uint32_t covered_count = 0;
    for (uint32_t i = 0; i < count && chosen < max; i++) {
        struct near candidate = candidates[i];
        if (is_covered(graph, candidate, candidates, chosen)) {
            covered[covered_count++] = candidate;
        } else {
            candidates[chosen++] = candidate;
        }
    }
    for (uint32_t i = 0; i < covered_count && chosen < graph->links_min; i++)
        candidates[chosen++] = covered[i];
    mem_free(covered);
    return chosen;
}

static int compare_numbers(const void *a, const void *b) {
    const struct near *left = a;
    const struct near *right = b;
    return (left->node > right->node) - (left->node < right->node);
}

static int compare_near(const void *a, const void *b) {
    const struct near *left = a;
    const struct near *right = b;
    if (left->distance != right->distance) return left->distance < right->distance ? -1 : 1;
    return compare_numbers(a, b);
}

/* The neighbours of a node, with their distances from it. A copy: it outlives changes of links. */
struct neighbours {
    struct near *nearest_first;
    struct near *by_number;
    uint32_t count;
};

static struct neighbours neighbours_of(const struct graph *graph, uint32_t node, uint32_t level) {
    const struct graph_links *links = graph_links_of(graph, node, level);
    uint32_t count = links->count;
    struct near *near = mem_alloc((2 * (size_t)count + 1) * sizeof(*near));
    for (uint32_t i = 0; i < count; i++) {
        uint32_t other = links->nodes[i];
        near[i] = near[count + i] = (struct near){distance_between(graph, node, other), other};
    }
    qsort(near, count, sizeof(*near), compare_near);
    qsort(near + count, count, sizeof(*near), compare_numbers);
    return (struct neighbours){near, near + count, count};
}

static void neighbours_deinit(struct neighbours *neighbours) {
    mem_free(neighbours->nearest_first);
}

/* True when the index-th neighbour has a link of at most `max_distance` to an earlier one. */
static bool has_inward_link(const struct graph *graph, const struct neighbours *all, uint32_t index,
                            uint32_t level, float max_distance) {
    const struct near *from = &all->nearest_first[index];
    const struct graph_links *links = graph_links_of(graph, from->node, level);
    for (uint32_t i = 0; i < links->count; i++) {
        const struct near key = {.node = links->nodes[i]};
        const struct near *to =
            bsearch(&key, all->by_number, all->count, sizeof(key), compare_numbers);
        if (to != NULL && compare_near(to, from) < 0 &&
            distance_between(graph, from->node, to->node) <= max_distance)
            return true;
    }
    return false;
}

/* A link that is much longer than the node's short ones may be the only one between two clusters. */
static bool is_long(const struct neighbours *all, uint32_t index) {
    const float ratio = 1.5f;
    return all->nearest_first[index].distance > ratio * all->nearest_first[all->count / 4].distance;
}

/* For a short link it is enough that a nearer neighbour lies in its direction. A long one needs a
 * path that exists. */
static bool is_redundant(const struct graph *graph, const struct neighbours *all, uint32_t index,
                         uint32_t level) {
    const struct near *near = all->nearest_first;
    return is_long(all, index) ? has_inward_link(graph, all, index, level, near[index].distance)
                               : is_covered(graph, near[index], near, index);
}

/* A node that has few links keeps them. */
static bool can_lose_link(const struct graph *graph, uint32_t node, uint32_t level) {
    return degree_of(graph, node, level) > graph_links_limit(graph, level) / 4 + 1;
}

/* Drops redundant links, the farthest first, until a quarter is free; or else the farthest short
 * one, if the new neighbour is nearer. */
static bool make_room(struct graph *graph, uint32_t node, uint32_t level, float distance) {
    const struct graph_links *links = graph_links_of(graph, node, level);
    uint32_t limit = graph_links_limit(graph, level);
    struct neighbours all = neighbours_of(graph, node, level);
    const struct near *near = all.nearest_first;
    for (uint32_t i = all.count - 1; i > 0 && links->count > limit - limit / 4; i--) {
        if (can_lose_link(graph, near[i].node, level) && is_redundant(graph, &all, i, level))
            unlink_nodes(graph, node, near[i].node, level);
    }
    for (uint32_t i = all.count;
         i > 0 && links->count == all.count && near[i - 1].distance > distance; i--) {
        if (!is_long(&all, i - 1) && can_lose_link(graph, near[i - 1].node, level))
            unlink_nodes(graph, node, near[i - 1].node, level);
    }
    neighbours_deinit(&all);
    return links->count < limit;
}

/* True when the other one has room for the node, or has made it. */
static bool try_link(struct graph *graph, uint32_t node, uint32_t level, uint32_t other,
                     float distance) {
    bool has_room = graph_links_of(graph, other, level)->count < graph_links_limit(graph, level) ||
                    make_room(graph, other, level, distance);
    if (has_room) link_nodes(graph, node, other, level);
    return has_room;
}

/* Gives the node a path to a full one, by that one's neighbour with the fewest links. If that is
 * full too, the node goes between the two. */
static void link_beside(struct graph *graph, uint32_t node, uint32_t level, uint32_t full) {
    const struct graph_links *links = graph_links_of(graph, full, level);
    uint32_t loneliest = links->nodes[0];
    for (uint32_t i = 0; i < links->count; i++) {
        uint32_t other = links->nodes[i];
        if (is_linked(graph, node, other, level)) return;
        if (degree_of(graph, other, level) < degree_of(graph, loneliest, level)) loneliest = other;
    }
    if (degree_of(graph, loneliest, level) >= graph_links_limit(graph, level)) {
        unlink_nodes(graph, full, loneliest, level);
        link_nodes(graph, node, full, level);
    }
    link_nodes(graph, node, loneliest, level);
}

/* Links the node with the first `max` of the candidates that take it. It has no link with any of
 * them yet, and a path to one of them afterwards. */
static void link_with(struct graph *graph, uint32_t node, uint32_t level, const struct near *near,
                      uint32_t count, uint32_t max) {
    uint32_t linked = 0;
    for (uint32_t i = 0; i < count && linked < max; i++)
        linked += try_link(graph, node, level, near[i].node, near[i].distance);
    if (linked == 0 && count > 0) link_beside(graph, node, level, near[0].node);
}

/* -- adding and removing -- */

/* One of `links` nodes of a level is on the next one, too. */
static uint32_t random_level(const struct graph *graph, struct rng *rng) {
    uint32_t level = 0;
    while (level < GRAPH_LEVEL_MAX / 2 && rng_below(rng, graph->links) == 0)
        level++;
    return level;
}

struct graph_plan {
    uint32_t level;
    uint32_t ef;
    uint32_t node_count; /* Of the graph when the plan was made, like the next one. */
    uint32_t removal_count;
    uint32_t counts[GRAPH_LEVEL_MAX + 1];
    struct near neighbours[]; /* For each level there is room for `links`, and one more. */
};

static struct near *planned_on(const struct graph *graph, struct graph_plan *plan, uint32_t level) {
    return &plan->neighbours[(size_t)level * (graph->links + 1)];
}

/* On how many levels the new node has others to link with. */
static uint32_t count_shared_levels(const struct graph *graph, const struct graph_plan *plan) {
    if (graph->count == 0) return 0;
    uint32_t top = graph->nodes[graph->entry]->level;
    return (plan->level < top ? plan->level : top) + 1;
}

static void find_neighbours(const struct graph *graph, const struct vector *vector,
                            struct graph_plan *plan) {
    plan->node_count = graph->count;
    plan->removal_count = graph->removal_count;
    if (graph->count == 0) return;
    const struct graph_query query = {.target = *vector, .count = plan->ef, .ef = plan->ef};
    struct search search;
    search_init(&search, graph, &query, plan->ef);
    struct near *near = mem_alloc((search.found_max + 1u) * sizeof(*near));
    near[0] = (struct near){0, descend_to(&search, plan->level)};
    uint32_t count = 1;
    for (uint32_t level = count_shared_levels(graph, plan); level-- > 0;) {
        search_from(&search, near, count, level);
        count = take_found(&search, near, search.found_max);
        count = plan->counts[level] = choose(graph, near, count, graph->links);
        memcpy(planned_on(graph, plan, level), near, count * sizeof(*near));
    }
    mem_free(near);
    search_deinit(&search);
}

struct graph_plan *graph_plan(const struct graph *graph, const struct vector *vector, uint32_t ef,
                              struct rng *rng) {
    uint32_t level = random_level(graph, rng);
    struct graph_plan *plan =
        mem_alloc(sizeof(*plan) + sizeof(struct near) * (level + 1) * (graph->links + 1));
    *plan = (struct graph_plan){.level = level, .ef = ef};
    find_neighbours(graph, vector, plan);
    return plan;
}

/* The distance of a node, or infinity if the level has no node of that number. */
static float distance_on(const struct graph *graph, const struct vector *vector, uint32_t node,
                         uint32_t level) {
    if (node >= graph->count || graph->nodes[node]->level < level) return INFINITY;
    struct vector other = graph_vector(graph, node);
    return vector_distance(&graph->shape, vector, &other);
}

/* Drops the planned neighbours whose numbers have passed to other vectors, and considers the newest
 * nodes: without that, similar vectors that were planned at the same time would miss each other. False
 * if too little of the plan is left. */
static bool revise(const struct graph *graph, const struct vector *vector, struct graph_plan *plan,
                   uint32_t level) {
    enum { NEWEST_MAX = 64 };
    struct near *near = planned_on(graph, plan, level);
    uint32_t count = 0;
    float farthest = -INFINITY;
    for (uint32_t i = 0; i < plan->counts[level]; i++) {
        if (near[i].distance > farthest) farthest = near[i].distance;
        if (plan->removal_count == graph->removal_count ||
            distance_on(graph, vector, near[i].node, level) == near[i].distance)
            near[count++] = near[i];
    }
    if (count <= plan->counts[level] / 2) return false;
    for (uint32_t node = graph->count - 1;
         node >= plan->node_count && graph->count - node <= NEWEST_MAX; node--) {
        near[count] = (struct near){distance_on(graph, vector, node, level), node};
        if (near[count].distance >= farthest) continue;
        qsort(near, count + 1, sizeof(*near), compare_near);
        count = choose(graph, near, count + 1, graph->links);
    }
    plan->counts[level] = count;
    return true;
}

uint32_t graph_add_planned(struct graph *graph, const struct vector *vector, struct record *member,
                           struct graph_plan *plan) {
    uint32_t level_count = count_shared_levels(graph, plan);
    for (uint32_t level = 0; level < level_count; level++)
        if (!revise(graph, vector, plan, level)) find_neighbours(graph, vector, plan);
    uint32_t node = graph_append(graph, vector, member, plan->level);
    for (uint32_t level = level_count; level-- > 0;) {
        uint32_t count = plan->counts[level];
        link_with(graph, node, level, planned_on(graph, plan, level), count, count);
    }
    if (plan->level >= level_count) graph->entry = node;
    return node;
}

uint32_t graph_add(struct graph *graph, const struct vector *vector, struct record *member,
                   uint32_t ef, struct rng *rng) {
    struct graph_plan *plan = graph_plan(graph, vector, ef, rng);
    uint32_t node = graph_add_planned(graph, vector, member, plan);
    mem_free(plan);
    return node;
}

/* Links the index-th neighbour with the nearest of the earlier ones. */
static void link_inward(struct graph *graph, const struct neighbours *all, uint32_t index,
                        uint32_t level) {
    uint32_t node = all->nearest_first[index].node;
    struct near *near = mem_alloc(index * sizeof(*near));
    for (uint32_t i = 0; i < index; i++) {
        uint32_t other = all->nearest_first[i].node;
        near[i] = (struct near){distance_between(graph, node, other), other};
    }
    qsort(near, index, sizeof(*near), compare_near);
    link_with(graph, node, level, near, index, 1);
    mem_free(near);
}

/* Gives a node with few links one more: to the nearest of these that has room. */
static void top_up(struct graph *graph, uint32_t node, const struct neighbours *all,
                   uint32_t level) {
    uint32_t limit = graph_links_limit(graph, level);
    if (degree_of(graph, node, level) >= limit / 2) return;
    struct near nearest = {INFINITY, NO_NODE};
    for (uint32_t i = 0; i < all->count; i++) {
        uint32_t other = all->nearest_first[i].node;
        if (other == node || degree_of(graph, other, level) >= limit ||
            is_linked(graph, node, other, level))
            continue;
        float distance = distance_between(graph, node, other);
        if (distance < nearest.distance) nearest = (struct near){distance, other};
    }
    if (nearest.node != NO_NODE) link_nodes(graph, node, nearest.node, level);
}

/* Each neighbour keeps a link to one that is nearer to the node that leaves. So they stay connected,
 * and a search that went through the node still gets where it was. */
static void detach(struct graph *graph, uint32_t node, uint32_t level) {
    struct neighbours all = neighbours_of(graph, node, level);
    for (uint32_t i = 0; i < all.count; i++)
        drop_half(graph, all.nearest_first[i].node, level, node);
    graph_links_of(graph, node, level)->count = 0;
    for (uint32_t i = 1; i < all.count; i++) {
        if (!has_inward_link(graph, &all, i, level, INFINITY)) link_inward(graph, &all, i, level);
    }
    for (uint32_t i = 0; i < all.count; i++)
        top_up(graph, all.nearest_first[i].node, &all, level);
    neighbours_deinit(&all);
}

/* The neighbour of the entry that is on the highest level takes its place. */
static uint32_t next_entry(const struct graph *graph) {
    uint32_t next = NO_NODE;
    for (uint32_t level = graph->nodes[graph->entry]->level; level != UINT32_MAX; level--) {
        const struct graph_links *links = graph_links_of(graph, graph->entry, level);
        for (uint32_t i = 0; i < links->count; i++) {
            uint32_t node = links->nodes[i];
            if (next == NO_NODE || graph->nodes[node]->level > graph->nodes[next]->level)
                next = node;
        }
        if (next != NO_NODE) return next;
    }
    return graph->entry == 0 ? graph->count - 1 : 0;
}

static void renumber(struct graph *graph, uint32_t from, uint32_t to) {
    cow_before_change(graph->readers, from);
    for (uint32_t level = 0; level <= graph->nodes[from]->level; level++) {
        const struct graph_links *links = graph_links_of(graph, from, level);
        for (uint32_t i = 0; i < links->count; i++) {
            cow_before_change(graph->readers, links->nodes[i]);
            struct graph_links *back = graph_links_of(graph, links->nodes[i], level);
            back->nodes[place_of(back, from)] = to;
        }
    }
    graph->nodes[to] = graph->nodes[from];
    if (graph->entry == from) graph->entry = to;
}

void graph_remove(struct graph *graph, uint32_t node) {
    ASSERT(node < graph->count);
    cow_before_change(graph->readers, node);
    if (graph->entry == node) graph->entry = next_entry(graph);
    for (uint32_t level = 0; level <= graph->nodes[node]->level; level++)
        detach(graph, node, level);
    graph->node_bytes -= graph_node_bytes(graph, node);
    free_node(graph->nodes[node]);
    uint32_t last = graph->count - 1;
    if (node != last) renumber(graph, last, node);
    graph->count = last;
    graph->removal_count++;
    fit_array(graph, last);
}

/* -- joining islands -- */

/* Marks all nodes to which a path leads from `start`. `queue` has room for every node. */
static void flood(const struct graph *graph, uint32_t start, uint32_t level, bool *is_reached,
                  uint32_t *queue) {
    uint32_t count = 1;
    queue[0] = start;
    is_reached[start] = true;
    for (uint32_t at = 0; at < count; at++) {
        const struct graph_links *links = graph_links_of(graph, queue[at], level);
        for (uint32_t i = 0; i < links->count; i++) {
            if (!is_reached[links->nodes[i]]) queue[count++] = links->nodes[i];
            is_reached[links->nodes[i]] = true;
        }
    }
}

/* Links a node of an island as if it were new. */
static void join(struct graph *graph, uint32_t node, uint32_t level, const bool *is_reached) {
    enum { EF = 200 };
    const struct graph_query query = {.target = graph_vector(graph, node), .count = EF, .ef = EF};
    struct near near[EF];
    struct search search;
    search_init(&search, graph, &query, EF);
    uint32_t from = descend_to(&search, level);
    search_from(&search, &(struct near){0, is_reached[from] ? from : graph->entry}, 1, level);
    uint32_t count = take_found(&search, near, EF);
    search_deinit(&search);
    uint32_t limit = graph_links_limit(graph, level);
    uint32_t degree = degree_of(graph, node, level);
    count = choose(graph, near, count, graph->links);
    link_with(graph, node, level, near, count, degree < limit ? limit - degree : 1);
}

void graph_join_islands(struct graph *graph) {
    if (graph->count == 0) return;
    bool *is_reached = mem_alloc(graph->count * sizeof(*is_reached));
    uint32_t *queue = mem_alloc(graph->count * sizeof(*queue));
    for (uint32_t level = graph->nodes[graph->entry]->level; level != UINT32_MAX; level--) {
        memset(is_reached, 0, graph->count * sizeof(*is_reached));
        flood(graph, graph->entry, level, is_reached, queue);
        for (uint32_t node = 0; node < graph->count; node++) {
            if (is_reached[node] || graph->nodes[node]->level < level) continue;
            join(graph, node, level, is_reached);
            flood(graph, node, level, is_reached, queue);
        }
    }
    mem_free(queue);
    mem_free(is_reached);
}
