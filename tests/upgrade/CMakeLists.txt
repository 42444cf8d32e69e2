holdfast_test(upgrade_test server DETERMINISTIC replay_test.cc
  REAL_TIME cluster_version_test.cc version_gate_test.cc
  LIBS holdfast_server holdfast_peer_test_util)

holdfast_python_test(features_test process REAL_TIME features_test.py ${CMAKE_BINARY_DIR})
holdfast_python_test(rolling_test process REAL_TIME rolling_test.py ${CMAKE_BINARY_DIR})
holdfast_tests_need_last_release(features_test rolling_test)

holdfast_python_test(stored_test process REAL_TIME stored_test.py ${CMAKE_BINARY_DIR})

holdfast_python_test(version_test unit DETERMINISTIC version_test.py)
