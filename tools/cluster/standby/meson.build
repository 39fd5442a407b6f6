standby_core_lib = static_library(
  'standby_core', 'core/batches.c', 'core/effects.c', 'core/roles.c', 'core/streams.c',
  dependencies: [base_dep, client_dep, cluster_plan_dep, resp_dep])
standby_core_dep = declare_dependency(
  link_with: standby_core_lib, dependencies: [base_dep, client_dep, cluster_plan_dep, resp_dep])

follower_lib = static_library(
  'follower', 'consent.c', 'copy.c', 'heartbeats.c', 'link.c', 'reader.c', 'rounds.c', 'shared_state.c', 'site.c', 'survey.c', 'switchover.c', 'threads.c',
  dependencies: [cluster_executor_dep, standby_core_dep])
follower_dep = declare_dependency(link_with: follower_lib, dependencies: [cluster_executor_dep, standby_core_dep])

if criterion_dep.found()
  unit = executable('follower_test', 'core/follower_test.c', dependencies: [standby_core_dep, criterion_dep])
  test('follower', unit, suite: ['unit', 'tools'], timeout: 300)
endif
