holdfast_test(raft_test raft
  DETERMINISTIC core_log_test.cc freshness_test.cc raft_change_liveness_test.cc member_change_test.cc membership_test.cc
          placement_test.cc raft_one_round_trip_test.cc
          raft_distance_test.cc raft_election_test.cc raft_membership_change_test.cc
          raft_paper_test.cc raft_promises_test.cc raft_read_test.cc raft_replication_test.cc
          raft_snapshot_test.cc raft_transfer_test.cc
  LIBS holdfast_core_member)

# One core with its disk, for these tests and the scenarios.
holdfast_test_library(holdfast_core_member SOURCES fake_disk.cc member.cc LIBS holdfast_raft)
target_include_directories(holdfast_core_member PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
