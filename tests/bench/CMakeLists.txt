holdfast_test(bench_test unit PROGRAM bench_tests
  DETERMINISTIC goals_test.cc histogram_test.cc keys_test.cc options_test.cc run_stats_test.cc
    schedule_test.cc time_series_test.cc workload_test.cc
  REAL_TIME drills_test.cc runner_test.cc suites_test.cc tcp_proxy_test.cc
  LIBS holdfast_bench_lib)
holdfast_test(drill_test unit PROGRAM bench_tests
  DETERMINISTIC drill_frame_test.cc drill_oracle_test.cc LIBS holdfast_drills)
holdfast_test(scaling_test unit PROGRAM bench_tests
  DETERMINISTIC scaling_test.cc LIBS holdfast_bench_lib)
holdfast_test(local_cluster_test process PROGRAM bench_tests
  REAL_TIME bench_port_test.cc local_cluster_test.cc
  LIBS holdfast_bench_lib holdfast_process_testing)

foreach(rows quick commands drills)
  holdfast_python_test(bench_${rows}_test process REAL_TIME commands_test.py ${CMAKE_BINARY_DIR}
    ${rows})
endforeach()
holdfast_python_test(bench_wrong_answers_test process REAL_TIME wrong_answers_test.py
  ${CMAKE_BINARY_DIR})
holdfast_python_test(bench_own_cluster_test process REAL_TIME own_cluster_test.py
  ${CMAKE_BINARY_DIR})
holdfast_python_test(bench_accounts_test process REAL_TIME accounts_process_test.py
  ${CMAKE_BINARY_DIR})

# Drills play a policy's bound in a few real seconds, so a stall would fail them.
holdfast_tests_need_a_core(bench_quick_test bench_drills_test bench_wrong_answers_test)
