subdir('sim')
if has_tests
  subdir('world')
  subdir('engine')
  subdir('sentinel_sim')
endif
if get_option('fuzzers')
  subdir('fuzz')
endif
