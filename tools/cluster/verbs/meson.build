cluster_verbs_lib = static_library(
  'cluster_verbs',
  'access.c',
  'backup.c',
  'call.c',
  'check.c',
  'config.c',
  'create.c',
  'ensure.c',
  'fix.c',
  'import.c',
  'map.c',
  'members.c',
  'rebalance.c',
  'reshard.c',
  'restore.c',
  'rollout.c',
  'steer.c',
  'tables.c',
  'top.c',
  'verify_backup.c',
  dependencies: [cluster_executor_dep])
cluster_verbs_dep = declare_dependency(
  link_with: cluster_verbs_lib, dependencies: [cluster_executor_dep])
