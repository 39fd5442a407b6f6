#include "tests/world/library/links.h"

#include "tests/world/library/world.h"

#define DRIVER_ADDRESS 0x0afffffeu /* 10.255.255.254 */
#define DEFAULT_DELAY_NS (100 * MICROSECOND)
#define LOOPBACK_ROUND_TRIP_NS (20 * MICROSECOND)

enum {
    DEFAULT_QUEUE_BYTES = 256 << 10,
    PACKET_BYTES_MIN = 1448,
    PACKET_BYTES_MAX = 64 << 10,
    PACKETS_PER_S = 200, /* On a link whose bandwidth is limited. */
    HEADER_BYTES = 66,
    LOSSES_MAX = 10,
    MILLION = 1000000,
};

int links_add_host(void) {
    struct links *links = &world->links;
    if (links->host_count == HOSTS_MAX) return -1;
    struct host *host = &links->hosts[links->host_count];
    *host = (struct host){.is_on = true};
    for (size_t i = 0; i < HOSTS_MAX; i++)
        host->links[i].settings = (struct link_settings){.delay_ns = DEFAULT_DELAY_NS,
                                                         .queue_bytes = DEFAULT_QUEUE_BYTES};
    return (int)links->host_count++;
}

void links_init(void) {
    world->links.host_count = 0;
    world->links.hosts[links_add_host()].address = DRIVER_ADDRESS;
}

int links_find_host(uint32_t address) {
    for (uint32_t i = 0; address != 0 && i < world->links.host_count; i++)
        if (world->links.hosts[i].address == address && world->links.hosts[i].is_on) return (int)i;
    return -1;
}

static struct link *link_of(uint32_t source, uint32_t target) {
    return &world->links.hosts[source].links[target];
}

static struct link *uplink_of(uint32_t source) {
    return &world->links.hosts[source].uplink;
}

static uint64_t transmission_ns(const struct link *link, uint64_t bytes) {
    return bytes * SECOND / (uint64_t)link->settings.bytes_per_s;
}

static uint64_t pass_queue(struct link *link, uint64_t enters_ns, size_t bytes) {
    if (link->settings.bytes_per_s == 0) return enters_ns;
    link->idle_ns = larger(link->idle_ns, enters_ns) + transmission_ns(link, bytes + HEADER_BYTES);
    return link->idle_ns;
}

uint64_t links_send(uint32_t source, uint32_t target, size_t bytes) {
    struct link *link = link_of(source, target);
    uint64_t delay_ns = (uint64_t)link->settings.delay_ns;
    uint64_t arrival_ns =
        pass_queue(link, pass_queue(uplink_of(source), world->now_ns, bytes), bytes) + delay_ns +
        world_draw(delay_ns / 10);
    for (int losses = 0; link->settings.loss_ppm > 0 && losses < LOSSES_MAX &&
                         (int64_t)world_draw(MILLION) < link->settings.loss_ppm;
         losses++)
        arrival_ns += TCP_TIMEOUT_MIN_NS << losses;
    return arrival_ns;
}

static bool is_full(const struct link *link) {
    return link->settings.bytes_per_s != 0 &&
           link->idle_ns >
               world->now_ns + transmission_ns(link, (uint64_t)link->settings.queue_bytes);
}

bool links_is_congested(uint32_t source, uint32_t target) {
    return is_full(uplink_of(source)) || is_full(link_of(source, target));
}

static uint64_t packet_bytes_on(const struct link *link) {
    uint64_t rate = (uint64_t)link->settings.bytes_per_s;
    return rate == 0 ? PACKET_BYTES_MAX
                     : larger(PACKET_BYTES_MIN, smaller(rate / PACKETS_PER_S, PACKET_BYTES_MAX));
}

size_t links_packet_bytes(uint32_t source, uint32_t target) {
    return smaller(packet_bytes_on(uplink_of(source)), packet_bytes_on(link_of(source, target)));
}

uint64_t links_round_trip_ns(uint32_t source, uint32_t target) {
    if (source == target) return LOOPBACK_ROUND_TRIP_NS;
    return (uint64_t)(link_of(source, target)->settings.delay_ns +
                      link_of(target, source)->settings.delay_ns);
}

bool links_is_cut(uint32_t source, uint32_t target) {
    return link_of(source, target)->settings.is_cut != 0;
}
