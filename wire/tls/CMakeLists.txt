# Certificates and the requirements for a TLS handshake. This library does not use sockets.
add_library(holdfast_wire_tls STATIC cipher_suites.cc rejection_reasons.cc self_signed.cc
  tls_context.cc tls_file.cc)
target_link_libraries(holdfast_wire_tls PUBLIC holdfast_base holdfast_certificate OpenSSL::SSL)
