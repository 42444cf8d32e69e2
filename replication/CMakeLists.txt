add_library(holdfast_raft STATIC
  core_log.cc freshness.cc freshness_record.cc log_retention.cc member_change.cc member_queue.cc membership.cc proposal_queue.cc raft_core.cc
  raft_core_leader.cc raft_core_members.cc raft_node.cc raft_node_turn.cc read_queue.cc
  disk_pressure.cc distances.cc placement.cc placement_driver.cc report.cc
  log_truncation.cc raft_core_distant.cc recovery.cc workers.cc)
target_link_libraries(holdfast_raft PUBLIC holdfast_damage holdfast_base)
