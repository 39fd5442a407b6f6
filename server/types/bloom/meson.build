bloom_sources = files('bloom_header.c', 'bloom_type.c', 'bloom_value.c')
bloom_lib = static_library(
  'bloom', bloom_sources, 'bloom_options.c', 'bloom_read.c', 'bloom_rows.c', 'bloom_write.c', dependencies: filters_dep)
bloom_dep = declare_dependency(link_with: bloom_lib, dependencies: filters_dep)

if criterion_dep.found()
  unit = executable('bloom_test', 'bloom_test.c', dependencies: [bloom_dep, criterion_dep])
  test('bloom', unit, suite: ['unit', 'types'])
endif
