# Lua's static library, so that the linker can send some of its calls to lua_strings.c and lua_tables.c.
lua_dir = get_option('lua-dir')
lua_advice = 'Run scripts/setup build. If this system has no such package, build Lua 5.1.5 and name it in -Dlua-dir: '
lua_advice += 'see "Other systems" in docs/reference/platforms.md.'
if lua_dir == ''
  lua_package = dependency('lua5.1', 'lua-5.1', 'lua51', version: '>=5.1.5', required: false) # Distributions differ in the name.
  assert(lua_package.found(), 'Lua 5.1.5 is missing. ' + lua_advice)
  lua_headers = lua_package.partial_dependency(includes: true, compile_args: true)
  lua_library = cc.find_library(lua_package.name(), static: true, dirs: lua_package.get_variable('libdir'), required: false)
else
  lua_headers = declare_dependency(compile_args: '-I' + lua_dir)
  lua_library = cc.find_library('lua', static: true, dirs: lua_dir, required: false)
endif
assert(lua_library.found(), 'The static library of Lua 5.1 is missing. ' + lua_advice)
if not meson.is_cross_build()
  lua_probe = cc.run(files('lua_probe.c'), dependencies: [lua_headers, lua_library, m_dep], name: 'patched Lua 5.1')
  assert(lua_probe.compiled() and lua_probe.returncode() == 0, 'This is not Lua 5.1 with the fix of CVE-2014-5461. ' + lua_advice)
endif
lua_dep = declare_dependency(
  dependencies: [lua_headers, lua_library, m_dep],
  link_args: '-Wl,--wrap=luaS_newlstr,--wrap=luaH_set,--wrap=luaH_setnum')

script_lib = static_library(
  'script', 'bits.c', 'block_cache.c', 'bytecode.c', 'cache.c', 'concurrency.c', 'conversions.c',
  'debugger.c', 'debugger_session.c', 'digest_map.c', 'engine.c', 'function_commands.c',
  'interpreter.c', 'json.c', 'json_decode.c', 'key_analysis.c', 'libraries.c',
  'library.c', 'library_interpreter.c', 'library_sharing.c', 'lua_strings.c', 'lua_tables.c', 'memory.c', 'messagepack.c', 'old_value.c', 'packing.c', 'patterns.c', 'redis_library.c', 'sandbox.c', 'script_commands.c', 'script_module.c', 'source_text.c', 'undo.c', 'values.c',
  dependencies: [dispatch_dep, generic_dep, image_dep, index_dep, rdb_dep, lua_dep, crypto_dep, m_dep, xxhash_dep.partial_dependency(includes: true, compile_args: true)])
script_dep = declare_dependency(
  link_with: script_lib, dependencies: [dispatch_dep, lua_dep])

if criterion_dep.found()
  unit = executable('hostile_test', 'hostile_test.c', dependencies: [script_dep, criterion_dep])
  test('hostile', unit, suite: ['unit', 'script'], timeout: 600)
  foreach name : ['block_cache', 'key_analysis', 'lua_strings', 'source_text']
    unit = executable(name + '_test', name + '_test.c', dependencies: [script_dep, criterion_dep])
    test(name, unit, suite: ['unit', 'script'])
  endforeach
endif

# The decoder is compiled again, so that the fuzzer sees its branches.
if get_option('fuzzers')
  executable(
    'libraries_fuzz', 'libraries_fuzz.c', 'libraries.c', 'library.c', 'library_interpreter.c', dependencies: [script_dep, rdb_dep],
    c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
endif

# For the compilation database, which clang-tidy reads.
executable('lua_probe', 'lua_probe.c', dependencies: [lua_headers, lua_library, m_dep], build_by_default: false)
