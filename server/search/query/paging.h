/* Which of its best rows a shard loads for a page (adr/0236).
 *
 * A shard always sends the keys and sort values of its best offset + limit rows, since only the
 * coordinator can tell which are on the page. For a deep page it loads no document at first. The
 * coordinator then repeats the query with the page's keys. The reply comes from one round alone, so it
 * shows one moment of each shard. If writes have moved the page, the next round also names its neighbours.
 */
#pragma once

#include "server/base/buffer.h"

/* Nodes send these numbers to each other. */
enum paging_mode {
    PAGING_ALL,      /* Every row that may be on the page. */
    PAGING_OWN_PAGE, /* The coordinator expects one part, so the shard's ranks are final. */
    PAGING_SHALLOW,  /* As PAGING_ALL unless the page is deep, and then no row. */
    PAGING_BY_KEY,
};

/* All zero is PAGING_ALL. */
struct paging {
    enum paging_mode mode;
    struct buffer key_list; /* For PAGING_BY_KEY, as string_list_append writes it. */
    struct bytes *keys;     /* The same, sorted. */
    uint32_t key_count;
    unsigned miss_count; /* Of rounds that lacked a document of the page. */
};

struct page_range {
    uint64_t offset;
    uint64_t limit;
};

void paging_write(const struct paging *paging, struct buffer *out);
/* Copies the bytes. Any that it does not understand mean PAGING_ALL, which is always right. */
void paging_read(struct paging *out, struct bytes bytes);
void paging_deinit(struct paging *paging);

/* Whether a shard with so many matches loads its row of that rank and key. */
bool paging_loads(const struct paging *paging, struct page_range page, uint64_t match_count,
                  size_t rank, struct bytes key);

/* The rows of all parts, in their final order. */
struct merged_rows {
    const struct bytes *parts; /* Each begins with its number of matches, as a count. */
    size_t part_count;
    size_t count;
    struct bytes (*key_at)(const void *rows, size_t rank);
    const void *rows;
};

/* Whether the shards have loaded the whole page. If not, it changes `paging` for the next round. */
MUST_USE bool paging_settle(struct paging *paging, struct page_range page,
                            const struct merged_rows *merged);
