#include "tools/cluster/plan/backup_audit.h"

#include <string.h>

#define COPY_SLOTS_MIN 8u /* Unowned keys in fewer slots are not taken for a copy of a shard. */

static bool came_by_entry(const struct backup_manifest *manifest, const struct backup_file *file) {
    return file->port == manifest->entry.port && strcmp(file->host, manifest->entry.host) == 0;
}

/* Through a name on the command line, and nothing has proved its node. */
static bool came_by_name(const struct backup_manifest *manifest, const struct backup_file *file) {
    bool is_number =
        strchr(file->host, ':') != NULL || file->host[strspn(file->host, "0123456789.")] == 0;
    return !file->is_proven && !is_number &&
           (manifest->entry.port == 0 || came_by_entry(manifest, file));
}

static bool is_same_id(const char *a, const char *b) {
    return a[strspn(a, "0")] != 0 && strcmp(a, b) == 0;
}

/* A primary and its replicas have one replication id, and no other shard has it. */
static bool is_same_shard(const struct backup_file *a, const struct backup_file *b) {
    return is_same_id(a->replication_id, b->replication_id) ||
           is_same_id(a->content.replication_id, b->content.replication_id);
}

/* A file of the same shard that has at least as good a claim to it; NULL: none. */
static const struct backup_file *find_original(const struct backup_manifest *manifest,
                                               const struct backup_file *file) {
    for (size_t i = 0; i < manifest->count; i++) {
        const struct backup_file *other = &manifest->files[i];
        if (other == file || !is_same_shard(file, other)) continue;
        bool is_copy = other->content.key_count == file->content.key_count
                           ? came_by_entry(manifest, file) || !came_by_entry(manifest, other)
                           : other->content.key_count > file->content.key_count;
        if (is_copy) return other;
    }
    return NULL;
}

/* The file that is listed for the first slot in which this one has keys; NULL: none. */
static const struct backup_file *find_owner(const struct backup_manifest *manifest,
                                            const struct backup_file *file) {
    unsigned slot = slot_set_first(&file->content.used_slots);
    for (size_t i = 0; i < manifest->count && slot < CLUSTER_SLOTS; i++) {
        const struct backup_file *other = &manifest->files[i];
        if (other != file && slot_set_has(&other->slots, slot)) return other;
    }
    return NULL;
}

static bool has_only_unowned_keys(const struct backup_file *file) {
    return file->content.key_count == 0 && file->content.unowned_count > 0;
}

static bool shares_most_slots(const struct backup_file *file, const struct backup_file *other) {
    struct slot_set either = file->content.used_slots;
    slot_set_add_all(&either, &other->content.used_slots);
    size_t alone_count = slot_set_count(&either) - slot_set_count(&other->content.used_slots);
    return 2 * alone_count < slot_set_count(&file->content.used_slots);
}

/* Primaries that were started from one dump all keep its keys. Only the entry address can lead to
 * another node, so a second file must show that the cluster has such copies. */
static bool is_from_common_dump(const struct backup_manifest *manifest,
                                const struct backup_file *file) {
    bool is_direct = manifest->entry.port != 0 && !came_by_entry(manifest, file);
    for (size_t i = 0; i < manifest->count; i++) {
        const struct backup_file *other = &manifest->files[i];
        if (other != file && (is_direct || has_only_unowned_keys(other)) &&
            shares_most_slots(file, other))
            return true;
    }
    return false;
}

/* For a file with only unowned keys: whether it can be that of an empty shard. */
static bool may_be_empty_shard(const struct backup_manifest *manifest,
                               const struct backup_file *file, const struct backup_file *owner) {
    const char *id = file->content.replication_id;
    bool has_own_id =
        id[0] != 0 && (file->replication_id[0] == 0 || strcmp(file->replication_id, id) == 0);
    bool is_swapped =
        owner != NULL && has_only_unowned_keys(owner) && !slot_set_is_empty(&owner->slots);
    size_t used_count = slot_set_count(&file->content.used_slots);
    bool is_like_shard = owner != NULL && used_count >= COPY_SLOTS_MIN &&
                         2 * used_count >= slot_set_count(&owner->content.used_slots);
    if (!has_own_id || is_swapped) return false;
    return (!is_like_shard && !came_by_name(manifest, file)) || is_from_common_dump(manifest, file);
}

bool backup_file_is_foreign(const struct backup_manifest *manifest, const struct backup_file *file,
                            const struct backup_file **out_source) {
    const struct backup_content *content = &file->content;
    bool has_slots = !slot_set_is_empty(&file->slots);
    *out_source = NULL;
    if (!content->is_read || (!has_slots && manifest->is_exact)) return false;
    const struct backup_file *owner = content->key_count == 0 ? find_owner(manifest, file) : NULL;
    if (file->is_proven && content->key_count != file->key_count) {
        *out_source = owner;
        return true;
    }
    if (content->key_count > content->unowned_count) return false;
    if (file->is_proven && content->unowned_count == 0) return false;
    *out_source = find_original(manifest, file);
    if (*out_source != NULL) return true;
    if (file->is_proven || !has_slots || !has_only_unowned_keys(file) ||
        may_be_empty_shard(manifest, file, owner))
        return false;
    *out_source = owner;
    return true;
}

void backup_file_describe_foreign(const struct backup_file *file, const struct backup_file *source,
                                  struct buffer *out) {
    buffer_append_format(out, "%s does not hold the shard of node %s", file->name, file->node_id);
    if (source != NULL) buffer_append_format(out, ", but that of node %s", source->node_id);
    buffer_append_format(out, ": %llu keys lie in its slots and %llu in others",
                         (unsigned long long)file->content.key_count,
                         (unsigned long long)file->content.unowned_count);
}
