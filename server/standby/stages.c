/* STANDBY STAGE: gathers a long batch beside the data, so that no key changes before all of it is here. */
#include <errno.h>
#include <fcntl.h>

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/number.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/command_room.h"
#include "server/net/network.h"
#include "server/standby/standby_internal.h"

enum {
    STAGES_MAX = 256,
    STEP_BYTES = 128 << 20,
    STEP_MIN_BYTES = 2 << 20,
    STEP_COPIES = 4,
    SPOOL_BYTES = 4 << 20, /* In memory, of the oldest stage. */
    SPARE_BYTES = 8 << 20,
};

uint64_t stage_step_bytes(const struct command_modules *modules) {
    uint64_t bytes =
        pressure_cap(SHARE_SYNC_BUFFER, (uint64_t)STEP_BYTES * STEP_COPIES) / STEP_COPIES;
    uint64_t replica_bytes = modules->settings.network->output_limits[1].hard_bytes;
    if (replica_bytes != 0) bytes = min_u64(bytes, replica_bytes / 2);
    return max_u64(bytes, STEP_MIN_BYTES);
}

bool standby_may_grow(void) {
    return pressure_level() == PRESSURE_NORMAL || pressure_fits(PRESSURE_WORK, SPARE_BYTES);
}

bool standby_admit_growth(struct command_context *context) {
    if (standby_may_grow()) return true;
    pressure_note_refusal("a batch of the standby's follower");
    reply_error(context->reply,
                "OOM The source's data does not fit into the standby's memory limit");
    return false;
}

void stage_remove(struct cluster *cluster, struct stage *stage) {
    struct stage **place = &cluster->standby.stages;
    while (*place != stage)
        place = &(*place)->next;
    *place = stage->next;
    spool_clear(&stage->spool);
    buffer_deinit(&stage->taken);
    mem_free(stage);
}

static struct stage *refuse(struct command_context *context, const char *error) {
    reply_error(context->reply, error);
    return NULL;
}

struct stage *stage_append(struct command_context *context, uint64_t id, uint64_t offset,
                           struct bytes bytes) {
    struct cluster *cluster = context_modules(context)->cluster;
    struct stage **place = &cluster->standby.stages;
    unsigned rank = 1;
    for (; *place != NULL && ((*place)->id != id || (*place)->is_installing);
         place = &(*place)->next)
        rank++;
    if (offset > 0 && (*place == NULL || (*place)->len != offset))
        return refuse(context, "CONFLICT The earlier parts of the batch are not here");
    if (rank > STAGES_MAX)
        return refuse(context, "TRYAGAIN Too many long batches are on their way");
    if (*place == NULL) {
        *place = mem_alloc_zero(sizeof(struct stage));
        spool_init(&(*place)->spool, AT_FDCWD);
    }
    struct stage *stage = *place;
    if (offset == 0) spool_clear(&stage->spool);
    // Without a disk it uses the memory that there is.
    if (stage->spool.file_error != 0 && !pressure_fits(PRESSURE_RETAIN, bytes.len)) {
        stage_remove(cluster, stage);
        return refuse(context, NO_ROOM_ERROR);
    }
    spool_write(&stage->spool, bytes,
                rank == 1 && pressure_level() == PRESSURE_NORMAL ? SPOOL_BYTES : 0);
    stage->id = id;
    stage->len = offset + bytes.len;
    stage->used_ms = clock_monotonic_ms();
    return stage;
}

bool stage_take(struct command_context *context, struct stage *stage, uint64_t len) {
    if (len > stage->len) len = stage->len;
    if (!command_room_require(context, len)) return false;
    buffer_reserve(&stage->taken, len);
    if (spool_read(&stage->spool, len, &stage->taken)) return true;
    reply_error_format(context->reply, "IOERR Can't read a batch back from the disk: %s",
                       strerror(errno));
    return false;
}

void standby_command_stage(struct command_context *context) {
    enum { ID = 3, OFFSET, BYTES };
    uint64_t id;
    uint64_t offset;
    if (!cluster_is_enabled(context)) return;
    if (!number_parse_u64(context->argv[ID], &id) ||
        !number_parse_u64(context->argv[OFFSET], &offset))
        return reply_syntax_error(context->reply);
    if (!databases_are_standby(context->databases))
        return reply_error(context->reply, "CONFLICT This cluster is no standby");
    if (stage_append(context, id, offset, context->argv[BYTES]) != NULL) reply_ok(context->reply);
}
