include(GNUInstallDirs)

# What holdfast-bench shares with holdfastctl.
add_library(holdfast_terminal STATIC common/passwords.cc common/piped_secrets.cc common/progress.cc)
target_link_libraries(holdfast_terminal PUBLIC holdfast::holdfast holdfast_base holdfast_api)

# holdfastctl: everything but main() is a library, so that the tests can call it.
add_library(holdfast_ctl STATIC
  remote/admin.cc
  auth/auth_commands.cc
  auth/auth_recover.cc
  backup/backup_chain.cc
  backup/backup_directory.cc
  backup/backup_file.cc
  backup/backup_increment.cc
  backup/backup_job.cc
  backup/backup_merge.cc
  backup/backup_users.cc
  backup/restore_directory.cc
  backup/restore_point.cc
  certs/certs_command.cc
  certs/cluster_directory.cc
  certs/member_settings.cc
  certs/revoke_command.cc
  certs/service_command.cc
  certs/settings_text.cc
  cluster/cluster_command.cc
  cluster/cluster_members.cc
  cluster/cluster_restore.cc
  cluster/cluster_start.cc
  cluster/machines.cc
  clients/cache_command.cc
  clients/clients_command.cc
  writes/served.cc
  clients/doctor_command.cc
  command_line/command_line.cc
  common/commands.cc
  common/exit_code.cc
  common/sha256.cc
  keys/key_commands.cc
  members/status_commands.cc
  migrate/marker.cc
  remote/login.cc
  maintenance/maintenance_commands.cc
  remote/member_admin.cc
  members/store_commands.cc
  members/member_commands.cc
  output/site_report.cc
  migrate/migrate.cc
  migrate/ordered_writer.cc
  output/output.cc
  command_line/run.cc
  command_line/usage_text.cc
  command_line/variables.cc
  remote/remote.cc remote/first_to_connect.cc
  backup/snapshot_commands.cc
  backup/snapshot_drill.cc
  backup/snapshot_restore.cc
  backup/snapshot_stream.cc
  keys/attribute_options.cc keys/txn_script.cc
  keys/watch_command.cc
  # history, diff, rollback, undo, accept
  changes/changes_command.cc
  output/changes_json.cc
  command_line/changes_options.cc
  writes/changes_remote.cc
  output/changes_text.cc
  common/interrupt_message.cc
  output/line_diff.cc
  common/moment.cc
  changes/revert_command.cc
  # apply, export
  files/apply_command.cc
  files/apply_plan.cc
  files/apply_preview.cc
  files/apply_reversals.cc
  files/apply_schemas.cc
  files/decode_file.cc
  files/directory_tree.cc
  files/encode_file.cc
  files/env_file.cc
  files/properties_file.cc
  files/yaml_scalars.cc
  files/export_command.cc
  command_line/file_options.cc
  files/json_source.cc files/lookalikes.cc
  files/source_tree.cc
  files/toml_source.cc
  files/yaml_source.cc
  # rule, rollout, canary
  rollouts/canary.cc
  rollouts/rollout_commands.cc
  command_line/rollout_options.cc
  rollouts/rollout_text.cc
  rollouts/rule_commands.cc
  rollouts/schema_options.cc
  rollouts/schemas.cc
  # migrate --users
  migrate/bolt_file.cc
  migrate/etcd_snapshot.cc
  migrate/etcd_users.cc
  migrate/holdfast_users.cc
  migrate/migrate_users.cc
  migrate/user_plan.cc
  migrate/user_set.cc
  accounts/accounts_command.cc
 
  accounts/accounts_import.cc
  accounts/accounts_options.cc
  accounts/accounts_signers.cc
  accounts/accounts_scan.cc
  accounts/accounts_users.cc)
target_include_directories(holdfast_ctl PUBLIC ${PROJECT_SOURCE_DIR})
target_link_libraries(holdfast_ctl PUBLIC
  holdfast::holdfast holdfast_api holdfast_warnings spdlog::spdlog
  nlohmann_json::nlohmann_json CLI11::CLI11 holdfast_terminal
  PRIVATE holdfast_certificate holdfast_recovery_request holdfast_key_files crypt OpenSSL::Crypto
          holdfast_deps::yaml tomlplusplus::tomlplusplus)

add_executable(holdfastctl main.cc)
target_link_libraries(holdfastctl PRIVATE holdfast_ctl holdfast_grpc_log holdfast_steady_absl)
install(TARGETS holdfastctl RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT holdfastctl)
