aggregate_sources = files(
  'clauses.c', 'exact_sum.c', 'fusion.c', 'aggregation.c', 'plan.c', 'reducers.c', 'top_rows.c', 'value_set.c', 'workspace.c')
aggregate_lib = static_library('aggregate', aggregate_sources, dependencies: [expression_dep, schema_dep])
aggregate_dep = declare_dependency(link_with: aggregate_lib, dependencies: [expression_dep, schema_dep])

if criterion_dep.found()
  unit = executable('aggregation_test', 'aggregation_test.c', dependencies: [aggregate_dep, criterion_dep])
  test('aggregate', unit, suite: ['unit', 'index'])
endif

if get_option('fuzzers')
  executable(
    'aggregate_fuzz', 'aggregate_fuzz.c', aggregate_sources, expression_sources, dependencies: [expression_needs, schema_dep],
    c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
endif
