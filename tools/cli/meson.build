cli_lib = static_library(
  'cli', 'advice.c', 'builtin.c', 'cluster_mode.c', 'command_docs.c', 'debugger.c', 'edit.c', 'help.c', 'hint_test.c',
  'hints.c', 'history.c', 'interactive.c', 'latency.c', 'latency_modes.c', 'lines.c', 'live_view.c',
  'lru_test_mode.c', 'modes.c', 'one_shot.c', 'options.c', 'pager.c', 'pipe_cluster.c', 'pipe_count.c',
  'pipe_input.c', 'pipe_link.c', 'pipe_mode.c', 'pipe_select.c', 'preferences.c', 'recent_keys.c', 'removal.c',
  'replica_stream.c', 'run.c', 'scan_modes.c',
  'scan_nodes.c', 'script_command.c', 'session.c', 'session_state.c', 'stat.c', 'stat_mode.c', 'sweep.c', 'terminal.c',
  'transfer_modes.c',
  'vector_recall_mode.c', 'usage.c',
  c_args: cold_args,
  dependencies: [base_dep, client_dep, cluster_tool_dep, resp_dep, scan_dep])
cli_dep = declare_dependency(
  link_with: cli_lib, dependencies: [base_dep, client_dep, cluster_tool_dep, resp_dep, scan_dep])

executable('dunlin-cli', 'main.c', dependencies: cli_dep, link_whole: processor_check_lib, install: true)

if criterion_dep.found()
  foreach name : ['live_view', 'modes', 'options', 'typing']
    unit = executable('cli_' + name + '_test', name + '_test.c', dependencies: [cli_dep, criterion_dep])
    test('cli_' + name, unit, suite: ['unit', 'tools'])
  endforeach
endif

if get_option('fuzzers')
  executable('pipe_select_fuzz', 'pipe_select_fuzz.c', dependencies: cli_dep,
             c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
endif
