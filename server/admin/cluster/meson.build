admin_cluster_deps = [cluster_dep, migration_dep, sharing_dep]
admin_cluster_lib = static_library(
  'admin_cluster', 'cluster_metrics.c', 'cluster_module.c', 'cluster_rows.c', 'log_metrics.c', 'peer_metrics.c', 'read_commands.c', 'slot_stats.c',
  'topology_commands.c', 'write_commands.c',
  dependencies: admin_cluster_deps)
admin_cluster_dep = declare_dependency(link_with: admin_cluster_lib, dependencies: admin_cluster_deps)
