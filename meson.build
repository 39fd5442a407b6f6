project(
  'dunlin', 'c',
  version: '0.10.0',
  license: 'BSD-3-Clause',
  meson_version: '>=0.61.0',
  default_options: [
    'c_std=gnu17', 'warning_level=3', 'buildtype=debugoptimized',
    # Everything ends in a program, and only the code of programs lets the compiler inline public functions.
    'b_pie=true', 'b_staticpic=false',
  ],
)

cc = meson.get_compiler('c')
if host_machine.system() != 'linux' or host_machine.endian() != 'little' or cc.sizeof('void *') != 8
  error('Dunlin needs 64-bit little-endian Linux, such as x86-64 or aarch64')
endif
is_portable = get_option('portable')
is_x86_64 = host_machine.cpu_family() == 'x86_64'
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
# Replicas compute what their primary computed, also on another processor: no fused multiply-add, which rounds differently,
# and one kind of char. Both are the default for x86-64-v2.
march = get_option('march') == '' and is_x86_64 ? 'x86-64-v2' : get_option('march')
if march != 'x86-64-v2'
  add_project_arguments('-ffp-contract=off', '-fsigned-char', language: 'c')
endif
# The rows of commands and options are full of pointers. Packed, their relocations take far less resident memory. That needs
# glibc 2.36, which the linker does not check.
is_glibc_old = cc.compiles('#include <features.h>\n_Static_assert(!__GLIBC_PREREQ(2, 36), "");', name: 'glibc before 2.36')
server_link_args = is_portable or is_glibc_old ? [] : cc.get_supported_link_arguments('-Wl,-z,pack-relative-relocs')
# musl takes the default stack size of threads from the program. Its own 128 KB are too few for commands.
server_link_args += cc.get_supported_link_arguments('-Wl,-z,stack-size=8388608')
# Without tests, a release can leave all code generation to the linker.
has_tests = get_option('buildtype') != 'release' or not get_option('unit-tests').disabled()
# A release optimises two kinds of libraries less, which shortens its build. Warm code runs often, but not for each request.
# Cold code runs rarely, or mostly waits.
warm_args = []
cold_args = []
if get_option('buildtype') == 'release'
  add_project_arguments(march == '' ? [] : '-march=' + march, language: 'c')
  # Intel's cores from Skylake to Cascade Lake don't cache a decoded jump that touches a 32-byte boundary. Without padding, the
  # speed of a loop there varies by a third with its address, and so from one build to the next.
  padding_args = cc.first_supported_argument('-Wa,-mbranches-within-32B-boundaries', '-mbranches-within-32B-boundaries')
  add_project_arguments(padding_args, language: 'c')
  add_project_link_arguments(padding_args, language: 'c')
  warm_args = ['-O2']
  cold_args = ['-O1', '-fno-lto']
  # A command passes through a dozen small modules: let the compiler inline across them.
  if cc.get_id() == 'gcc' and has_tests
    # Only the server is linked that way, since tests replace functions with the linker's --wrap.
    add_project_arguments('-flto', '-ffat-lto-objects', language: 'c')
    add_project_link_arguments('-fno-lto', language: 'c')
    server_link_args += ['-flto', '-flto=auto'] # Only the first form takes back -fno-lto.
  elif cc.get_id() == 'gcc'
    add_project_arguments('-flto', language: 'c')
    add_project_link_arguments('-flto=auto', language: 'c')
  endif
else
  add_project_arguments('-DDUNLIN_DEBUG_ASSERTS=1', language: 'c')
endif

root_inc = include_directories('.')

build_advice = 'Run scripts/setup build, or see "Other systems" in docs/reference/platforms.md.'
linkage = is_portable ? {'static': true} : {}
threads_dep = dependency('threads')
ev_dep = cc.find_library('ev', kwargs: linkage)
uring_dep = dependency('liburing', version: '>=2.3', required: get_option('io-uring'), kwargs: linkage)
xxhash_dep = dependency('libxxhash', version: '>=0.8.0', kwargs: linkage) # XXH3 is final since then.
crypto_dep = dependency('libcrypto')
ssl_dep = dependency('openssl', version: '>=3.0') # libssl and libcrypto
zstd_dep = dependency('libzstd', version: '>=1.4.5', kwargs: linkage)
# Debian 12 and 13 name the shared library differently, and one package has to run on both.
utf8proc_dep = dependency('libutf8proc', static: true, required: false)
assert(utf8proc_dep.found(), 'utf8proc is missing. ' + build_advice)
jsonc_dep = dependency('json-c', kwargs: linkage)

# Unless these two are linked in, the server loads them when it needs them (server/base/shared_library.h).
cc.has_header('libstemmer.h', required: true)
stemmer_dep = declare_dependency()
if is_portable or get_option('static-stemmer')
  stemmer_dep = declare_dependency(dependencies: cc.find_library('stemmer', static: true), compile_args: '-DDUNLIN_STATIC_STEMMER')
