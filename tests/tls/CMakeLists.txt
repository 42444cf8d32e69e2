holdfast_test(tls_test server
  DETERMINISTIC peer_tls_sockets_test.cc flags_test.cc
  REAL_TIME handshake_test.cc member_tls_test.cc
  LIBS holdfast_server holdfast_test_certificates)

holdfast_python_test(tls_process_test process REAL_TIME process_test.py ${CMAKE_BINARY_DIR})
# Two, to run side by side: the second mostly waits for files to be read again.
holdfast_python_test(tls_peers_test process REAL_TIME peers_test.py ${CMAKE_BINARY_DIR}
  GoodCertificates)
holdfast_python_test(tls_peers_refused_test process REAL_TIME peers_test.py ${CMAKE_BINARY_DIR}
  BadCertificates)
holdfast_python_test(tls_own_ca_test process REAL_TIME own_ca_test.py ${CMAKE_BINARY_DIR})
holdfast_python_test(tls_revocation_test process REAL_TIME revocation_test.py ${CMAKE_BINARY_DIR})
holdfast_tests_need_last_release(tls_revocation_test)
