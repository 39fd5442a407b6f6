net_lib = static_library(
  'net', 'acceptor.c', 'balance.c', 'busy.c', 'certificates.c', 'client.c', 'client_commands.c', 'client_filter.c', 'client_memory.c', 'client_tracking.c',
  'connection_commands.c', 'connection_rows.c', 'descriptors.c', 'disconnect.c', 'greeter.c', 'held_replies.c', 'host.c',
  'idle_timeout.c', 'link.c', 'listeners.c', 'loop.c', 'network.c', 'network_module.c',
  'network_options.c', 'resolver.c', 'resp_client.c', 'ring.c', 'secure_stream.c', 'socket.c', 'tls_metrics.c', 'tls_options.c', 'transport.c',
  dependencies: [base_dep, dispatch_dep, resp_dep, resp_reader_dep, acl_dep, blob_dep, ev_dep, pubsub_dep, tls_dep, uring_dep,
    xxhash_dep.partial_dependency(includes: true, compile_args: true)])
net_dep = declare_dependency(
  link_with: net_lib, dependencies: [base_dep, dispatch_dep, resp_dep, resp_reader_dep, acl_dep, blob_dep, ev_dep, pubsub_dep, tls_dep, uring_dep])

if criterion_dep.found()
  resp_client_test = executable(
    'resp_client_test', 'resp_client_test.c', 'resp_client.c', dependencies: [resp_dep, resp_reader_dep, criterion_dep])
  test('resp_client', resp_client_test, suite: ['unit', 'net'])
  link_test = executable('link_test', 'link_test.c', dependencies: [net_dep, criterion_dep])
  test('link', link_test, suite: ['unit', 'net'], depends: tls_test_files,
       env: {'DUNLIN_TLS_FILES': meson.project_build_root() / 'server' / 'tls' / 'certificates'})
  socket_test = executable('socket_test', 'socket_test.c', 'socket.c', dependencies: [base_dep, criterion_dep])
  test('socket', socket_test, suite: ['unit', 'net'])
endif
