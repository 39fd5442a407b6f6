schema_sources = files(
  'definitions.c', 'definitions_commands.c', 'definitions_rdb.c', 'definitions_table.c', 'draft.c',
  'schema.c', 'schema_info.c', 'schema_parse.c', 'schema_rdb.c')
schema_deps = [base_dep, resp_dep, rdb_dep, utf8proc_dep]
schema_lib = static_library('schema', schema_sources, c_args: warm_args, dependencies: schema_deps)
schema_dep = declare_dependency(link_with: schema_lib, dependencies: schema_deps)

if criterion_dep.found()
  unit = executable('schema_test', 'definitions_test.c', 'schema_test.c', dependencies: [schema_dep, criterion_dep])
  test('schema', unit, suite: ['unit', 'index'], env: {'DUNLIN_TEST_DATA': meson.project_source_root() / 'tests' / 'data'})
endif

if get_option('fuzzers')
  executable(
    'schema_fuzz', 'schema_fuzz.c', schema_sources, dependencies: schema_deps,
    c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
endif
