base_lib = static_library(
  'base',
  'async_file.c', 'bytes.c', 'cgroup.c', 'check.c', 'clock.c', 'cpu_quota.c', 'cpus.c', 'crc.c', 'disk.c', 'disk_fault.c', 'fair_shares.c', 'fault_stack.c', 'glob.c', 'grisu.c', 'ledger.c', 'log.c', 'log_file.c', 'log_line.c', 'lost_folder.c', 'mem.c', 'mem_arenas.c', 'mem_copy.c', 'mem_mover.c', 'mem_reuse.c', 'mem_trim.c', 'mem_watch.c', 'memory_limit.c', 'merge_sort.c', 'name_set.c', 'number.c', 'rng.c',
  'pressure/brake.c', 'pressure/pace.c', 'pressure/pressure.c', 'pressure/rules.c', 'shared_library.c',
  'cpu_throttle.c', 'lock_order.c', 'readiness.c',
  'slot_label.c', 'slot_set.c', 'slot_tag.c', 'spill_file.c', 'standard_files.c', 'standby.c', 'status.c', 'buffer.c', 'lock.c', 'turn.c', 'background.c', 'syscall_filter.c', 'temp_file.c', 'thread.c', 'text.c', 'thread_group.c', 'unsharded.c', 'utf8.c', 'words.c',
  include_directories: root_inc, dependencies: [threads_dep, jemalloc_dep])
base_dep = declare_dependency(
  link_with: base_lib, include_directories: root_inc,
  dependencies: [threads_dep, jemalloc_dep, m_dep])

# A program with this dependency counts its locks (lock_depth.h), and checks their order except in a release build (lock_order.h).
# Link-time optimisation would not see that the wrappers are called.
wraps = []
foreach name : ['mutex_lock', 'mutex_trylock', 'mutex_unlock', 'rwlock_rdlock', 'rwlock_wrlock', 'rwlock_unlock']
  wraps += '-Wl,--wrap=pthread_' + name
endforeach
lock_order_dep = declare_dependency(
  link_whole: static_library('lock_order_wrap', 'lock_order_wrap.c', c_args: '-fno-lto', include_directories: root_inc),
  link_args: wraps)

# Link-time optimisation would merge its constructor with code for the newer processor.
processor_check_lib = static_library('processor_check', 'processor_check.c', c_args: '-fno-lto')
relocations_lib = static_library('relocations', 'relocations.c', c_args: '-fno-lto')

commit_c = vcs_tag(
  command: ['sh', meson.project_source_root() / 'scripts/commit'], input: 'commit.c.in', output: 'commit.c',
  fallback: '00000000:0')
commit_dep = declare_dependency(link_with: static_library('commit', commit_c, include_directories: root_inc))

if criterion_dep.found()
  foreach name : ['async_file', 'base', 'cgroup', 'cpus', 'disk', 'ledger', 'lock', 'log', 'log_line', 'mem_mover', 'mem_reuse', 'mem_watch', 'merge_sort', 'number', 'slot_label', 'slot_set', 'spill_file', 'text', 'thread', 'unsharded', 'utf8', 'varint', 'words']
    unit = executable(name + '_test', name + '_test.c', dependencies: [base_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'base'])
  endforeach
  foreach name : ['cpu_throttle', 'lock_order']
    unit = executable(name + '_test', name + '_test.c', dependencies: [base_dep, lock_order_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'base'])
  endforeach
  unit = executable('pressure_test', 'pressure/pace_test.c', 'pressure/rules_test.c', 'pressure/simulation_test.c', dependencies: [base_dep, criterion_dep])
  test('pressure', unit, suite: ['unit', 'base'])
endif

if get_option('fuzzers')
  foreach name : ['cgroup_fuzz', 'slot_label_fuzz', 'standby_fuzz', 'text_fuzz']
    executable(name, name + '.c', dependencies: base_dep, c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
  endforeach
endif
