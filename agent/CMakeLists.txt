# holdfast-agent serves a member's API from the client library's mirrors (docs/use/agent.md).
include(GNUInstallDirs)

# The flags are a separate library, so that the man page generator can link them.
add_library(holdfast_agent_flags STATIC command_line.cc)
target_link_libraries(holdfast_agent_flags PUBLIC holdfast_base CLI11::CLI11)

add_library(holdfast_agent STATIC
  config/check_program.cc config/config.cc
  config/default_directory.cc config/files_config.cc
  files/change_plan.cc files/check_copy.cc files/file_change.cc files/file_directory.cc
  files/file_keeper.cc files/file_lists.cc files/file_tree.cc files/linked_layout.cc
  start/directory.cc start/handoff_state.cc start/graceful_reload.cc start/inheritance.cc
  mirror/catch_up.cc mirror/pending_writes.cc mirror/agent_mirror.cc mirror/local_read.cc
  mirror/served_changes.cc mirror/served_file.cc mirror/watch_following.cc serve/plain_status.cc
  mirror/event_buffer.cc mirror/watch_hub.cc store/envelope.cc store/member_call.cc
  store/member_client.cc store/token_authorizer.cc store/time_keeper.cc store/permission_file.cc
  store/permission_cache.cc store/forward_watchdog.cc serve/load.cc start/first_process.cc
  serve/call.cc serve/endless_streams.cc serve/forward.cc serve/reads.cc serve/routes.cc
  accounts/account_writes.cc accounts/accounts_api.cc accounts/login_checks.cc
  accounts/login_verifier.cc accounts/responses.cc config/accounts_config.cc
  serve/mark_bad.cc serve/watch_call.cc serve/writes.cc
  serve/reports.cc mirror/mirror_log.cc mirror/prefix_summaries.cc store/feeder_call.cc
  config/site_config.cc site/reader_file.cc site/reader_table.cc site/site_readers.cc
  serve/site_routes.cc
  serve/workers_kv_backend.cc listener.cc start/reload_request.cc start/sockets.cc agent.cc)
target_link_libraries(holdfast_agent PUBLIC holdfast_workers_kv holdfast::holdfast holdfast_key_files
  holdfast_deny_file holdfast_load_admission OpenSSL::Crypto)

add_executable(holdfast-agent main.cc)
target_link_libraries(holdfast-agent PRIVATE holdfast_agent holdfast_agent_flags holdfast_steady_absl)
install(TARGETS holdfast-agent RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT holdfast_agent)
