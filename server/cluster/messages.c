/* Published messages, to and from the bus. */
#include "server/cluster/node.h"
#include "server/dispatch/execution/running.h"
#include "server/pubsub/pubsub.h"
#include "server/waiting/session_host.h"

static void send_messages(void *cluster) {
    cluster_after_steps(cluster, false);
}

/* Wakes the bus's thread once for all messages of an event-loop iteration, so that it can't preempt
 * the worker before the replies are sent. A script or a transaction may take long, so its messages
 * are sent at once. */
static bool defer_messages(struct cluster *cluster) {
    const struct command_modules *modules = cluster->made_of.modules;
    const struct command_context *publisher = running_command();
    if (publisher == NULL || publisher->in_transaction) return false;
    uint32_t worker = session_host_worker_of(modules->host, publisher->session->id);
    return loop_try_defer(network_loop(modules->network, worker), send_messages, cluster);
}

void cluster_publish(struct cluster *cluster, struct bytes channel, struct bytes message,
                     bool is_shard) {
    const struct bus_input input = {
        .type = BUS_INPUT_PUBLISH, .channel = channel, .message = message, .is_shard = is_shard};
    cluster_lock(cluster);
    cluster_step(cluster, &input);
    cluster_unlock(cluster);
    if (!defer_messages(cluster)) send_messages(cluster);
}

bool cluster_try_deliver(struct cluster *cluster, uint64_t link, struct bytes packet) {
    if (!bus_packet_is_message(packet)) return false;
    struct bus_published published;
    cluster_lock_for_bus(cluster);
    bool is_taken = bus_receive_message(cluster->bus, link, packet, &published);
    if (is_taken)
        pubsub_publish(cluster->made_of.modules->pubsub, published.channel, published.message,
                       published.is_shard);
    cluster_unlock(cluster);
    return is_taken;
}
