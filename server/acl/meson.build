acl_lib = static_library(
  'acl', 'acl.c', 'acl_commands.c', 'acl_file.c', 'acl_log.c', 'acl_module.c', 'acl_options.c', 'acl_rows.c', 'acl_sharing.c', 'requirepass.c',
  'saved_password.c', 'selector.c', 'text_list.c', 'user.c', 'user_connections.c', 'user_stats.c',
  dependencies: [base_dep, dispatch_dep, config_dep, crypto_dep, pubsub_dep])
acl_dep = declare_dependency(link_with: acl_lib, dependencies: [base_dep, dispatch_dep, config_dep, crypto_dep, pubsub_dep])

if criterion_dep.found()
  foreach name : ['acl', 'grants']
    unit = executable(name + '_test', name + '_test.c', dependencies: [acl_dep, types_dep, pubsub_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'acl'])
  endforeach
endif

if get_option('fuzzers')
  foreach name : ['acl_fuzz', 'user_connections_fuzz']
    executable(name, name + '.c', dependencies: acl_dep, c_args: ['-fsanitize=fuzzer'], link_args: ['-fsanitize=fuzzer'])
  endforeach
endif
