add_library(holdfast_stepped_port STATIC stepped_port.cc)
target_link_libraries(holdfast_stepped_port PUBLIC holdfast_wire holdfast_test_certificates)
target_compile_options(holdfast_stepped_port PRIVATE ${HOLDFAST_TEST_OPTIONS})

holdfast_test(wire_test server
  SOURCES bounds_test.cc calls_test.cc fairness_test.cc handshake_test.cc
    http_request_parser_test.cc inner_services_test.cc
  LIBS holdfast_stepped_port OpenSSL::SSL)

# Built by ./dev fuzz, with clang.
add_executable(holdfast-fuzz EXCLUDE_FROM_ALL fuzz/targets.cc)
target_link_libraries(holdfast-fuzz PRIVATE holdfast_stepped_link holdfast_stepped_port)
target_link_options(holdfast-fuzz PRIVATE -fsanitize=fuzzer)
