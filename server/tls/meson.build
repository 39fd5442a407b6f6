tls_lib = static_library(
  'tls', 'certificate.c', 'context.c', 'socket_bio.c', 'stream.c', dependencies: [base_dep, ssl_dep])
tls_dep = declare_dependency(link_with: tls_lib, dependencies: [base_dep, ssl_dep])

if criterion_dep.found()
  # Keys and certificates are made anew for each build, so none that anybody could trust is in the tree.
  tls_test_files = custom_target(
    'tls_test_files', output: 'certificates', build_by_default: true,
    command: ['/usr/bin/python3', files('../../tests/system/tls_files.py'), '@OUTPUT@'],
    depend_files: files('../../scripts/certificates.py'))
  tls_test = executable('tls_test', 'tls_test.c', dependencies: [tls_dep, criterion_dep])
  test('tls', tls_test, suite: ['unit', 'tls'], depends: tls_test_files,
       env: {'DUNLIN_TLS_FILES': meson.current_build_dir() / 'certificates'})
endif
