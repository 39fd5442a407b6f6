# Each subfolder adds its files and dependencies to one library.
search_sources = []
search_deps = [config_dep, dispatch_dep, forward_dep]
