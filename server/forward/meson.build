forward_deps = [acl_dep, cluster_dep, config_dep, dispatch_dep, net_dep, replication_dep, script_dep]
forward_lib = static_library(
  'forward', 'forward_module.c', 'lanes.c', 'merge.c', 'mux.c', 'pipeline.c', 'policy.c', 'reply_end.c', 'route.c',
  'scripts.c', 'stream_settings.c', 'streams.c', 'tunnel.c', dependencies: forward_deps)
forward_dep = declare_dependency(link_with: forward_lib, dependencies: forward_deps)

# The decoders, which need no server.
forward_codecs = files('merge.c', 'mux.c', 'reply_end.c', 'stream_settings.c')
if criterion_dep.found()
  foreach name : ['merge', 'mux', 'reply_end']
    unit = executable(name + '_test', name + '_test.c', forward_codecs, dependencies: [base_dep, resp_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'forward'])
  endforeach
endif

if get_option('fuzzers')
  foreach name : ['merge', 'mux', 'reply_end', 'stream_settings']
    executable(name + '_fuzz', name + '_fuzz.c', forward_codecs, dependencies: [base_dep, resp_dep],
               c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
  endforeach
endif
