#include "server/dispatch/sizing.h"

#include "server/base/ledger.h"
#include "server/config/config.h"
#include "server/dispatch/dispatch.h"

uint64_t sizing_server_bytes(const struct command_modules *modules, const char *option) {
    if (config_is_given(modules->config, option)) return 0;
    uint64_t max_bytes = modules->settings.types->memory.max_bytes;
    return max_bytes > 0 ? max_bytes : ledger_bytes(LEDGER_DATA);
}
