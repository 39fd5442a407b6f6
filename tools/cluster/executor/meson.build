cluster_executor_lib = static_library(
  'cluster_executor',
  'admission.c', 'executor.c',
  # Reaches nodes and loads their views.
  'nodes/budgets.c', 'nodes/connect.c', 'nodes/connection.c', 'nodes/databases.c', 'nodes/entry.c', 'nodes/facts.c', 'nodes/gather.c',
  'nodes/load.c', 'nodes/query.c', 'nodes/readiness.c', 'nodes/shared_state.c', 'nodes/slot_loads.c', 'nodes/slot_stats.c',
  'nodes/standby_state.c', 'nodes/usage.c',
  # Prints and asks.
  'output/event.c', 'output/failure.c', 'output/question.c', 'output/show.c', 'output/waiting.c',
  # Runs plans, and continues them after a kill.
  'plans/journal.c', 'plans/refusals.c', 'plans/room.c', 'plans/run_plan.c', 'plans/slot_sample.c', 'plans/transfer.c',
  # Moves and repairs slots.
  'slots/copies.c', 'slots/move.c', 'slots/repair.c', 'slots/slot_export.c', 'slots/slot_mover.c',
  # Forms a cluster and changes its members.
  'shape/bootstrap_size.c', 'shape/bus_secret.c',
  'shape/formation.c', 'shape/joining.c', 'shape/reach.c', 'shape/reshape_lock.c',
  'shape/failover.c', 'shape/spread.c',
  # Restarts nodes by the user's command.
  'restart/option_changes.c', 'restart/record_file.c', 'restart/user_command.c', 'restart/users.c',
  'restart/valkey_obstacles.c',
  # Checks a configuration before nodes get it.
  'rollout/config_lines.c', 'rollout/preflight.c', 'rollout/trial_start.c',
  # Puts keys and functions into a cluster.
  'keys/functions.c', 'keys/indexes.c', 'keys/key_copy.c', 'keys/key_files.c', 'keys/key_move.c', 'keys/key_sender.c',
  'keys/live_source.c', 'keys/size_limits.c', 'keys/skipped_keys.c', 'keys/target_check.c', 'keys/target_watch.c',
  # Writes and reads backups.
  'backup/backup_folder.c', 'backup/backup_set.c', 'backup/node_login.c', 'backup/shared_backup.c',
  'backup/shared_restore.c', 'backup/write_pause.c',
  c_args: cold_args,
  dependencies: [base_dep, client_dep, cluster_plan_dep, config_dep, crypto_dep, payload_dep, resp_dep, usage_view_dep])
cluster_executor_dep = declare_dependency(
  link_with: cluster_executor_lib, dependencies: [base_dep, client_dep, cluster_plan_dep, payload_dep, resp_dep, usage_view_dep])
