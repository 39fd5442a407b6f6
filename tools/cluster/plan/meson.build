cluster_plan_lib = static_library(
  'cluster_plan',
  'address.c',
  'address_map.c',
  'allocation.c',
  'backup_audit.c',
  'backup_manifest.c',
  'backup_manifest_read.c',
  'check.c',
  'database_balance.c',
  'describe.c',
  'ensure_plan.c',
  'figures.c',
  'findings.c',
  'fix_plan.c',
  'info_text.c',
  'join.c',
  'log_summary.c',
  'membership.c',
  'memory_balance.c',
  'moment.c',
  'node_model.c',
  'failure_domains.c',
  'plan.c',
  'plan_file.c',
  'plan_file_read.c',
  'progress.c',
  'rebalance_plan.c',
  'report.c',
  'reshape_plan.c',
  'reshard_plan.c',
  'rollout_check.c',
  'slot_dispute.c',
  'slot_picture.c',
  'slot_set.c',
  'slot_stats.c',
  'spread.c',
  'spread_plan.c',
  'throttle.c',
  'top_table.c',
  'verb_help.c',
  'zone_map.c',
  dependencies: [base_dep, client_dep, m_dep, jsonc_dep])
cluster_plan_dep = declare_dependency(
  link_with: cluster_plan_lib, dependencies: [base_dep, client_dep, m_dep])

if criterion_dep.found()
  foreach name : [
    'allocation',
    'backup',
    'database_balance',
    'ensure',
    'fix_plan',
    'members', 'memory_balance',
    'failure_domains',
    'plan',
    'plan_file',
    'rebalance_plan',
    'reshape',
    'rollout_check',
    'spread_plan',
    'view',
  ]
    unit = executable(
      'cluster_' + name + '_test', name + '_test.c',
      dependencies: [cluster_plan_dep, client_dep, criterion_dep])
    test('cluster_' + name, unit, suite: ['unit', 'tools'])
  endforeach
endif
