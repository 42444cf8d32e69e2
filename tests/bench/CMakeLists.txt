holdfast_test(bench_test unit PROGRAM bench_tests
  DETERMINISTIC goals_test.cc histogram_test.cc html_report_test.cc keys_test.cc options_test.cc
    report_test.cc run_stats_test.cc schedule_test.cc time_series_test.cc workload_test.cc
  REAL_TIME drills_test.cc runner_test.cc suites_test.cc
  LIBS holdfast_bench_lib)
holdfast_test(local_cluster_test process PROGRAM bench_tests
  REAL_TIME compare_process_test.cc local_cluster_test.cc suites_process_test.cc tcp_proxy_test.cc
  LIBS holdfast_bench_lib)
holdfast_test(drill_test unit PROGRAM bench_tests
  DETERMINISTIC drill_frame_test.cc drill_oracle_test.cc drill_plot_test.cc
  LIBS holdfast_drills)
holdfast_test(drill_process_test process PROGRAM bench_tests
  REAL_TIME drill_process_test.cc
  LIBS holdfast_process_testing holdfast_drills)
add_dependencies(bench_tests holdfastd holdfast-agent holdfast_example_login_service)
holdfast_test(scaling_test unit PROGRAM bench_tests
  DETERMINISTIC scaling_test.cc LIBS holdfast_bench_lib)
holdfast_test(bench_port_test process PROGRAM bench_tests
  REAL_TIME bench_port_test.cc LIBS holdfast_bench_lib)
add_dependencies(bench_tests holdfastd)
holdfast_python_test(bench_auth_test process REAL_TIME auth_process_test.py ${CMAKE_BINARY_DIR})
holdfast_python_test(bench_accounts_test process REAL_TIME accounts_process_test.py
  ${CMAKE_BINARY_DIR})
holdfast_python_test(bench_write_path_test process REAL_TIME write_path_test.py ${CMAKE_BINARY_DIR})
holdfast_python_test(bench_agent_test process REAL_TIME agent_process_test.py ${CMAKE_BINARY_DIR})

holdfast_python_test(bench_changes_test process REAL_TIME changes_test.py ${CMAKE_BINARY_DIR})

holdfast_python_test(bench_staged_drills_test process REAL_TIME staged_drills_test.py
  ${CMAKE_BINARY_DIR})

holdfast_python_test(bench_sites_test process REAL_TIME sites_test.py ${CMAKE_BINARY_DIR})

holdfast_python_test(bench_own_cluster_test process REAL_TIME own_cluster_test.py
  ${CMAKE_BINARY_DIR})

# Drills play a policy's bound in a few real seconds, so a stall would fail them.
holdfast_tests_need_a_core(drill_process_test bench_auth_test)

# CI runs these only after a change of the bench.
set_property(TEST local_cluster_test drill_process_test bench_port_test bench_auth_test
  bench_accounts_test bench_write_path_test bench_agent_test bench_changes_test
  bench_staged_drills_test bench_sites_test bench_own_cluster_test APPEND PROPERTY LABELS long-bench)
