archive_core_lib = static_library(
  'archive_core',
  'core/clock_steps.c',
  'core/format.c',
  'core/gap_finder.c',
  'core/recordings.c',
  'core/segmenter.c',
  'core/timeline.c',
  c_args: warm_args,
  dependencies: [base_dep, cluster_plan_dep, resp_dep, zstd_dep])
archive_core_dep = declare_dependency(link_with: archive_core_lib, dependencies: [base_dep, cluster_plan_dep, resp_dep])

archive_lib = static_library(
  'archive', 'archiver.c', 'copy_command.c', 'folder.c', 'group.c', 'lock.c', 'log_files.c', 'nodes.c',
  'record.c', 'retention.c', 'sentinels.c', 'snapshots.c', 'upkeep.c',
  c_args: warm_args,
  dependencies: [archive_core_dep, cluster_source_dep])
archive_dep = declare_dependency(link_with: archive_lib, dependencies: [archive_core_dep, cluster_executor_dep])

if criterion_dep.found()
  foreach name : ['recordings', 'segmenter']
    unit = executable(name + '_test', 'core/' + name + '_test.c', dependencies: [archive_core_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'tools'])
  endforeach
endif
