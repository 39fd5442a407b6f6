/* FT.SEARCH, FT.INFO, FT.TAGVALS, FT.EXPLAIN, FT.PROFILE, FT.CONFIG, FT.ADD and FT.DEL. */
#pragma once

#include "server/command/command.h"
#include "server/search/request.h"

extern const struct command search_command_rows[];
extern const struct command document_commands[];

extern const struct search_command ft_search_command;
extern const struct search_command ft_explain_command;
extern const struct search_command ft_explaincli_command;
extern const struct search_command ft_info_command;
extern const struct search_command ft_tagvals_command;

void ft_config_get(struct command_context *context);
void ft_config_set(struct command_context *context);
