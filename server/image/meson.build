image_deps = [command_dep, keyspace_dep, rdb_dep]
image_lib = static_library('image', 'image.c', 'loader.c', 'stash.c', dependencies: image_deps)
image_dep = declare_dependency(link_with: image_lib, dependencies: image_deps)
