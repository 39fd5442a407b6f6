geo_lib = static_library(
  'geo', 'geo_commands.c', 'geo_rows.c', 'geo_search.c', dependencies: [zset_dep, geohash_dep])
geo_dep = declare_dependency(link_with: geo_lib, dependencies: [zset_dep, geohash_dep])
