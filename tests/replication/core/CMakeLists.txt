holdfast_test(raft_test raft
  DETERMINISTIC core_log_test.cc freshness_test.cc raft_change_liveness_test.cc member_change_test.cc membership_test.cc
          placement_test.cc raft_one_round_trip_test.cc
          raft_distance_test.cc raft_election_test.cc raft_membership_change_test.cc
          raft_paper_test.cc raft_promises_test.cc raft_read_test.cc raft_replication_test.cc raft_sim_test.cc
          raft_snapshot_test.cc raft_transfer_test.cc
  LIBS holdfast_raft)
holdfast_optimized_sources(holdfast_core_simulation
  SOURCES cluster.cc cluster_rules.cc cluster_world.cc fake_disk.cc member.cc sim_options.cc
    witness.cc
  LIBS holdfast_raft)
holdfast_link_first(raft_test holdfast_core_simulation)
target_include_directories(raft_test PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
