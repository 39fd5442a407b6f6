/* --scan --unlink and --scan --expire: a preview of the keys, the question, and the change. */
#pragma once

#include "tools/cli/options.h"
#include "tools/scan/scan.h"

/* Returns the exit status. `settings` selects the keys, and has no questions. */
MUST_USE int removal_run(const struct cli_options *options, const struct scan_settings *settings);