endif
microhttpd_dep = dependency('libmicrohttpd', kwargs: linkage)
if is_portable
  microhttpd_dep = declare_dependency(dependencies: microhttpd_dep, compile_args: '-DDUNLIN_STATIC_MICROHTTPD')
else
  microhttpd_dep = microhttpd_dep.partial_dependency(compile_args: true, includes: true)
endif

m_dep = cc.find_library('m', required: false)
criterion_dep = dependency('criterion', required: get_option('unit-tests'))
# A cross file may name a program that runs what is built, such as qemu-aarch64.
emulator = meson.is_cross_build() ? find_program('exe_wrapper', required: false) : disabler()
if criterion_dep.found() and meson.is_cross_build() and emulator.found()
  criterion_dep = declare_dependency(
    dependencies: criterion_dep,
    link_whole: static_library(
      'emulated_exec', 'tests/machines/emulated_exec.c', c_args: '-DEMULATOR="@0@"'.format(emulator.full_path())))
endif

# A sanitizer brings an allocator of its own, so jemalloc stays out of such a build.
if get_option('b_sanitize') == 'none'
  jemalloc = dependency('jemalloc', version: '>=5.2.1', required: false)
  assert(jemalloc.found(), 'jemalloc 5.2.1 or later is missing. ' + build_advice)
  # Only a program that has 5.3.0 linked in can turn off its extra page for each large block (server/base/mem.c).
  jemalloc_archive = cc.find_library('jemalloc_pic', dirs: jemalloc.get_variable('libdir'), static: true, required: false)
  if jemalloc_archive.found()
    jemalloc = [jemalloc.partial_dependency(compile_args: true), jemalloc_archive, threads_dep, m_dep, cc.find_library('dl')]
  else
    assert(not is_portable, 'The static jemalloc (libjemalloc_pic.a) is missing. ' + build_advice)
    warning('The static jemalloc (libjemalloc_pic.a) is missing, so values of 16 KB or more take up to a quarter more memory.',
            'Build jemalloc 5.3 and name it in PKG_CONFIG_PATH: see "Other systems" in docs/reference/platforms.md.')
  endif
  jemalloc_dep = declare_dependency(dependencies: jemalloc, compile_args: '-DDUNLIN_JEMALLOC=1')
else
  jemalloc_dep = declare_dependency()
  add_project_arguments('-DDUNLIN_SANITIZED=1', language: 'c')
endif

subdir('server/base')
subdir('server/resp')
subdir('server/structs')
subdir('server/tls')
subdir('server/link_codec')
subdir('server/config')
subdir('server/metrics')
subdir('server/patterns')
subdir('clusterbus')
subdir('server/sentinel/core')
subdir('server/lifecycle/core')
subdir('server/command')
subdir('server/keyspace')
subdir('server/waiting')
subdir('server/journal')
subdir('server/rdb')
subdir('server/index/schema')
subdir('server/index/expression')
subdir('server/index/aggregate')
subdir('server/index/vector')
subdir('server/index')
subdir('server/dispatch')
subdir('server/image')
subdir('server/fanout')
subdir('server/upkeep')
subdir('server/compression')
subdir('server/types')
subdir('server/script')
subdir('server/snapshot')
subdir('server/pubsub')
subdir('server/acl')
subdir('server/audit')
subdir('server/usage')
subdir('server/net')
subdir('server/sharing')
subdir('server/aof')
subdir('server/replication')
subdir('server/cluster')
subdir('server/migration')
subdir('server/standby')
subdir('server/forward')
subdir('server/forward/fanout')
subdir('server/search/catalog')
subdir('server/search')
subdir('server/sentinel')
subdir('server/lifecycle')
subdir('server/observe')
subdir('server/admin')
subdir('server/admin/cluster')
subdir('server/http')
subdir('tools/client')
subdir('tools/payload')
subdir('tools/usage')

# The server without its main function. The checkers load files with it, and are a part of dunlin-server too.
server_deps = [
  base_dep, dispatch_dep, config_dep, keyspace_dep, net_dep, observe_dep, admin_dep, http_dep, lifecycle_dep,
  types_dep, pubsub_dep, script_dep, acl_dep, audit_dep, snapshot_dep, replication_dep, cluster_dep, sentinel_dep, aof_log_dep,
  admin_cluster_dep, catalog_dep, forward_fanout_dep, forward_dep, migration_dep, search_dep, standby_dep,
  compression_dep, usage_dep, lock_order_dep]
server_lib = static_library(
  'server', 'server/core.c', 'server/modes.c', 'server/modules.c', 'server/trial_load.c', dependencies: server_deps)
server_dep = declare_dependency(link_with: server_lib, dependencies: server_deps)

subdir('tools/check')
subdir('server')
subdir('tools')
subdir('scripts/install')
subdir('tests')
