/* What a sentinel remembers in order to recognise the shard's servers after they, or it, have
 * restarted: their replication ids, and the installation at each address.
 *
 * Redis and Valkey refuse a file with an unknown directive. So the records are stored as renamed
 * commands that no sentinel ever sends (specification 3). A damaged record is ignored. */
#include <ctype.h>
#include <inttypes.h>

#include "server/base/number.h"
#include "server/base/words.h"
#include "server/sentinel/core/options_internal.h"

#define RECORD_PREFIX "dunlin-known-"
#define HISTORIES_NAME RECORD_PREFIX "histories"
#define RECORD_NAME_CAP (sizeof(RECORD_PREFIX) + INSTANCE_NAME_CAP)

/* ---- Remembering ---- */

/* history_count: it is not known. */
static size_t find_history(const struct shard *shard, const char *id) {
    size_t i = 0;
    while (i < shard->history_count && strcmp(shard->histories[i], id) != 0)
        i++;
    return i;
}

/* True if the id is new. It then replaces the least recently seen one when there is no room. */
static bool add_history(struct shard *shard, struct bytes text) {
    char id[SENTINEL_RUN_ID_CAP] = {0};
    if (text.len == 0 || text.len >= sizeof(id)) return false;
    for (size_t i = 0; i < text.len; i++)
        if (!isalnum(text.data[i])) return false;
    memcpy(id, text.data, text.len);
    size_t index = find_history(shard, id);
    bool is_new = index == shard->history_count;
    if (index == HISTORIES_KEPT)
        index = 0;
    else if (is_new)
        shard->history_count++;
    size_t last = shard->history_count - 1;
    memmove(shard->histories + index, shard->histories + index + 1, (last - index) * sizeof(id));
    memcpy(shard->histories[last], id, sizeof(id));
    return is_new;
}

bool is_known_history(const struct shard *shard, const char *id) {
    return find_history(shard, id) < shard->history_count;
}

bool has_known_history(const struct instance *instance) {
    for (size_t i = 0; i < HISTORY_KINDS; i++)
        if (is_known_history(instance->shard, instance->node.info.histories[i].id)) return true;
    return false;
}

struct instance *find_installation(const struct instance *instance) {
    const struct shard *shard = instance->shard;
    uint64_t installation = instance->node.info.installation;
    for (size_t i = 0; installation != 0 && i <= shard->replicas.count; i++) {
        struct instance *other = node_at(shard, i);
        if (other->node.known.installation == installation) return other;
    }
    return NULL;
}

/* The data of any other member may come from elsewhere: an operator can attach a server that has data. */
static bool has_data_of_shard(const struct instance *instance) {
    const struct instance *primary = instance->shard->primary;
    const struct node_info *info = &instance->node.info;
    if (instance == primary || instance->node.is_promoted) return true;
    return info->link_is_up && follows(instance, &primary->address) &&
           primary->node.membership == MEMBERSHIP_OURS;
}

/* An operator has discarded all earlier data, so the replicas that still have it rank last. */
static void forget_histories(struct shard *shard) {
    shard->history_count = 0;
    for (size_t i = 0; i < shard->replicas.count; i++)
        shard->replicas.items[i]->node.has_followed = false;
}

void remember_member(struct instance *instance) {
    struct shard *shard = instance->shard;
    const struct node_info *info = &instance->node.info;
    struct known_node *known = &instance->node.known;
    bool has_changed = info->config_file != 0 && (known->config_file != info->config_file ||
                                                  known->installation != info->installation);
    if (has_changed) {
        // Two members may have swapped addresses, and the other one must stay known.
        struct instance *former = find_installation(instance);
        if (former != NULL && !has_current_info(former)) former->node.known = *known;
        *known = (struct known_node){info->config_file, info->installation};
    }
    if (instance == shard->primary && info->is_restored && !has_known_history(instance))
        forget_histories(shard);
    for (size_t i = HISTORY_KINDS; has_data_of_shard(instance) && i-- > 0;)
        has_changed |= add_history(shard, bytes_of_text(info->histories[i].id));
    if (has_changed) persist(shard->sentinel);
}

/* ---- The file ---- */

static const char *record_name(const struct instance *instance, char out[RECORD_NAME_CAP]) {
    snprintf(out, RECORD_NAME_CAP, RECORD_PREFIX "%s:%u", shown_host(instance),
             instance->address.port);
    return out;
}

static void begin_record(const struct shard *shard, const char *name, struct buffer *out) {
    buffer_append_text(out, "sentinel rename-command ");
    words_append(out, bytes_of_text(shard->name));
    buffer_append_u8(out, ' ');
    words_append(out, bytes_of_text(name));
}

void write_known_node(const struct instance *instance, struct buffer *out) {
    const struct known_node *known = &instance->node.known;
    char name[RECORD_NAME_CAP];
    if (known->config_file == 0) return;
    begin_record(instance->shard, record_name(instance, name), out);
    // Version 0.9 ignores a record without the third number.
    buffer_append_format(out, " %" PRIu64 ",%" PRIu64 ",1\n", known->config_file,
                         known->installation);
}

void write_known_histories(const struct shard *shard, struct buffer *out) {
    if (shard->history_count == 0) return;
    begin_record(shard, HISTORIES_NAME, out);
    for (size_t i = 0; i < shard->history_count; i++)
        buffer_append_format(out, "%c%s", i == 0 ? ' ' : ',', shard->histories[i]);
    buffer_append_u8(out, '\n');
}

/* Empty: there is no such record. */
static struct bytes record_value(const struct shard *shard, const char *name) {
    return bytes_of_text(has_renamed(shard, bytes_of_text(name)) ? command_name(shard, name) : "");
}

static void read_known_node(struct instance *instance) {
    char name[RECORD_NAME_CAP];
    struct bytes rest = record_value(instance->shard, record_name(instance, name));
    uint64_t numbers[2];
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
        if (!number_parse_u64(take_part(&rest), &numbers[i])) return;
    instance->node.known = (struct known_node){numbers[0], numbers[1]};
}

void read_known_data(struct shard *shard) {
    for (struct bytes rest = record_value(shard, HISTORIES_NAME); rest.len > 0;)
        add_history(shard, take_part(&rest));
    read_known_node(shard->primary);
    for (size_t i = 0; i < shard->replicas.count; i++)
        read_known_node(shard->replicas.items[i]);
    for (size_t i = shard->options.renamed_count; i-- > 0;)
        if (is_record_name(bytes_of_text(shard->options.renamed[i].name)))
            remove_renamed(&shard->options, i);
}

bool is_record_name(struct bytes name) {
    size_t len = strlen(RECORD_PREFIX);
    return name.len >= len && bytes_equal_text_nocase(bytes_of(name.data, len), RECORD_PREFIX);
}
