# Users and roles, and what they permit: no I/O, no clock, no thread.
add_library(holdfast_server_rights STATIC
  accesses.cc auth_backup.cc auth_change.cc auth_records.cc auth_tables.cc recovery_votes.cc
  rights.cc)
target_link_libraries(holdfast_server_rights
  PUBLIC holdfast_server_rpc holdfast_api holdfast_mvcc absl::function_ref absl::inlined_vector)
