config_lib = static_library(
  'config',
  'bytes_option.c', 'config.c', 'value.c', 'includes.c', 'load.c', 'set.c', 'rewrite.c', 'describe.c', 'file.c', 'file_writer.c',
  'foreign_options.c', 'foreign_search_options.c', 'loadmodule.c', 'redis_version.c',
  c_args: cold_args,
  dependencies: base_dep)
config_dep = declare_dependency(link_with: config_lib, dependencies: base_dep)

if criterion_dep.found()
  unit = executable('config_test', 'config_test.c', dependencies: [config_dep, criterion_dep])
  test('config', unit, suite: ['unit', 'config'])
endif

if get_option('fuzzers')
  # The sources are compiled in: a library without the fuzzer's instrumentation would teach it
  # nothing.
  executable(
    'config_fuzz', 'config_fuzz.c', 'bytes_option.c', 'config.c', 'value.c', 'includes.c', 'load.c', 'set.c', 'rewrite.c', 'describe.c', 'file.c',
    'foreign_options.c', 'loadmodule.c', '../base/words.c',
    dependencies: base_dep,
    c_args: ['-fsanitize=fuzzer,address,undefined'],
    link_args: ['-fsanitize=fuzzer,address,undefined'])
endif
