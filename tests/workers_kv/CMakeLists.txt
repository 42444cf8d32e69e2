holdfast_test(workers_kv_test unit SOURCES handler_test.cc input_test.cc
  LIBS holdfast_wire_workers_kv holdfast_api)

# Debian's Python: they need its grpcio.
foreach(test clients_test expiry_test http_test outage_test)
  add_test(NAME workers_kv_${test} COMMAND ${HOLDFAST_TEST_PYTHON} -B
    ${CMAKE_CURRENT_SOURCE_DIR}/${test}.py ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR})
  set_tests_properties(workers_kv_${test} PROPERTIES LABELS process TIMEOUT 600 SKIP_RETURN_CODE 77)
endforeach()

holdfast_long_tests(workers_kv_clients_test)
