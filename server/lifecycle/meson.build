lifecycle_lib = static_library(
  'lifecycle', 'crash.c', 'lifecycle.c', 'lifecycle_module.c', 'memory_check.c', 'oom_score.c', 'options.c', 'process.c', 'program.c', 'shutdown.c', 'stop_record.c', 'stored_data.c', 'supervisor.c', 'system_check.c', 'title.c',
  c_args: [cold_args, cc.has_function('backtrace', prefix: '#include <execinfo.h>') ? [] : '-DDUNLIN_NO_BACKTRACE'],
  dependencies: [aof_log_dep, audit_dep, cluster_dep, commit_dep, config_dep, net_dep, replication_dep, snapshot_dep, startup_dep])
lifecycle_dep = declare_dependency(link_with: lifecycle_lib, dependencies: [aof_log_dep, audit_dep, cluster_dep, config_dep, net_dep, replication_dep, snapshot_dep])

if criterion_dep.found()
  foreach name : ['shutdown', 'startup']
    unit = executable(name + '_test', 'core' / name + '_test.c', dependencies: [startup_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'lifecycle'])
  endforeach
  foreach name : ['crash', 'memory_check', 'title']
    unit = executable(name + '_test', name + '_test.c', dependencies: [lifecycle_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'lifecycle'])
  endforeach
endif
