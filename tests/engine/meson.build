# The linker puts points.c in the place of what threads meet at, and reference.c hears of each command: the objects
# that are tested are those of the server.
schedule_wraps = []
foreach name : [
    'pthread_mutex_lock', 'pthread_mutex_unlock', 'pthread_rwlock_rdlock', 'pthread_rwlock_wrlock',
    'pthread_rwlock_unlock', 'pthread_cond_wait', 'pthread_cond_timedwait', 'pthread_cond_clockwait', 'pthread_cond_signal',
    'pthread_cond_broadcast', 'pthread_create', 'pthread_join', 'pthread_detach', 'syscall', 'clock_gettime', 'nanosleep',
    'clock_ticks_per_us', 'getrandom', 'setpriority', 'mem_alloc', 'mem_alloc_zero', 'mem_realloc', 'mem_free',
    'lua_newstate']
  schedule_wraps += '-Wl,--wrap=' + name
endforeach
# The linker would also replace the locks and the clock of a linked-in jemalloc, so these programs take the shared one first.
if get_option('b_sanitize') == 'none'
  schedule_wraps += '-Wl,--push-state,--no-as-needed,-ljemalloc,--pop-state'
endif
reference_wraps = []
foreach name : ['running_exchange', 'dispatch_drop_key', 'dispatch_expire_parts', 'counts_read', 'counts_publish_pending']
  reference_wraps += '-Wl,--wrap=' + name
endforeach

engine_exe = executable(
  'engine_test', 'cache.c', 'engine.c', 'engine_test.c', 'host.c', 'node.c', 'points.c', 'reference.c', 'schedule.c', 'talk.c',
  link_args: schedule_wraps + reference_wraps,
  dependencies: [types_dep, snapshot_dep, script_dep, upkeep_dep, net_dep])
test('engine', engine_exe, suite: 'sim', timeout: 600, is_parallel: false)

scan_exe = executable(
  'engine_scan_test', 'engine.c', 'host.c', 'points.c', 'scan_test.c', 'schedule.c', link_args: schedule_wraps,
  dependencies: [types_dep, snapshot_dep, script_dep, upkeep_dep, net_dep])
test('engine_scan', scan_exe, suite: 'sim', timeout: 120)

image_exe = executable(
  'engine_image_test', 'engine.c', 'host.c', 'image_test.c', 'points.c', 'schedule.c', link_args: schedule_wraps,
  dependencies: [types_dep, snapshot_dep, script_dep, upkeep_dep, net_dep])
test('engine_image', image_exe, suite: 'sim', timeout: 600)

replay_exe = executable(
  'engine_replay_test', 'engine.c', 'follower.c', 'pipeline.c', 'points.c', 'replay_test.c', 'schedule.c', 'talk.c',
  link_args: schedule_wraps, dependencies: [types_dep, snapshot_dep, script_dep, upkeep_dep, net_dep])
test('engine_replay', replay_exe, suite: 'sim', timeout: 600)

executable('replay_bench', 'engine.c', 'follower.c', 'replay_bench.c',
           dependencies: [types_dep, snapshot_dep, script_dep, upkeep_dep, net_dep])

memory_exe = executable('engine_memory_test', 'engine.c', 'memory_test.c', 'talk.c',
                        dependencies: [types_dep, snapshot_dep, script_dep, upkeep_dep, net_dep])
test('engine_memory', memory_exe, suite: 'sim', timeout: 120)

# atomics_test.c steps through x86-64 instructions.
foreach name : (is_x86_64 ? ['atomics', 'cache_lines'] : []) + ['path', 'threads']
  exe = executable('engine_' + name + '_test', 'engine.c', 'pipeline.c', name + '_test.c',
                   dependencies: [types_dep, snapshot_dep, script_dep, upkeep_dep, net_dep])
  test('engine_' + name, exe, suite: 'unit', timeout: 120)
endforeach

executable('threads_bench', 'engine.c', 'pipeline.c', 'threads_bench.c',
           link_args: ['-Wl,--wrap=network_before_replies', '-Wl,--wrap=network_set_gate'],
           dependencies: [types_dep, snapshot_dep, script_dep, upkeep_dep, net_dep, aof_log_dep])
