upkeep_lib = static_library(
  'upkeep', 'budget_upkeep.c', 'container.c', 'defrag.c', 'deletion.c', 'eviction.c', 'expiry.c', 'stale_keys.c', 'upkeep_module.c', 'victims.c',
  dependencies: dispatch_dep)
upkeep_dep = declare_dependency(link_with: upkeep_lib, dependencies: dispatch_dep)

if criterion_dep.found()
  unit = executable('upkeep_test', 'upkeep_test.c', dependencies: [upkeep_dep, criterion_dep])
  test('upkeep', unit, suite: ['unit', 'upkeep'])
endif
