/* The structure of a vector set: its table and its index of names, beside the graph of vectors. */
#define XXH_INLINE_ALL
#include <math.h>

#include <xxhash.h>

#include "server/base/mem.h"
#include "server/structs/blob.h"
#include "server/structs/cow.h"
#include "server/types/vectorset/vectorset_internal.h"

/* -- elements as records: the number of the node, then the attributes or, if they are long, a pointer
 *    to a blob of them -- */

enum { NUMBER_BYTES = 4, ATTRIBUTES_INLINE_MAX = RECORD_INLINE_MAX - NUMBER_BYTES };
enum member_encoding { MEMBER_INLINE, MEMBER_BLOB };

static struct record *create_member(struct bytes name, uint32_t number, struct bytes attributes) {
    bool is_long = attributes.len > ATTRIBUTES_INLINE_MAX;
    size_t len = is_long ? sizeof(struct blob *) : attributes.len;
    struct record *member = record_create(&(struct record_spec){
        .encoding = is_long ? MEMBER_BLOB : MEMBER_INLINE,
        .key = name,
        .payload = {NULL, NUMBER_BYTES + len},
    });
    uint8_t *payload = record_payload(member);
    memcpy(payload, &number, NUMBER_BYTES);
    if (is_long) {
        struct blob *blob = blob_create_copy(attributes);
        memcpy(payload + NUMBER_BYTES, &blob, sizeof(struct blob *));
    } else if (len > 0) {
        memcpy(payload + NUMBER_BYTES, attributes.data, len);
    }
    return member;
}

static struct blob *blob_of(const struct record *member) {
    if (record_encoding(member) != MEMBER_BLOB) return NULL;
    struct blob *blob;
    memcpy(&blob, record_payload(member) + NUMBER_BYTES, sizeof(struct blob *));
    return blob;
}

static size_t member_bytes(const struct record *member) {
    const struct blob *blob = blob_of(member);
    return record_memory_used(member) + (blob == NULL ? 0 : blob_memory_used(blob));
}

static void free_member(struct record *member) {
    blob_release(blob_of(member));
    record_free(member);
}

static struct bytes attributes_of(const struct record *member) {
    const struct blob *blob = blob_of(member);
    if (blob != NULL) return blob_view(blob);
    return bytes_from(bytes_of(record_payload(member), record_payload_len(member)), NUMBER_BYTES);
}

static uint32_t number_of(const struct record *member) {
    uint32_t number;
    memcpy(&number, record_payload(member), NUMBER_BYTES);
    return number;
}

static void set_number(struct record *member, uint32_t number) {
    memcpy(record_payload(member), &number, NUMBER_BYTES);
}

/* -- life -- */

static uint64_t member_order(const void *state, struct bytes name) {
    const uint64_t *seed = state;
    return XXH3_64bits_withSeed(name.data, name.len, *seed);
}

struct table_hasher vectorset_hasher(const struct vectorset *set) {
    return (struct table_hasher){
        .order = member_order, .state = &set->seed, .counted_bytes = (size_t *)&set->member_bytes};
}

/* The signs are those of a Hadamard matrix, as in Redis: no randomness, so that replicas project as
 * their primary does. */
static bool fill_projection(struct vectorset *set, uint32_t dim, uint32_t input_dim) {
    size_t count = (size_t)dim * input_dim;
    if (count > VECTORSET_PROJECTION_MAX) return false;
    set->projection = mem_try_alloc(count * sizeof(float));
    if (set->projection == NULL) return false;
    set->input_dim = input_dim;
    float unit = 1.0f / sqrtf((float)input_dim);
    for (size_t i = 0; i < count; i++) {
        uint32_t signs = (uint32_t)(i / input_dim) & (uint32_t)(i % input_dim);
        set->projection[i] = __builtin_parity(signs) ? -unit : unit;
    }
    return true;
}

struct vectorset *vectorset_create(const struct vectorset_spec *spec) {
    struct vectorset *set = mem_alloc_zero(sizeof(*set));
    set->seed = spec->seed;
    set->uid = spec->uid;
    graph_init(&set->graph, vector_shape_of(spec->form, spec->dim), spec->links);
    if (spec->input_dim != 0 && !fill_projection(set, spec->dim, spec->input_dim)) {
        mem_free(set);
        return NULL;
    }
    set->names = leaf_tree_create_measured(true);
    return set;
}

