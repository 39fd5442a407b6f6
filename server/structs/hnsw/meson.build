hnsw_lib = static_library('hnsw', 'graph.c', 'vectors.c', dependencies: leaf_tree_dep)
hnsw_dep = declare_dependency(link_with: hnsw_lib, dependencies: leaf_tree_dep)

if criterion_dep.found()
  unit = executable('hnsw_test', 'graph_test.c', dependencies: [hnsw_dep, criterion_dep])
  test('hnsw', unit, suite: ['unit', 'structs'])
endif
