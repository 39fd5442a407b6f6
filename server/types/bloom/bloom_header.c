/* The first chunk of BF.SCANDUMP: a `struct header`, then a `struct header_layer` for each layer. */
#include "server/types/bloom/bloom_value.h"

struct __attribute__((packed)) header {
    uint64_t item_count;
    uint32_t layer_count;
    uint32_t flags;
    uint32_t expansion;
};

struct __attribute__((packed)) header_layer {
    uint64_t byte_count;
    uint64_t bit_count;
    uint64_t item_count;
    double error_rate;
    double bits_per_item;
    uint32_t probe_count;
    uint64_t capacity;
    uint8_t exponent;
};

void bloom_write_header(const struct bloom *filter, struct buffer *out) {
    const struct header head = {bloom_item_count(filter), filter->chain.count, filter->flags,
                                filter->expansion};
    buffer_append(out, &head, sizeof(head));
    for (uint32_t i = 0; i < filter->chain.count; i++) {
        const struct bloom_layer *layer = &filter->layers[i];
        const struct header_layer packed = {
            .byte_count = layer->bit_count / 8,
            .bit_count = layer->bit_count,
            .item_count = layer->item_count,
            .error_rate = layer->error_rate,
            .bits_per_item = layer->bits_per_item,
            .probe_count = (uint32_t)layer->probe_count,
            .capacity = layer->capacity,
            .exponent = (uint8_t)layer->exponent,
        };
        buffer_append(out, &packed, sizeof(packed));
    }
}

/* False if the layer is not valid. */
static bool read_layer(struct bytes header, size_t index, struct bloom_layer *out) {
    struct header_layer packed;
    memcpy(&packed, header.data + sizeof(struct header) + index * sizeof(packed), sizeof(packed));
    *out = (struct bloom_layer){
        .bit_count = packed.bit_count,
        .exponent = packed.exponent,
        .probe_count = packed.probe_count,
        .item_count = packed.item_count,
        .capacity = packed.capacity,
        .error_rate = packed.error_rate,
        .bits_per_item = packed.bits_per_item,
    };
    return packed.byte_count == packed.bit_count / 8 && bloom_layer_is_valid(out);
}

uint64_t bloom_measure_header(struct bytes header) {
    struct header head;
    if (header.len < sizeof(head)) return 0;
    memcpy(&head, header.data, sizeof(head));
    if (!bloom_head_is_valid(head.layer_count, head.flags, head.expansion) ||
        header.len != sizeof(head) + head.layer_count * sizeof(struct header_layer))
        return 0;
    uint64_t bytes = 0;
    uint64_t item_count = 0;
    for (uint32_t i = 0; i < head.layer_count; i++) {
        struct bloom_layer layer;
        if (!read_layer(header, i, &layer)) return 0;
        bytes += layer.bit_count / 8;
        item_count += layer.item_count;
    }
    return item_count == head.item_count ? bytes : 0;
}

struct bloom *bloom_create_from_header(struct bytes header) {
    struct header head;
    memcpy(&head, header.data, sizeof(head));
    struct bloom *filter = bloom_create(head.flags, head.expansion);
    for (uint32_t i = 0; i < head.layer_count; i++) {
        struct bloom_layer layer;
        if (!read_layer(header, i, &layer) || !bloom_append_layer(filter, &layer)) {
            bloom_destroy(filter);
            return NULL;
        }
    }
    return filter;
}
