# The state machine: what committed commands do.
add_library(holdfast_server_apply STATIC
  alarm_set.cc apply_auth.cc apply_check.cc apply_command.cc apply_lease.cc apply_session.cc
  command_keys.cc db_directory.cc kv_codec.cc kv_validate.cc lease_record.cc marks.cc session_table.cc
  state_machine.cc txn_execution.cc)
target_link_libraries(holdfast_server_apply
  PUBLIC holdfast_server_rights holdfast_api holdfast_mvcc holdfast_raft absl::function_ref
  PRIVATE xxhash)
