# Real holdfastd processes on loopback, through bench/cluster/local_cluster.
holdfast_test_library(holdfast_process_testing
  SOURCES member_calls.cc process_util.cc workload.cc
  LIBS holdfast_local_cluster holdfast_history holdfast::holdfast holdfast_api holdfast_source_path)
add_dependencies(holdfast_process_testing holdfastd)

holdfast_test(process_test process PROGRAM process_tests
  REAL_TIME bad_start_test.cc disk_full_test.cc freshness_oracle_test.cc
          linearizability_test.cc membership_test.cc quorum_loss_test.cc
  LIBS holdfast_process_testing)
holdfast_test(kill_test process PROGRAM process_tests
  REAL_TIME kill_test.cc LIBS holdfast_process_testing)
holdfast_test(repair_test process PROGRAM process_tests
  REAL_TIME repair_test.cc LIBS holdfast_process_testing)
add_dependencies(process_tests holdfastctl)
holdfast_test(lease_process_test process PROGRAM process_tests
  REAL_TIME lease_test.cc
  LIBS holdfast_process_testing holdfast_server)
holdfast_test(watch_process_test process PROGRAM process_tests
  REAL_TIME watch_test.cc LIBS holdfast_process_testing)
holdfast_test(ctl_watch_test process PROGRAM process_tests
  REAL_TIME ctl_watch_test.cc
  LIBS holdfast_process_testing holdfast_ctl)
holdfast_test(backup_process_test process PROGRAM process_tests
  REAL_TIME backup_test.cc ctl_files_test.cc
  LIBS holdfast_process_testing holdfast_ctl)
add_dependencies(process_tests holdfastctl)
holdfast_test(mirror_process_test process PROGRAM process_tests
  REAL_TIME mirror_load_test.cc
  LIBS holdfast_process_testing holdfast_ctl)
holdfast_test(session_process_test process PROGRAM process_tests
  REAL_TIME session_test.cc LIBS holdfast_process_testing)
holdfast_test(fsync_before_ack_test process PROGRAM process_tests
  REAL_TIME fsync_before_ack_test.cc strace_log.cc
  LIBS holdfast_process_testing holdfast_door_testing)
holdfast_test(exchange_storm_test process PROGRAM process_tests
  REAL_TIME exchange_storm_test.cc
  LIBS holdfast_process_testing holdfast_door_testing)
holdfast_test(crowd_process_test process PROGRAM process_tests
  REAL_TIME idle_connections_test.cc stop_test.cc LIBS holdfast_process_testing)
holdfast_test(maint_process_test process PROGRAM process_tests
  REAL_TIME divergence_process_test.cc maint_calls.cc maint_kill_test.cc space_process_test.cc
  LIBS holdfast_process_testing holdfast_local_cluster holdfast_mvcc holdfast_api holdfast::holdfast)
add_dependencies(process_tests holdfastd holdfastctl)

holdfast_tests_on_disk(fsync_before_ack_test kill_test)
