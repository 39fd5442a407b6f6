/* Passes what the main link receives after its handshake to the snapshot or the stream. */
#include "server/base/log.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/command_room.h"
#include "server/replication/replica/replica_internal.h"

static size_t on_received(void *arg, struct link *link, struct bytes bytes) {
    struct replication *replication = arg;
    struct primary_link *primary = &replication->primary;
    size_t used = 0;
    if (primary_link_is_stale(primary)) return bytes.len;
    if (primary_link_state(replication) == LINK_CONNECTED) {
        atomic_store(&primary->heard_ms, link_received_ms(link));
        if (!catch_up_is_pending(primary)) {
            used = primary_link_apply(replication, bytes);
            // A long unit may have to wait for memory, and could not move to the spool then.
            bool is_long = bytes.len - used >= COMMAND_ROOM_STEP && pressure_is_limited();
            if (!primary->waits_for_pass && !is_long) return used;
        }
    }
    while (used < bytes.len && primary_link_state(replication) == LINK_RECEIVING &&
           primary->channel.protocol == CHANNEL_NONE) {
        size_t step = receive_bytes(replication, bytes_from(bytes, used));
        if (step == 0) return used;
        atomic_fetch_add(&replication->stats.input_bytes, step);
        used += step;
    }
    if (primary->link == link) catch_up_add(replication, bytes_from(bytes, used));
    return bytes.len;
}

static void on_closed(void *arg, struct link *link UNUSED, int reason UNUSED) {
    struct replication *replication = arg;
    replication->primary.link = NULL;
    log_notice("Connection with master lost.");
    bool is_current = !primary_link_is_stale(&replication->primary);
    // A snapshot that has arrived completely is still loaded: the old data has already been deleted
    // for it, as a rule. The stream that has arrived is still applied.
    if (is_current && primary_link_state(replication) == LINK_LOADING &&
        !receive_has_given_up_nothing(replication))
        return;
    if (is_current && primary_link_state(replication) == LINK_CONNECTED &&
        catch_up_is_pending(&replication->primary)) {
        catch_up_resume(replication);
        return;
    }
    primary_link_clean_up(replication, false);
}

static const struct link_events stream_events = {.received = on_received, .closed = on_closed};

void primary_link_end_greeting(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    primary->link = resp_client_detach_link(primary->greeter, &stream_events, replication);
    primary->greeter = NULL;
}
