schema_sources = files(
  'definitions.c', 'definitions_commands.c', 'definitions_rdb.c', 'draft.c',
  'schema.c', 'schema_info.c', 'schema_parse.c', 'schema_rdb.c')
schema_deps = [base_dep, resp_dep, rdb_dep, utf8proc_dep]
schema_lib = static_library('schema', schema_sources, dependencies: schema_deps)
schema_dep = declare_dependency(link_with: schema_lib, dependencies: schema_deps)
