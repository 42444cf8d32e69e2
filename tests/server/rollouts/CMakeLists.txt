holdfast_test(server_rollouts_test server
  DETERMINISTIC check_ins_test.cc controller_test.cc failed_changes_test.cc fleet_world.cc
          required_checks_test.cc verdict_table_test.cc
          rules_test.cc staging_test.cc watch_time_test.cc limits_test.cc ../changes/change_world.cc
  LIBS holdfast_server)

holdfast_python_test(rollouts_process_test process REAL_TIME process_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
holdfast_python_test(rollouts_ci_test process REAL_TIME ci_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
holdfast_python_test(rollouts_upgrade_test process REAL_TIME upgrade_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
holdfast_tests_need_last_release(rollouts_upgrade_test)
holdfast_python_test(prefix_limits_test process REAL_TIME limits_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
