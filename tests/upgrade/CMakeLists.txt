holdfast_test(upgrade_test server DETERMINISTIC feature_table_test.cc REAL_TIME cluster_version_test.cc
  LIBS holdfast_server holdfast_peer_test_util)

holdfast_python_test(auth_upgrade_test process REAL_TIME auth_upgrade_test.py ${CMAKE_BINARY_DIR})

holdfast_python_test(rolling_test process REAL_TIME rolling_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(rolling_test PROPERTIES
  SKIP_REGULAR_EXPRESSION "HOLDFAST_OLD_RELEASES is not set")

holdfast_python_test(format_test process REAL_TIME format_test.py ${CMAKE_BINARY_DIR})

holdfast_python_test(version_test unit DETERMINISTIC version_test.py)
