holdfast_test(node_test raft PROGRAM node_tests
  DETERMINISTIC driver_parts_test.cc driver_promises_test.cc log_truncation_test.cc
    propose_many_test.cc
  REAL_TIME borrowed_turn_test.cc raft_node_test.cc
  LIBS holdfast_raft holdfast_raft_log)
holdfast_test(recovery_table_test raft PROGRAM node_tests
  DETERMINISTIC recovery_table_test.cc LIBS holdfast_raft holdfast_raft_log)