void vectorset_free(struct vectorset *set) {
    cow_before_end(&set->graph.readers);
    for (uint32_t i = 0; i < set->graph.count; i++)
        free_member(set->graph.nodes[i]->member);
    graph_deinit(&set->graph);
    table_deinit(&set->table);
    leaf_tree_destroy(set->names, mem_free);
    mem_free(set->projection);
    mem_free(set);
}

struct record *vectorset_record_create(struct bytes key, struct vectorset *set) {
    return record_create_pointer(&(struct record_spec){.type = RECORD_VECTORSET, .key = key}, set);
}

static void insert_member(struct vectorset *set, struct record *member) {
    struct table_hasher hasher = vectorset_hasher(set);
    table_insert_take(&set->table, member, member_order(&set->seed, record_key(member)), &hasher);
    name_index_insert(set->names, member);
    set->member_bytes += member_bytes(member);
}

struct vectorset *vectorset_clone(const struct vectorset *set) {
    struct vectorset *copy = mem_alloc(sizeof(*copy));
    *copy = *set;
    copy->table = (struct table){0};
    copy->member_bytes = 0;
    copy->names = leaf_tree_create_measured(true);
    graph_copy(&set->graph, &copy->graph);
    if (set->projection != NULL) {
        size_t bytes = (size_t)set->graph.shape.dim * set->input_dim * sizeof(float);
        copy->projection = mem_alloc(bytes);
        memcpy(copy->projection, set->projection, bytes);
    }
    table_reserve(&copy->table, set->graph.count);
    for (uint32_t i = 0; i < set->graph.count; i++) {
        copy->graph.nodes[i]->member =
            create_member(vectorset_name(set, i), i, vectorset_attributes(set, i));
        insert_member(copy, copy->graph.nodes[i]->member);
    }
    return copy;
}

/* -- reading -- */

uint32_t vectorset_find(const struct vectorset *set, struct bytes name) {
    const struct record *member = table_find(&set->table, name, member_order(&set->seed, name));
    return member == NULL ? VECTORSET_NONE : number_of(member);
}

struct bytes vectorset_name(const struct vectorset *set, uint32_t node) {
    return record_key(set->graph.nodes[node]->member);
}

struct bytes vectorset_attributes(const struct vectorset *set, uint32_t node) {
    return attributes_of(set->graph.nodes[node]->member);
}

/* Each sum is made in the order of the numbers, by plain multiplications: so every processor, and
 * Redis, gets the same vector, and replicas have the same bytes. Eight sums at a time are as fast as
 * the kernels of distances nearly are. */
void vectorset_project(const struct vectorset *set, const float *input, float *out) {
    enum { ROWS = 8 };
    uint32_t dim = set->graph.shape.dim;
    for (uint32_t row = 0; row < dim; row += ROWS) {
        uint32_t rows = dim - row < ROWS ? dim - row : ROWS;
        const float *numbers = set->projection + (size_t)row * set->input_dim;
        float sums[ROWS] = {0};
        for (uint32_t column = 0; column < set->input_dim; column++) {
            for (uint32_t i = 0; i < rows; i++)
                sums[i] += numbers[(size_t)i * set->input_dim + column] * input[column];
        }
        memcpy(out + row, sums, rows * sizeof(float));
    }
}

/* -- writing -- */

uint32_t vectorset_append(struct vectorset *set, struct bytes name, const struct vector *vector,
                          struct bytes attributes, uint32_t level) {
    if (vectorset_find(set, name) != VECTORSET_NONE) return VECTORSET_NONE;
    struct record *member = create_member(name, set->graph.count, attributes);
    insert_member(set, member);
    set->attribute_count += attributes.len > 0;
    return graph_append(&set->graph, vector, member, level);
}

/* Takes the node out of the graph; its record stays. */
static void drop_node(struct vectorset *set, uint32_t node) {
    graph_remove(&set->graph, node);
    if (node < set->graph.count) set_number(set->graph.nodes[node]->member, node);
}

static bool is_same_vector(const struct vectorset *set, uint32_t node,
                           const struct vector *vector) {
    const struct graph_node *found = set->graph.nodes[node];
    return found->norm == vector->norm && found->range == vector->range &&
           memcmp(found->data, vector->data, set->graph.shape.bytes) == 0;
}

