/* Options that name a file or a directory which the server keeps open or has read. */
#pragma once

struct config;

/* Makes every CONFIG SET of the option count as a change, so that its module opens the path again. The
 * same path may name a renewed file. Call it after the option has been registered. */
void config_mark_path(struct config *config, const char *name);
