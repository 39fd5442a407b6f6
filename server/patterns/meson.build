patterns_lib = static_library(
  'patterns', 'inference.c', 'key_sample.c', 'overlap.c', 'pattern_list.c', 'pattern_merge.c', 'redaction.c', 'tally.c',
  'tokens.c', 'words.c',
  dependencies: [base_dep, m_dep])
patterns_dep = declare_dependency(link_with: patterns_lib, dependencies: [base_dep, m_dep])

if criterion_dep.found()
  unit = executable('patterns_test', 'patterns_test.c', dependencies: [patterns_dep, criterion_dep])
  test('patterns', unit, suite: ['unit', 'patterns'])
endif

if get_option('fuzzers')
  executable(
    'patterns_fuzz', 'patterns_fuzz.c', dependencies: patterns_dep, c_args: ['-fsanitize=fuzzer'], link_args: ['-fsanitize=fuzzer'])
endif
