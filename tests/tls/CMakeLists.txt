# Without gtest: the bench makes its certificates by it too.
add_library(holdfast_test_certificates STATIC certificates.cc)
target_link_libraries(holdfast_test_certificates PUBLIC holdfast_base PRIVATE OpenSSL::Crypto)
