tdigest_sources = files('tdigest_estimate.c', 'tdigest_type.c', 'tdigest_value.c')
tdigest_deps = [sketch_bytes_dep, m_dep]
tdigest_lib = static_library('tdigest', tdigest_sources, 'tdigest_commands.c', 'tdigest_rows.c', dependencies: tdigest_deps)
tdigest_dep = declare_dependency(link_with: tdigest_lib, dependencies: tdigest_deps)

if criterion_dep.found()
  unit = executable('tdigest_test', 'tdigest_test.c', dependencies: [tdigest_dep, criterion_dep])
  test('tdigest', unit, suite: ['unit', 'types'])
endif
