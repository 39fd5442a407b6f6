rdb_sources = files(
  'compression_pace.c',
  'rdb_array.c', 'rdb_blob.c', 'rdb_check.c', 'rdb_commands.c', 'rdb_commands_stream.c', 'rdb_dialect.c', 'rdb_dump.c',
  'rdb_file.c', 'rdb_lzf.c', 'rdb_module.c', 'rdb_reader.c', 'rdb_stream_node.c', 'rdb_unreadable.c', 'rdb_writer.c')
rdb_lib = static_library(
  'rdb', rdb_sources,
  dependencies: [base_dep, resp_dep, listpack_dep, intset_dep, xxhash_dep])
rdb_dep = declare_dependency(
  link_with: rdb_lib, dependencies: [base_dep, resp_dep, listpack_dep, intset_dep, xxhash_dep])

if criterion_dep.found()
  unit = executable(
    'rdb_test', 'compression_pace_test.c', 'rdb_check_test.c', 'rdb_commands_test.c', 'rdb_lzf_test.c', 'rdb_test.c', 'rdb_fuzz.c',
    dependencies: [rdb_dep, criterion_dep, cc.find_library('lzf')])
  test('rdb', unit, suite: ['unit', 'rdb'])
  unit = executable(
    'rdb_samples_test', 'rdb_samples_test.c', 'rdb_fuzz.c',
    dependencies: [rdb_dep, criterion_dep, jsonc_dep, crypto_dep])
  test(
    'rdb_samples', unit, suite: ['unit', 'rdb'],
    env: {'DUNLIN_TEST_DATA': meson.project_source_root() / 'tests' / 'data'})
endif

# The decoders are compiled again, so that the fuzzer sees their branches.
if get_option('fuzzers')
  executable(
    'rdb_fuzz', 'rdb_fuzz.c', rdb_sources, files('../structs/listpack.c', '../structs/intset.c'),
    dependencies: [base_dep, resp_dep, xxhash_dep], c_args: '-fsanitize=fuzzer',
    link_args: '-fsanitize=fuzzer')
endif
