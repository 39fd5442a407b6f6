restore_core_lib = static_library(
  'restore_core', 'core/events.c', 'core/key_table.c', 'core/write_reader.c',
  dependencies: [archive_core_dep, xxhash_dep.partial_dependency(includes: true, compile_args: true)])
restore_core_dep = declare_dependency(link_with: restore_core_lib, dependencies: archive_core_dep)

restore_lib = static_library(
  'restore', 'archive_reader.c', 'goal.c', 'point_in_time.c', 'replay.c', 'scratch_server.c', 'warnings.c',
  c_args: warm_args,
  dependencies: [archive_dep, restore_core_dep, standby_core_dep])
restore_dep = declare_dependency(link_with: restore_lib, dependencies: [archive_dep, restore_core_dep])

if criterion_dep.found()
  foreach name, source : {'archive_events': 'core/events_test.c', 'timeline': '../archive/core/timeline_test.c'}
    unit = executable(name + '_test', source, dependencies: [restore_core_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'tools'])
  endforeach
endif

if get_option('fuzzers')
  executable('write_reader_fuzz', 'core/write_reader_fuzz.c', dependencies: restore_core_dep,
             c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
endif
