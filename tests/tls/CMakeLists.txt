holdfast_test(tls_test server
  SOURCES dialing_test.cc flags_test.cc handshake_test.cc member_tls_test.cc
  LIBS holdfast_server holdfast_test_certificates)

add_test(NAME tls_process_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/process_test.py ${CMAKE_BINARY_DIR})
# Two, to run side by side: the second mostly waits for files to be read again.
add_test(NAME tls_peers_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/peers_test.py ${CMAKE_BINARY_DIR} GoodCertificates)
add_test(NAME tls_peers_refused_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/peers_test.py ${CMAKE_BINARY_DIR} BadCertificates)
add_test(NAME tls_own_ca_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/own_ca_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(tls_own_ca_test tls_process_test tls_peers_test tls_peers_refused_test
  PROPERTIES LABELS process TIMEOUT 300)
