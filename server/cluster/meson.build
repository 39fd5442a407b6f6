cluster_lib = static_library(
  'cluster', 'answers.c', 'applied_view.c', 'apply.c', 'cluster.c', 'cluster_cursor.c', 'cluster_metrics.c', 'cluster_module.c', 'cluster_options.c', 'cluster_rows.c', 'conf_edits.c', 'confirmation.c', 'departed.c', 'latest_states.c', 'links.c', 'log_metrics.c', 'meetings.c', 'moved_keys.c', 'names.c', 'node_client.c', 'nodes_file.c', 'promises.c', 'read_commands.c', 'redirect.c', 'scan_command.c', 'owners.c', 'slot_stats.c', 'stalls.c', 'write_commands.c', 'link_auth.c', 'sharing_host.c', 'stopping.c',
  dependencies: [acl_dep, script_dep, crypto_dep, clusterbus_dep, dispatch_dep, config_dep, generic_dep, net_dep, pubsub_dep, rdb_dep, replication_dep, sharing_dep, upkeep_dep])
cluster_dep = declare_dependency(
  link_with: cluster_lib,
  dependencies: [clusterbus_dep, dispatch_dep, config_dep, generic_dep, net_dep, pubsub_dep, replication_dep, upkeep_dep])

if get_option('fuzzers')
  executable('link_auth_fuzz', 'link_auth_fuzz.c', 'link_auth.c', dependencies: [base_dep, crypto_dep],
             c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
endif

if criterion_dep.found()
  link_auth_test = executable('link_auth_test', 'link_auth_test.c', 'link_auth.c',
                              dependencies: [base_dep, crypto_dep, criterion_dep])
  test('link_auth', link_auth_test, suite: ['unit', 'cluster'])
  moved_keys_test = executable('moved_keys_test', 'moved_keys_test.c', 'moved_keys.c',
                               dependencies: [dispatch_dep, criterion_dep])
  test('moved_keys', moved_keys_test, suite: ['unit', 'cluster'])
  latest_states_test = executable('latest_states_test', 'latest_states_test.c', 'conf_edits.c', 'latest_states.c',
                                  dependencies: [base_dep, criterion_dep])
  test('latest_states', latest_states_test, suite: ['unit', 'cluster'])
  conf_edits_test = executable('conf_edits_test', 'conf_edits_test.c', 'conf_edits.c',
                               dependencies: [base_dep, criterion_dep])
  test('conf_edits', conf_edits_test, suite: ['unit', 'cluster'])
  nodes_file_test = executable('nodes_file_test', 'nodes_file_test.c', 'conf_edits.c', 'latest_states.c',
                             'nodes_file.c',
                               dependencies: [base_dep, criterion_dep])
  test('nodes_file', nodes_file_test, suite: ['unit', 'cluster'])
  cluster_cursor_test = executable(
    'cluster_cursor_test', 'cluster_cursor_test.c', 'cluster_cursor.c',
    dependencies: [dispatch_dep, scan_cursor_dep, criterion_dep])
  test('cluster_cursor', cluster_cursor_test, suite: ['unit', 'cluster'])
endif
