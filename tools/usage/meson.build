usage_view_lib = static_library(
  'usage_view', 'budget_view.c', 'usage_json.c', 'usage_table.c', 'usage_view.c',
  c_args: cold_args, dependencies: [base_dep, client_dep, patterns_dep])
usage_view_dep = declare_dependency(link_with: usage_view_lib, dependencies: [base_dep, client_dep, patterns_dep])
