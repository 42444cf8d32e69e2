holdfast_test(bench_test unit PROGRAM bench_tests
  SOURCES drills_test.cc goals_test.cc histogram_test.cc html_report_test.cc keys_test.cc options_test.cc
          report_test.cc run_stats_test.cc runner_test.cc schedule_test.cc suites_test.cc
          time_series_test.cc workload_test.cc
  LIBS holdfast_bench_lib)
holdfast_test(local_cluster_test process PROGRAM bench_tests
  SOURCES compare_process_test.cc local_cluster_test.cc suites_process_test.cc tcp_proxy_test.cc
  LIBS holdfast_bench_lib)
holdfast_test(drill_test unit PROGRAM bench_tests
  SOURCES drill_frame_test.cc drill_oracle_test.cc drill_plot_test.cc
  LIBS holdfast_drills)
holdfast_test(drill_process_test process PROGRAM bench_tests
  SOURCES drill_process_test.cc
  LIBS holdfast_process_testing holdfast_drills)
add_dependencies(bench_tests holdfastd holdfast-agent holdfast_example_login_service)
holdfast_test(scaling_test unit PROGRAM bench_tests
  SOURCES scaling_test.cc LIBS holdfast_bench_lib)
holdfast_test(bench_port_test process PROGRAM bench_tests
  SOURCES bench_port_test.cc LIBS holdfast_bench_lib)
add_dependencies(bench_tests holdfastd)
add_test(NAME bench_auth_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/auth_process_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(bench_auth_test PROPERTIES LABELS process TIMEOUT 600)
add_test(NAME bench_accounts_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/accounts_process_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(bench_accounts_test PROPERTIES LABELS process TIMEOUT 600)
add_test(NAME bench_write_path_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/write_path_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(bench_write_path_test PROPERTIES LABELS process TIMEOUT 600)
add_test(NAME bench_agent_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/agent_process_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(bench_agent_test PROPERTIES LABELS process TIMEOUT 600)

add_test(NAME bench_changes_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/changes_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(bench_changes_test PROPERTIES LABELS process TIMEOUT 300)

add_test(NAME bench_staged_drills_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/staged_drills_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(bench_staged_drills_test PROPERTIES LABELS process TIMEOUT 300)

add_test(NAME bench_sites_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/sites_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(bench_sites_test PROPERTIES LABELS process TIMEOUT 600)

# Drills play a policy's bound in a few real seconds, so they need the cores for themselves.
set_tests_properties(drill_process_test bench_auth_test PROPERTIES RUN_SERIAL ON)

holdfast_long_tests(local_cluster_test bench_write_path_test bench_agent_test)
