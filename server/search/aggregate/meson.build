search_sources += files('aggregate.c', 'aggregate_rows.c', 'cursor_commands.c', 'cursors.c', 'hybrid.c', 'replies.c', 'steps.c')
search_deps += [acl_dep, aggregate_dep, cluster_dep, fanout_dep]
