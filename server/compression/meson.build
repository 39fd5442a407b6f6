compression_lib = static_library(
  'compression', 'batch.c', 'compression_module.c', 'compressor.c', 'encoder.c', 'estimate.c', 'hints.c',
  'loading.c', 'round.c', 'training.c',
  dependencies: [dispatch_dep, zstd_dep])
compression_dep = declare_dependency(link_with: compression_lib, dependencies: [dispatch_dep, upkeep_dep, zstd_dep])

if criterion_dep.found()
  unit = executable('encoder_test', 'encoder_test.c', dependencies: [compression_dep, criterion_dep])
  test('encoder', unit, suite: ['unit', 'compression'])
endif
