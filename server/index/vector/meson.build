# GCC vectorises loops of unknown length only when it is asked to.
vector_lib = static_library(
  'vector', 'kernels.c', 'space.c', 'vector_index.c', 'vector_search.c', dependencies: [hnsw_dep, schema_dep],
  c_args: cc.get_supported_arguments('-ftree-vectorize', '-ffp-contract=off'))
vector_dep = declare_dependency(link_with: vector_lib, dependencies: [hnsw_dep, schema_dep])

if criterion_dep.found()
  unit = executable('vector_index_test', 'vector_index_test.c', dependencies: [vector_dep, criterion_dep])
  test('vector_index', unit, suite: ['unit', 'index'], timeout: 120)
endif
