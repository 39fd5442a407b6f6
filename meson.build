project(
  'dunlin', 'c',
  version: '0.2.0',
  license: 'BSD-3-Clause',
  meson_version: '>=1.0.0',
  default_options: [
    'c_std=gnu17', 'warning_level=3', 'buildtype=debugoptimized',
    # Everything ends in a program, and only the code of programs lets the compiler inline public functions.
    'b_pie=true', 'b_staticpic=false',
  ],
)

cc = meson.get_compiler('c')
add_project_arguments(
  '-D_GNU_SOURCE',
  '-DDUNLIN_VERSION="@0@"'.format(meson.project_version()),
  cc.get_supported_arguments(
    '-Wconversion', '-Wno-sign-conversion', '-Wshadow', '-Wstrict-prototypes',
    '-Wmissing-prototypes', '-Wvla', '-Wno-gnu-zero-variadic-macro-arguments',
    '-Wno-gnu-statement-expression', '-Wno-pedantic', '-fno-strict-aliasing',
    '-fno-omit-frame-pointer'),
  language: 'c')
# Small structs are cleared and copied on the way of every command. The string instructions that GCC picks for them take
# some thirty cycles to start.
add_project_arguments(
  cc.get_supported_arguments(
    '-mmemset-strategy=unrolled_loop:256:noalign,libcall:-1:noalign',
    '-mmemcpy-strategy=unrolled_loop:256:noalign,libcall:-1:noalign'),
  language: 'c')
# The rows of commands and options are full of pointers. Packed, their relocations take far less resident memory.
server_link_args = cc.get_supported_link_arguments('-Wl,-z,pack-relative-relocs')
if get_option('buildtype') == 'release'
  add_project_arguments('-march=' + get_option('march'), language: 'c')
  # A command passes through a dozen small modules: let the compiler inline across them. Only the server is linked
  # that way, since tests replace functions with the linker's --wrap.
  if cc.get_id() == 'gcc'
    add_project_arguments('-flto', '-ffat-lto-objects', language: 'c')
    add_project_link_arguments('-fno-lto', language: 'c')
    server_link_args += ['-flto', '-flto=auto'] # Only the first form takes back -fno-lto.
  endif
else
  add_project_arguments('-DDUNLIN_DEBUG_ASSERTS=1', language: 'c')
endif

root_inc = include_directories('.')

threads_dep = dependency('threads')
ev_dep = cc.find_library('ev')
uring_dep = dependency('liburing', version: '>=2.3')
xxhash_dep = dependency('libxxhash')
crypto_dep = dependency('libcrypto')
ssl_dep = dependency('openssl', version: '>=3.0') # libssl and libcrypto
lzf_dep = cc.find_library('lzf')
jsonc_dep = dependency('json-c')
systemd_dep = dependency('libsystemd')
# Loaded when it is needed (server/http/http_library.h).
microhttpd_headers_dep = dependency('libmicrohttpd').partial_dependency(compile_args: true, includes: true)
m_dep = cc.find_library('m', required: false)
criterion_dep = dependency('criterion', required: get_option('unit-tests'))

# A sanitizer brings an allocator of its own, so jemalloc stays out of such a build.
if get_option('b_sanitize') == 'none'
  jemalloc_dep = declare_dependency(
    dependencies: dependency('jemalloc'), compile_args: '-DDUNLIN_JEMALLOC=1')
else
  jemalloc_dep = declare_dependency()
  add_project_arguments('-DDUNLIN_SANITIZED=1', language: 'c')
endif

subdir('server/base')
subdir('server/resp')
subdir('server/structs')
subdir('server/tls')
subdir('server/config')
subdir('server/metrics')
subdir('clusterbus')
subdir('server/sentinel/core')
subdir('server/command')
subdir('server/keyspace')
subdir('server/waiting')
subdir('server/journal')
subdir('server/rdb')
subdir('server/dispatch')
subdir('server/upkeep')
subdir('server/script')
subdir('server/snapshot')
subdir('server/types')
subdir('server/pubsub')
subdir('server/acl')
subdir('server/net')
subdir('server/aof')
subdir('server/replication')
subdir('server/cluster')
subdir('server/sentinel')
subdir('server/lifecycle')
subdir('server/observe')
subdir('server/admin')
subdir('server/http')
subdir('tools/check')
subdir('server')
subdir('tools')
subdir('tests')
