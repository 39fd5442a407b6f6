/* A graph of vectors in which the nearest ones to a point are found without looking at all: an HNSW
 * (hierarchical navigable small world).
 *
 * Each node is linked with others that lie near to it, in several directions. A search starts at the
 * *entry* and goes from the nearest node that it knows to that node's neighbours, until they come no
 * nearer. A few nodes are on higher *levels*, too, where links lead farther: there the search begins.
 *
 * Links go both ways, always: what a node is linked with is linked with it on the same level. So a
 * node can be taken out in the time that its neighbours take. Nodes have the numbers 0 .. count - 1;
 * when one leaves, the last one gets its number.
 *
 * The owner names each node by a pointer or by numbers, which the graph only keeps. Functions that take
 * the graph as const may run on many threads at once.
 */
#pragma once

#include "server/base/compiler.h"
#include "server/base/mem_mover.h"
#include "server/base/rng.h"
#include "server/structs/hnsw/vectors.h"

struct record;

#define GRAPH_LEVEL_MAX 32u
#define GRAPH_LINKS_MAX 4096u /* The highest `links`. */
/* A node of a file has at most this many times `links` on a level. */
#define GRAPH_LOADABLE_LINKS_FACTOR 4u

struct graph_links {
    uint16_t count;
    uint16_t room;
    uint32_t nodes[];
};

struct graph_node {
    union {
        struct record *member; /* In a vector set. */
        struct {               /* In a search index. */
            uint32_t document;
            uint32_t next_of_document;
        };
    };
    struct graph_links **upper; /* Links of the levels 1 .. level; NULL: there are none. */
    float norm;
    float range;
    uint32_t level;
    uint8_t data[]; /* The vector, then the links of level 0. */
};

struct graph {
    struct vector_shape shape;
    struct graph_node **nodes;
    uint32_t count;
    uint32_t cap;
    uint32_t entry; /* While there are nodes. */
    uint32_t links; /* How many a new node gets on each level; twice as many is the limit on 0. */
    /* A new node gets so many even if some lead in the same direction. At first it equals `links`. */
    uint32_t links_min;
    /* On the way down, a search keeps an eighth of its `ef` in view, up to so many nodes. With 0 it keeps
     * one, and may end in the wrong cluster. */
    uint32_t descent_width_max;
    uint32_t removal_count;     /* Tells a plan whether its numbers still hold. */
    size_t node_bytes;          /* The sum of graph_node_bytes. */
    struct cow_reader *readers; /* Each node is a part (structs/cow.h). */
};

/* A node at its distance from what is looked for. */
struct near {
    float distance;
    uint32_t node;
};

/* `links` is 2 .. GRAPH_LINKS_MAX. */
void graph_init(struct graph *graph, struct vector_shape shape, uint32_t links);
void graph_deinit(struct graph *graph);

static inline struct vector graph_vector(const struct graph *graph, uint32_t node) {
    const struct graph_node *found = graph->nodes[node];
    return (struct vector){found->data, found->norm, found->range};
}

/* The links of a node on a level that it has. They may move with the next change. */
struct graph_links *graph_links_of(const struct graph *graph, uint32_t node, uint32_t level);
/* How many there should be at most. */
uint32_t graph_links_limit(const struct graph *graph, uint32_t level);

/* Adds a copy of the vector, which is not in the graph itself. Looks at about `ef` nodes for its
 * neighbours: the more, the better they are. Returns its number. */
uint32_t graph_add(struct graph *graph, const struct vector *vector, struct record *member,
                   uint32_t ef, struct rng *rng);

/* graph_add in two steps. The first takes most of the time, and only reads the graph. The second gets
 * an equal vector, and copes with any changes in between. Free the plan with mem_free. */
struct graph_plan *graph_plan(const struct graph *graph, const struct vector *vector, uint32_t ef,
                              struct rng *rng);
uint32_t graph_add_planned(struct graph *graph, const struct vector *vector, struct record *member,
                           struct graph_plan *plan);

/* Its neighbours stay connected. The last node has its number afterwards, unless it was the last one. */
void graph_remove(struct graph *graph, uint32_t node);

struct graph_query {
    struct vector target;
    const struct vector_shape *shape; /* Measures the distances from it; NULL: the graph's. */
    uint32_t count;                   /* How many nodes are wanted, and */
    uint32_t ef;                      /* how many the search keeps in view; at least `count`. */
    /* Which nodes count as found; NULL: all do. The neighbours of `steps_max` nodes are looked at. */
    bool (*accepts)(void *arg, uint32_t node);
    void *arg;
    uint64_t steps_max;
    bool (*should_stop)(void *arg); /* Asked before each such step, unless it is NULL. */
};

/* Writes the nearest nodes, the nearest first, and returns how many: at most `count`. */
uint32_t graph_search(const struct graph *graph, const struct graph_query *query, struct near *out);
/* The same by looking at all nodes. */
uint32_t graph_scan(const struct graph *graph, const struct graph_query *query, struct near *out);

/* Bytes that the allocator holds for one node, and for the array of all. */
size_t graph_node_bytes(const struct graph *graph, uint32_t node);
size_t graph_array_bytes(const struct graph *graph);

/* Moves a node's blocks (base/mem_mover.h), or the array of all. */
void graph_compact_node(struct graph *graph, uint32_t node, struct mem_mover *mover);
void graph_compact_array(struct graph *graph, struct mem_mover *mover);

/* Makes an empty graph an equal one. Nodes have the same numbers and no members. */
void graph_copy(const struct graph *graph, struct graph *out);

/* -- for loading -- */

/* Adds a node without links. */
uint32_t graph_append(struct graph *graph, const struct vector *vector, struct record *member,
                      uint32_t level);
/* Adds one direction of a link. The caller adds the other one, too. */
void graph_append_link(struct graph *graph, uint32_t from, uint32_t level, uint32_t to);
/* Picks the entry again, once all nodes are there. */
void graph_find_entry(struct graph *graph);
/* Then links every part that has no path to the entry: files may hold such graphs. Changes nothing
 * in a connected one. Cost: a walk over all links, and as much as graph_add for each part. */
void graph_join_islands(struct graph *graph);
