# Certificates, and what a handshake demands: no sockets.
add_library(holdfast_wire_tls STATIC cipher_suites.cc refusal_reasons.cc self_signed.cc
  tls_context.cc tls_file.cc)
target_link_libraries(holdfast_wire_tls PUBLIC holdfast_base OpenSSL::SSL
  PRIVATE holdfast_certificate)
