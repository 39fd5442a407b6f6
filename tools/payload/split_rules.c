#include "tools/payload/split_rules.h"

#include "server/base/slot_tag.h"
#include "server/rdb/rdb_format.h"
#include "server/types/timeseries/core/series_rdb.h"

enum { NAME_SHOWN_MAX = 200 };

bool split_rules_exist(struct bytes name, unsigned type, struct bytes value) {
    if (type != RDB_TYPE_MODULE) return false;
    struct rdb_reader reader;
    struct series *series = NULL;
    bool is_split = false;
    rdb_reader_init_memory(&reader, value);
    if (series_load_head(&reader, &series) == STATUS_OK) {
        for (uint32_t i = 0; i < series_rule_count(series); i++)
            is_split |= slot_of_name(buffer_view(&series->links->rules[i].destination)) !=
                        slot_of_name(name);
        series_destroy(series);
    }
    rdb_reader_deinit(&reader);
    return is_split;
}

void split_rules_describe(struct bytes name, struct buffer *out) {
    buffer_append_text(out, "Compaction rules across slots end in a cluster, first one of '");
    for (size_t i = 0; i < name.len && i < NAME_SHOWN_MAX; i++)
        buffer_append_u8(out, name.data[i] >= ' ' && name.data[i] <= '~' ? name.data[i] : '?');
    buffer_append_text(out, "': their destinations get no more samples. Give both keys one hash "
                            "tag, or list the database in cluster-unsharded-databases.");
}
