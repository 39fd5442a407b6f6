suggestions_sources = files('completion.c', 'lexicon.c', 'suggestions_type.c')
suggestions_deps = [dispatch_dep, image_dep, rdb_dep, m_dep, utf8proc_dep]
suggestions_lib = static_library('suggestions', suggestions_sources, 'suggestions_commands.c', dependencies: suggestions_deps)
suggestions_dep = declare_dependency(link_with: suggestions_lib, dependencies: suggestions_deps)

if get_option('fuzzers')
  executable(
    'suggestions_fuzz', 'suggestions_fuzz.c', suggestions_sources, dependencies: suggestions_deps,
    c_args: '-fsanitize=fuzzer', link_args: '-fsanitize=fuzzer')
endif
