holdfast_test(tls_test server
  SOURCES dialing_test.cc flags_test.cc handshake_test.cc member_tls_test.cc
  LIBS holdfast_server holdfast_test_certificates)

add_test(NAME tls_process_test COMMAND python3 -B
  ${CMAKE_CURRENT_SOURCE_DIR}/process_test.py ${CMAKE_BINARY_DIR})
# Two, to run side by side: the second mostly waits for files to be read again.
add_test(NAME tls_peers_test COMMAND python3 -B
  ${CMAKE_CURRENT_SOURCE_DIR}/peers_test.py ${CMAKE_BINARY_DIR} GoodCertificates)
add_test(NAME tls_peers_refused_test COMMAND python3 -B
  ${CMAKE_CURRENT_SOURCE_DIR}/peers_test.py ${CMAKE_BINARY_DIR} BadCertificates)
set_tests_properties(tls_process_test tls_peers_test tls_peers_refused_test
  PROPERTIES LABELS process TIMEOUT 300)
