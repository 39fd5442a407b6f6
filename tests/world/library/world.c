#include "tests/world/library/world.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

/* Unused in every address space of at least 39 bits, as long as addresses are not randomized. */
#define WORLD_ADDRESS ((void *)0x2000000000)

enum { SHOWN_BYTES = 8192 }; /* Of a message, in the trace. */

struct world *world;

bool world_map(void) {
    void *mapped = mmap(WORLD_ADDRESS, sizeof(*world), PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_NORESERVE | MAP_FIXED_NOREPLACE, FD_WORLD, 0);
    if (mapped != WORLD_ADDRESS) return false;
    world = mapped;
    return madvise(mapped, sizeof(*world), MADV_DONTDUMP) == 0;
}

/* SplitMix64. */
static uint64_t next_random(uint64_t *state) {
    uint64_t value = *state += 0x9e3779b97f4a7c15u;
    value = (value ^ value >> 30) * 0xbf58476d1ce4e5b9u;
    value = (value ^ value >> 27) * 0x94d049bb133111ebu;
    return value ^ value >> 31;
}

uint64_t world_draw(uint64_t bound) {
    return bound <= 1 ? 0 : next_random(&world->choices) % bound;
}

void world_fill_random(uint64_t *state, void *out, size_t len) {
    for (size_t at = 0; at < len; at += sizeof(uint64_t)) {
        uint64_t word = next_random(state);
        memcpy((char *)out + at, &word, smaller(sizeof(word), len - at));
    }
}

static uint64_t mix(uint64_t digest, uint64_t value) {
    digest = (digest ^ value) * 0x9e3779b97f4a7c15u;
    return digest ^ digest >> 29;
}

void world_record(const char *event, uint64_t first, uint64_t second) {
    world->digest = mix(mix(mix(world->digest, world->now_ns), first), second);
    if (!world->is_traced) return;
    char line[SHOWN_BYTES + 128];
    int len = snprintf(line, sizeof(line), "%" PRIu64 " process %d: %s %" PRIu64 " %" PRIu64 "\n",
                       world->now_ns - world->began_ns, (int)world->scheduler.running_pid, event,
                       first, second);
    KERNEL(write, FD_TRACE, line, smaller((uint64_t)len, sizeof(line) - 1));
}

void world_record_bytes(const char *event, const void *data, size_t len) {
    const unsigned char *bytes = data;
    uint64_t sum = 0;
    size_t at = 0;
    for (uint64_t word; at + sizeof(word) <= len; at += sizeof(word)) {
        memcpy(&word, bytes + at, sizeof(word));
        sum = (sum << 5 | sum >> 59) + word;
    }
    for (; at < len; at++)
        sum = sum * 257 + bytes[at];
    if (!world->is_traced) {
        world_record(event, len, sum);
        return;
    }
    char shown[SHOWN_BYTES];
    size_t used = (size_t)snprintf(shown, sizeof(shown), "%s ", event);
    for (at = 0; at < len && used + 1 < sizeof(shown); at++)
        shown[used++] = (char)(bytes[at] >= ' ' && bytes[at] <= '~' ? bytes[at] : '.');
    shown[used] = '\0';
    world_record(shown, len, sum);
}
