cuckoo_sources = files('cuckoo_header.c', 'cuckoo_type.c', 'cuckoo_value.c')
cuckoo_lib = static_library(
  'cuckoo', cuckoo_sources, 'cuckoo_options.c', 'cuckoo_read.c', 'cuckoo_rows.c', 'cuckoo_write.c', dependencies: filters_dep)
cuckoo_dep = declare_dependency(link_with: cuckoo_lib, dependencies: filters_dep)

if criterion_dep.found()
  unit = executable('cuckoo_test', 'cuckoo_test.c', dependencies: [cuckoo_dep, criterion_dep])
  test('cuckoo', unit, suite: ['unit', 'types'])
endif
