observe_lib = static_library(
  'observe', 'absent_metrics.c', 'activity_metrics.c', 'client_metrics.c', 'command_metrics.c', 'hot_keys_rows.c', 'info.c', 'latency_events.c', 'latency_rows.c',
  'memory_figures.c', 'memory_metrics.c', 'observe_module.c', 'observe_options.c', 'server_metrics.c', 'slow_log.c', 'slow_log_rows.c',
  'standalone_view.c',
  c_args: warm_args,
  dependencies: [cluster_dep, commit_dep, sentinel_dep, lifecycle_dep, metrics_dep, net_dep, replication_dep, upkeep_dep])
observe_dep = declare_dependency(link_with: observe_lib, dependencies: [cluster_dep, sentinel_dep, lifecycle_dep, metrics_dep, net_dep, replication_dep, upkeep_dep])

if criterion_dep.found()
  unit = executable('latency_events_test', 'latency_events_test.c', dependencies: [observe_dep, criterion_dep])
  test('latency_events', unit, suite: ['unit', 'observe'])
endif
