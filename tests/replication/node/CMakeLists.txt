holdfast_test(node_test raft PROGRAM node_tests
  SOURCES borrowed_turn_test.cc driver_parts_test.cc driver_promises_test.cc propose_many_test.cc raft_node_test.cc LIBS holdfast_raft holdfast_raft_log)
holdfast_test(recovery_table_test raft PROGRAM node_tests
  SOURCES recovery_table_test.cc LIBS holdfast_raft holdfast_raft_log)
