# scripts/bench runs this program, too.
scale_exe = executable('scale_test', 'scale/model.c', 'scale/scale_test.c', dependencies: clusterbus_dep)
test('sim-scale', scale_exe, suite: 'sim', timeout: 300)

if not has_tests
  subdir_done()
endif

sim_sources = files(
  'acknowledged.c', 'checks.c', 'clients.c', 'confirmed.c', 'digest.c', 'disk.c', 'faults.c', 'incumbents.c', 'key_moves.c', 'lasting.c',
  'load.c', 'machine.c', 'maintenance.c', 'moves.c', 'network.c', 'operator.c', 'promise.c', 'server.c', 'sim.c', 'stops.c')

# In one piece with the bus: most of its time goes into small functions that call each other.
sim_flags = cc.get_id() == 'gcc' and get_option('b_sanitize') == 'none' ? ['-O3', '-flto=2'] : []
sim_exe = executable('sim_test', 'sim_test.c', sim_sources, migration_core_sources, startup_sources, clusterbus_sources, dependencies: base_dep,
                     c_args: sim_flags, link_args: sim_flags)
# One process for each test, and the longest first, so that no core waits for another.
test('sim-large', sim_exe, suite: ['sim', 'deep'], timeout: 600, priority: 2,
     env: ['DUNLIN_SIM_WORKERS=1', 'DUNLIN_SIM_ONLY=large', 'DUNLIN_SIM_COUNT=1'])
test('sim', sim_exe, suite: 'sim', timeout: 600, priority: 1, env: ['DUNLIN_SIM_WORKERS=1', 'DUNLIN_SIM_LARGE=0'])

# Each incident of sim_test.c, repeatedly.
foreach incident : ['power-cut', 'lost-folder', 'lost-data', 'lost-log-files', 'lost-minority', 'moved-replica',
    'failovers-in-a-row', 'missed-epoch', 'lost-primaries', 'forgotten-node', 'moved-slots', 'half-moved-slot', 'new-addresses']
  test('sim-' + incident, sim_exe, suite: 'sim', timeout: 180, priority: 1,
       env: ['DUNLIN_SIM_WORKERS=1', 'DUNLIN_SIM_ONLY=' + incident, 'DUNLIN_SIM_COUNT=6'])
endforeach

# Faults that last. These seeds are fixed, since no time limit holds for every sequence of lost packets.
foreach kind, count : {'sick-node': '100', 'bad-links': '60', 'overload': '30', 'full-links': '60', 'large-values': '30',
    'throttled': '30', 'short-cuts': '30', 'blocked-port': '20'}
  test('sim-' + kind, sim_exe, suite: 'sim', timeout: 300, priority: 1,
       env: ['DUNLIN_SIM_WORKERS=1', 'DUNLIN_SIM_ONLY=' + kind, 'DUNLIN_SIM_COUNT=' + count])
endforeach

# Every set of cut links among six nodes.
cuts_exe = executable(
  'cuts_test', 'cuts_test.c', sim_sources, startup_sources, objects: migration_lib.extract_objects(migration_core_sources),
  dependencies: clusterbus_dep)
test('sim-cuts', cuts_exe, suite: 'sim', timeout: 600, env: ['DUNLIN_CUTS_EVERY=101'])
test('sim-all-cuts', cuts_exe, suite: ['sim', 'deep'], timeout: 3600, priority: 2)

# Each scenario is a test: see scenario.h.
scenario_exe = executable(
  'scenario_test', 'scenario.c', 'scenario_test.c', sim_sources, startup_sources, objects: migration_lib.extract_objects(migration_core_sources),
  dependencies: clusterbus_dep)
foreach scenario : [
    'auto-gossip', 'auto-few-primaries', 'auto-confirmed',
    'election', 'refused-connections', 'two-replicas', 'partition', 'no-majority', 'manual-failover', 'late-result', 'takeover',
    'many-at-once', 'silent-machine', 'two-of-three', 'old-data', 'moved-slot', 'slot-as-a-whole', 'slot-collision', 'epoch-collision',
    'unheard-epoch', 'unheard-import', 'replica-migration', 'refused-commands', 'messages',
    'alert', 'cut-off-pair', 'back-in-office', 'new-cluster', 'new-cluster-slow-disks', 'large-new-cluster', 'spare-shard', 'new-addresses', 'firewall', 'firewall-and-acks',
    'log-founding', 'log-two-of-three', 'log-new-voters', 'log-one-shard', 'log-lost-zone', 'log-second-death', 'log-other-server', 'log-takeover',
    'log-returning-site', 'log-surviving-primary', 'log-early-takeover', 'log-refusals', 'log-two-rooms',
    'log-replicas-stop', 'log-primaries-stop', 'log-many-stop', 'log-stop-beside-death',
    'log-shrinking', 'log-forgotten-primary', 'log-restore',
    'log-lost-file', 'log-lost-file-after-election', 'log-third-node', 'log-returning-zone', 'log-cut-link',
    'log-cut-primaries', 'log-backed-primary', 'log-backed-primary-returns', 'log-unreached-backer',
    'log-irreplaceable-primary', 'log-needed-replica', 'log-slow-replica', 'log-all-slow', 'log-all-slow-return',
    'log-slow-last-replica', 'slow-primary', 'slow-primary-stays', 'slow-successor', 'large-packets',
    'slow-disks', 'slow-voters', 'slow-disk-power-cut', 'hung-disk', 'log-slow-disks',
    'hand-over', 'log-hand-over', 'failed-replica', 'log-failed-replica', 'log-failed-replica-dump']
  test('scenario-' + scenario, scenario_exe, args: files(scenario + '.scenario'), suite: 'sim')
endforeach

# docs/internals/spec/cluster-bus.md (12.2) names tests that exist.
test('cluster-bus-rules', find_program('../../scripts/rules.py'), suite: ['unit', 'clusterbus'])
