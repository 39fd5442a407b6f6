replication_lib = static_library(
  'replication', 'acks.c', 'failover.c', 'farewell.c', 'full_sync.c', 'full_sync_receive.c', 'log_history.c', 'lost_found.c', 'lost_snapshot.c', 'lost_writes.c', 'own_writes.c', 'primary_link.c',
  'replica.c', 'replication.c', 'replication_commands.c', 'replication_info.c', 'replication_metrics.c', 'replication_module.c', 'replication_options.c', 'stream_errors.c', 'wait.c',
  dependencies: [aof_log_dep, dispatch_dep, config_dep, net_dep, pubsub_dep, snapshot_dep])
replication_dep = declare_dependency(
  link_with: replication_lib, dependencies: [aof_log_dep, dispatch_dep, config_dep, net_dep, pubsub_dep, snapshot_dep])

if criterion_dep.found()
  unit = executable('lost_writes_test', 'lost_writes_test.c', dependencies: [replication_dep, criterion_dep])
  test('lost_writes', unit, suite: ['unit', 'replication'])
endif
