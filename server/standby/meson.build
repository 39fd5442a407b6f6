standby_lib = static_library('standby', 'apply.c', 'archive_command.c', 'copy_size.c', 'effects.c', 'install.c', 'lineage_command.c',
                             'results.c', 'stages.c', 'standby_module.c',
                             dependencies: [cluster_dep, sharing_dep, types_dep])
standby_dep = declare_dependency(link_with: standby_lib, dependencies: cluster_dep)
