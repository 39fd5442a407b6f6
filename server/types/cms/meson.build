cms_sources = files('cms_type.c', 'cms_value.c')
cms_deps = [sketch_bytes_dep, m_dep]
cms_lib = static_library('cms', cms_sources, 'cms_commands.c', 'cms_rows.c', dependencies: cms_deps)
cms_dep = declare_dependency(link_with: cms_lib, dependencies: cms_deps)
