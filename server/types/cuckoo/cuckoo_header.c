/* The first chunk of CF.SCANDUMP. */
#include "server/types/cuckoo/cuckoo_value.h"

struct cuckoo_header cuckoo_header_of(const struct cuckoo *filter) {
    return (struct cuckoo_header){
        .item_count = filter->item_count,
        .bucket_count = filter->shape.bucket_count,
        .deleted_count = filter->deleted_count,
        .table_count = filter->chain.count,
        .bucket_size = (uint16_t)filter->shape.bucket_size,
        .max_iterations = (uint16_t)filter->shape.max_iterations,
        .expansion = (uint16_t)filter->shape.expansion,
    };
}

static struct cuckoo_shape read_header(struct bytes header, struct cuckoo_header *out) {
    memcpy(out, header.data, sizeof(*out));
    return (struct cuckoo_shape){out->bucket_count, out->bucket_size, out->max_iterations,
                                 out->expansion};
}

uint64_t cuckoo_measure_header(struct bytes header) {
    struct cuckoo_header head;
    if (header.len != sizeof(head)) return 0;
    const struct cuckoo_shape shape = read_header(header, &head);
    uint64_t bytes = cuckoo_measure(&shape, head.table_count);
    return bytes == 0 ? 0 : bytes + head.table_count * sizeof(struct sketch_bytes);
}

struct cuckoo *cuckoo_create_from_header(struct bytes header) {
    struct cuckoo_header head;
    const struct cuckoo_shape shape = read_header(header, &head);
    struct cuckoo *filter = cuckoo_create(&shape);
    filter->item_count = head.item_count;
    filter->deleted_count = head.deleted_count;
    while (filter->chain.count < head.table_count) {
        if (!filter_chain_append(&filter->chain, cuckoo_next_table_len(filter))) {
            cuckoo_destroy(filter);
            return NULL;
        }
    }
    return filter;
}