bool vectorset_put(struct vectorset *set, struct bytes name, const float *values, uint32_t ef,
                   struct rng *rng) {
    uint8_t *data = mem_alloc(set->graph.shape.bytes);
    struct vector vector = vector_encode(&set->graph.shape, values, data);
    uint32_t node = vectorset_find(set, name);
    bool is_new = node == VECTORSET_NONE;
    set->last_id++;
    if (is_new || !is_same_vector(set, node, &vector)) {
        struct record *member = is_new ? create_member(name, 0, (struct bytes){NULL, 0})
                                       : set->graph.nodes[node]->member;
        if (is_new) {
            insert_member(set, member);
        } else {
            drop_node(set, node);
        }
        set_number(member, graph_add(&set->graph, &vector, member, ef, rng));
    }
    mem_free(data);
    return is_new;
}

void vectorset_set_attributes(struct vectorset *set, uint32_t node, struct bytes attributes) {
    cow_before_change(set->graph.readers, node);
    struct record *old = set->graph.nodes[node]->member;
    struct bytes name = record_key(old);
    struct record *member = create_member(name, node, attributes);
    set->attribute_count += (attributes.len > 0) - (attributes_of(old).len > 0);
    struct table_entry entry = table_find_entry(&set->table, name, member_order(&set->seed, name));
    table_swap(&set->table, &entry, member);
    struct name_cursor cursor;
    if (name_index_seek(set->names, name, &cursor)) name_index_replace(&cursor, member);
    set->graph.nodes[node]->member = member;
    set->member_bytes += member_bytes(member) - member_bytes(old);
    free_member(old);
}

void vectorset_remove(struct vectorset *set, uint32_t node) {
    struct record *member = set->graph.nodes[node]->member;
    struct bytes name = record_key(member);
    struct table_hasher hasher = vectorset_hasher(set);
    struct table_entry entry = table_find_entry(&set->table, name, member_order(&set->seed, name));
    table_detach(&set->table, &entry, &hasher);
    name_index_remove(set->names, name);
    set->attribute_count -= attributes_of(member).len > 0;
    drop_node(set, node);
    set->member_bytes -= member_bytes(member);
    free_member(member);
}

/* -- memory -- */

size_t vectorset_memory_used(const struct vectorset *set) {
    return mem_usable_size(set) + mem_usable_size(set->projection) +
           table_memory_used(&set->table) + leaf_tree_memory_used(set->names) + set->member_bytes +
           graph_array_bytes(&set->graph) + set->graph.node_bytes;
}

struct compacting {
    struct vectorset *set;
    struct mem_mover *mover;
};

static struct record *compact_member(void *arg, struct record *member) {
    const struct compacting *state = arg;
    struct graph *graph = &state->set->graph;
    struct name_cursor cursor;
    if (mem_mover_wants(state->mover, member) &&
        name_index_seek(state->set->names, record_key(member), &cursor)) {
        member = mem_mover_move(state->mover, member);
        name_index_replace(&cursor, member);
    }
    struct blob *blob = blob_of(member);
    if (blob != NULL) {
        blob = blob_compact(blob, state->mover);
        memcpy(record_payload(member) + NUMBER_BYTES, &blob, sizeof(struct blob *));
    }
    uint32_t node = number_of(member);
    graph->nodes[node]->member = member;
    graph_compact_node(graph, node, state->mover);
    return member;
}

/* Stage 0, place[0]: place in the table's order. Stage 1, place[1]: rank in the index of names. */
bool vectorset_compact(struct record *record, struct save_walk *walk, struct mem_mover *mover) {
    if (walk->stage == 1)
        return leaf_tree_compact_leaves(vectorset_of(record)->names, &walk->place[1], mover, NULL);
    if (walk->place[0] == 0) {
        record_set_pointer(record, mem_mover_compact(mover, record_pointer(record)));
        struct vectorset *set = vectorset_of(record);
        graph_compact_array(&set->graph, mover);
        set->projection = mem_mover_compact(mover, set->projection);
        set->names = leaf_tree_compact(set->names, mover);
    }
    struct vectorset *set = vectorset_of(record);
    struct compacting state = {set, mover};
    walk->place[0] = table_compact(&set->table, walk->place[0], mover, compact_member, &state);
    if (walk->place[0] == 0) walk->stage = 1;
    return false;
}
