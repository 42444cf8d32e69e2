# What keeps a member in order: space, compaction, snapshots, and the check of the members against
# each other.
add_library(holdfast_server_maintenance STATIC
  compactor.cc divergence.cc divergence_checker.cc downgrade.cc history_limits.cc maintenance.cc
  maintenance_service.cc snapshot_export.cc snapshot_stream.cc space_guard.cc state_hash.cc)
target_link_libraries(holdfast_server_maintenance
  PUBLIC holdfast_server_config holdfast_server_peers holdfast_server_metrics holdfast_server_request
  PRIVATE OpenSSL::Crypto)
