add_library(holdfast_stepped_port STATIC stepped_port.cc)
holdfast_as_test(holdfast_stepped_port holdfast_wire holdfast_test_certificates)

holdfast_test(wire_test server
  DETERMINISTIC bounds_test.cc calls_test.cc fairness_test.cc http_request_parser_test.cc
  REAL_TIME handshake_test.cc inline_work_test.cc local_call_test.cc
  LIBS holdfast_stepped_port OpenSSL::SSL)

# Built by ./dev fuzz, with clang.
add_executable(holdfast-fuzz EXCLUDE_FROM_ALL fuzz/targets.cc fuzz/formats.cc)
foreach(parser env_file lookalikes properties_file source_tree)
  target_sources(holdfast-fuzz PRIVATE ${PROJECT_SOURCE_DIR}/ctl/files/${parser}.cc)
endforeach()
# The rest of Workers KV has coroutines, which clang 14 cannot compile with these sanitizers.
foreach(parser errors form input json)
  target_sources(holdfast-fuzz PRIVATE ${PROJECT_SOURCE_DIR}/workers_kv/${parser}.cc)
endforeach()
target_link_libraries(holdfast-fuzz PRIVATE holdfast_stepped_link holdfast_stepped_port
  holdfast_wire_etcd)
target_link_options(holdfast-fuzz PRIVATE -fsanitize=fuzzer)
