add_test(NAME peers_process_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/process_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(peers_process_test PROPERTIES LABELS process TIMEOUT 600)

holdfast_long_tests(peers_process_test)

add_test(NAME peers_sites_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/sites_test.py ${CMAKE_BINARY_DIR})
add_test(NAME peers_etcd_metrics_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/etcd_metrics_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(peers_sites_test peers_etcd_metrics_test PROPERTIES LABELS process TIMEOUT 300)
