holdfast_test_library(holdfast_fault_file_system SOURCES fault_file_system.cc LIBS holdfast_file)
holdfast_test(log_test storage
  DETERMINISTIC log_contract_test.cc log_crash_test.cc log_index_test.cc
          log_model.cc log_record_test.cc log_recovery_test.cc log_scan_test.cc segmented_log_test.cc
  LIBS holdfast_raft_log holdfast_fault_file_system)
holdfast_tests_on_disk(log_test)
