/* Any text is a valid nodes.conf or is refused. With a valid one the bus runs, and what it saves can be
 * loaded again.
 *
 * Run: nodes_conf_fuzz CORPUS_FOLDER
 */
#include "clusterbus/bus.h"
#include "clusterbus/nodes_conf.h"
#include "server/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint64_t no_keys(void *context) {
    (void)context;
    return 0;
}

static uint64_t no_keys_in_slot(void *context, uint16_t slot) {
    (void)slot;
    return no_keys(context);
}

/* Starts a bus from the text, and appends what it saves after a tick. False: the text is refused. */
static bool run(struct bytes text, struct buffer *out) {
    struct bus_options options = {
        .host = {NULL, no_keys_in_slot, no_keys}, .nodes_conf = text, .checks_invariants = true};
    const struct bus_now now = {.mono_ms = 5000, .wall_ms = 1700000000000};
    const struct bus_input inputs[] = {{.type = BUS_INPUT_DATASET_LOADED},
                                       {.type = BUS_INPUT_TICK}};
    struct bus_effects effects;
    struct rng rng;
    struct bus *bus = NULL;
    bus_config_init(&options.config);
    options.config.tcp_port = 7000;
    options.config.bus_port = 17000;
    rng_seed(&rng, 1);
    bus_effects_init(&effects);
    bool is_valid = bus_create(&options, now, &rng, &effects, &bus) == STATUS_OK;
    if (is_valid) {
        for (size_t i = 0; i < ARRAY_COUNT(inputs); i++)
            (void)bus_step(bus, &inputs[i], now, &rng, &effects);
        nodes_conf_write(bus, out);
        bus_destroy(bus);
    }
    bus_effects_deinit(&effects);
    return is_valid;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct buffer first = {0};
    struct buffer second = {0};
    if (run(bytes_of(data, size), &first)) ASSERT(run(buffer_view(&first), &second));
    buffer_deinit(&first);
    buffer_deinit(&second);
    return 0;
}
