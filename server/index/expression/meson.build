expression_sources = files('expression.c', 'functions.c', 'parser.c', 'value.c', 'value_codec.c')
expression_needs = [arena_dep, geohash_dep, xxhash_dep.partial_dependency(includes: true, compile_args: true)]
expression_lib = static_library('expression', expression_sources, dependencies: expression_needs)
expression_dep = declare_dependency(link_with: expression_lib, dependencies: expression_needs)

if criterion_dep.found()
  unit = executable('expression_test', 'expression_test.c', dependencies: [expression_dep, criterion_dep])
  test('expression', unit, suite: ['unit', 'index'])
endif

if get_option('fuzzers')
  executable(
    'expression_fuzz', 'expression_fuzz.c', expression_sources, dependencies: expression_needs,
    c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
endif
