/* The handlers of the rows, and what they share. */
#pragma once

#include "server/types/bloom/bloom.h"
#include "server/types/bloom/bloom_value.h"
#include "server/types/filter_commands.h"

#define BLOOM_ERROR_RATE_MAX 0.25 /* A higher one is read as this. */

void bloom_add_command(struct command_context *context);
void bloom_card_command(struct command_context *context);
void bloom_debug_command(struct command_context *context);
void bloom_exists_command(struct command_context *context);
void bloom_info_command(struct command_context *context);
void bloom_insert_command(struct command_context *context);
void bloom_loadchunk_command(struct command_context *context);
void bloom_madd_command(struct command_context *context);
void bloom_mexists_command(struct command_context *context);
void bloom_reserve_command(struct command_context *context);
void bloom_scandump_command(struct command_context *context);
