payload_lib = static_library(
  'payload', 'fingerprint.c', 'footprint.c', 'payload.c', 'rdb_keys.c', 'split_rules.c',
  c_args: warm_args,
  dependencies: [base_dep, rdb_dep, resp_reader_dep, schema_dep, resp_dep, series_core_dep, types_dep, config_dep, jsonc_dep, m_dep, xxhash_dep])
payload_dep = declare_dependency(link_with: payload_lib, dependencies: [base_dep, rdb_dep, schema_dep, resp_reader_dep])

if get_option('fuzzers')
  executable('fingerprint_fuzz', 'fingerprint_fuzz.c', dependencies: payload_dep,
             c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
endif

if criterion_dep.found()
  payload_test = executable(
    'payload_test', 'payload_test.c', dependencies: [payload_dep, crypto_dep, criterion_dep])
  test('payload', payload_test, suite: ['unit', 'tools'])
endif
