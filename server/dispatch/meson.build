dispatch_lib = static_library(
  'dispatch', 'access.c', 'batch.c', 'between_commands.c', 'blocking.c', 'brief.c', 'calling.c', 'context.c', 'dispatch.c',
  'dispatch_module.c', 'dispatcher.c', 'effects.c', 'errors.c', 'hot_keys.c', 'kept_bytes.c', 'key_usage.c', 'latency.c', 'locks.c',
  'long_reply.c', 'monitor.c', 'noted_keys.c', 'progress.c', 'queue.c', 'refusals.c', 'running.c', 'scripted.c', 'series.c', 'session.c',
  'slot_costs.c', 'stats.c', 'tracking.c', 'transaction.c',
  dependencies: [base_dep, command_dep, config_dep, metrics_dep, resp_dep, keyspace_dep, journal_dep, waiting_dep])
dispatch_dep = declare_dependency(
  link_with: dispatch_lib, dependencies: [base_dep, command_dep, config_dep, metrics_dep, resp_dep, keyspace_dep, journal_dep, waiting_dep])

if criterion_dep.found()
  test_host_dep = declare_dependency(
    link_with: static_library('test_host', 'test_host.c', dependencies: dispatch_dep), dependencies: dispatch_dep)
  foreach name : ['hot_keys', 'latency']
    unit = executable(name + '_test', name + '_test.c', dependencies: [dispatch_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'dispatch'])
  endforeach
endif
