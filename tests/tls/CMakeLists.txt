# Without gtest: the bench makes its certificates by it too.
add_library(holdfast_test_certificates STATIC certificates.cc)
target_link_libraries(holdfast_test_certificates PUBLIC holdfast_base PRIVATE OpenSSL::Crypto)

holdfast_test(tls_test server SOURCES client_tls_test.cc flags_test.cc handshake_test.cc
  LIBS holdfast_server_tls holdfast_test_certificates)
