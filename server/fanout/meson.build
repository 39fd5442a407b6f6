# cluster/ has its own library, above the network.
fanout_core = files('core/coverage.c', 'core/message.c')
fanout_lib = static_library('fanout', fanout_core, 'call.c', 'jobs.c', 'moves.c', 'round.c', 'task.c', dependencies: dispatch_dep)
fanout_dep = declare_dependency(link_with: fanout_lib, dependencies: dispatch_dep)
