topk_sources = files('topk_type.c', 'topk_value.c')
topk_deps = [sketch_bytes_dep, m_dep]
topk_lib = static_library('topk', topk_sources, 'topk_commands.c', 'topk_rows.c', dependencies: topk_deps)
topk_dep = declare_dependency(link_with: topk_lib, dependencies: topk_deps)
