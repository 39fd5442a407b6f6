#include "server/replication/replica/sync_line.h"

#include <ctype.h>
#include <string.h>

#include "server/base/number.h"

/* Each take_ function removes a field, and the space after it, from the front of `line`. */

static bool take_text(struct bytes *line, const char *text) {
    if (!bytes_start_with(*line, text)) return false;
    *line = bytes_from(*line, strlen(text));
    return true;
}

static struct bytes take_field(struct bytes *line) {
    const uint8_t *space = line->len == 0 ? NULL : memchr(line->data, ' ', line->len);
    struct bytes field = space == NULL ? *line : bytes_of(line->data, (size_t)(space - line->data));
    *line = bytes_from(*line, field.len + (space != NULL));
    return field;
}

/* Offsets are signed in the protocol, and PSYNC asks for the one after. */
static bool take_number(struct bytes *line, uint64_t *out) {
    return number_parse_u64(take_field(line), out) && *out < INT64_MAX;
}

static bool take_id(struct bytes *line, char *out) {
    struct bytes id = take_field(line);
    if (id.len != REPLICATION_ID_LEN) return false;
    for (size_t i = 0; i < id.len; i++) {
        if (!isgraph(id.data[i])) return false;
    }
    bytes_to_text(id, out, REPLICATION_ID_LEN + 1);
    return true;
}

bool sync_line_parse_full(struct bytes line, struct sync_line *out) {
    return take_text(&line, "FULLRESYNC ") && take_id(&line, out->id) &&
           take_number(&line, &out->offset) && line.len == 0;
}

bool sync_line_parse_rdb_channel(struct bytes line, struct sync_line *out) {
    return take_text(&line, "RDBCHANNELSYNC ") && take_number(&line, &out->client_id) &&
           line.len == 0;
}

bool sync_line_parse_end_offset(struct bytes line, struct sync_line *out) {
    int64_t database = 0; // The snapshot's header has it, too.
    return take_text(&line, "ENDOFF:") && take_number(&line, &out->offset) &&
           take_id(&line, out->id) && number_parse_i64(take_field(&line), &database) &&
           take_number(&line, &out->client_id) && line.len == 0;
}
