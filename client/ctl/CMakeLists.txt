# holdfastctl: everything but main() is a library, so that the tests can call it.
add_library(holdfast_ctl STATIC
  admin.cc
  auth_commands.cc
  auth_recover.cc
  backup_directory.cc
  backup_file.cc
  backup_users.cc
  cache_command.cc
  clients_command.cc
  command_line.cc
  commands.cc
  login.cc
  member_admin.cc
  member_commands.cc
  migrate.cc
  ordered_writer.cc
  output.cc
  passwords.cc
  remote.cc
  snapshot_commands.cc
  snapshot_restore.cc
  snapshot_stream.cc
  txn_script.cc
  watch_command.cc
  # history, diff, rollback, undo, accept
  changes_command.cc
  changes_json.cc
  changes_options.cc
  changes_remote.cc
  changes_text.cc
  last_words.cc
  line_diff.cc
  moment.cc
  shell_line.cc
  take_back.cc
  # migrate --users
  bolt_file.cc
  etcd_snapshot.cc
  etcd_users.cc
  holdfast_users.cc
  migrate_users.cc
  user_plan.cc
  user_set.cc
  accounts_command.cc
  accounts_desk.cc
  accounts_import.cc
  accounts_options.cc
  accounts_signers.cc
  accounts_survey.cc
  accounts_users.cc)
target_compile_definitions(holdfast_ctl PRIVATE HOLDFAST_VERSION="${PROJECT_VERSION}")
target_include_directories(holdfast_ctl PUBLIC ${PROJECT_SOURCE_DIR})
target_include_directories(holdfast_ctl SYSTEM PUBLIC
  $<TARGET_PROPERTY:holdfast_api,INTERFACE_INCLUDE_DIRECTORIES>)
target_link_libraries(holdfast_ctl PUBLIC
  holdfast::holdfast holdfast_warnings gRPC::grpc++ protobuf::libprotobuf spdlog::spdlog
  nlohmann_json::nlohmann_json CLI11::CLI11
  PRIVATE holdfast_crypto crypt OpenSSL::Crypto)
add_dependencies(holdfast_ctl holdfast_api)

add_executable(holdfastctl main.cc)
target_link_libraries(holdfastctl PRIVATE holdfast_ctl holdfast_steady_absl)
install(TARGETS holdfastctl RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT holdfastctl)
