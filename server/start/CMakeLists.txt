# Who a member is, and how it gets there: its directory, joining, repair, restoring.
add_library(holdfast_server_start STATIC
  backup_reader.cc fatal.cc first_identity.cc force_new_cluster.cc identity.cc join.cc repair.cc
  restore_import.cc thread_policy.cc)
target_link_libraries(holdfast_server_start
  PUBLIC holdfast_server_members
  PRIVATE holdfast_crypto holdfast_raft_log OpenSSL::Crypto nlohmann_json::nlohmann_json)
