startup_lib = static_library('startup', 'startup.c', dependencies: base_dep)
startup_dep = declare_dependency(link_with: startup_lib, dependencies: base_dep)
