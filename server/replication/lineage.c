#include "server/replication/lineage.h"

#include "server/base/crc.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/replication/replication_internal.h"

void lineage_add(struct replication *replication, const struct lineage_entry *entry) {
    struct lineage *lineage = &replication->lineage;
    struct lineage_entry *copy = mem_alloc(sizeof(*copy));
    *copy = *entry;
    pthread_mutex_lock(&replication->lock);
    struct lineage_entry **place = &lineage->entries[lineage->count++ % LINEAGE_MAX];
    mem_free(*place);
    *place = copy;
    pthread_mutex_unlock(&replication->lock);
}

void lineage_deinit(struct lineage *lineage) {
    for (size_t i = 0; i < LINEAGE_MAX; i++)
        mem_free(lineage->entries[i]);
}

void lineage_note_fork(struct replication *replication, const char *parent, uint64_t offset) {
    lineage_add(replication,
                &(struct lineage_entry){.parent = crc64(0, bytes_of_text(parent)),
                                        .parent_offset = offset,
                                        .history = crc64(0, bytes_of_text(replication->id)),
                                        .offset = offset});
}

uint64_t replication_list_lineage(struct replication *replication, uint64_t known,
                                  void (*visit)(void *arg, const struct lineage_entry *entry),
                                  void *arg) {
    const struct lineage *lineage = &replication->lineage;
    pthread_mutex_lock(&replication->lock);
    uint64_t count = lineage->count;
    for (uint64_t i = max_u64(known, sub_or_zero(count, LINEAGE_MAX)); i < count; i++)
        visit(arg, lineage->entries[i % LINEAGE_MAX]);
    pthread_mutex_unlock(&replication->lock);
    return count;
}
