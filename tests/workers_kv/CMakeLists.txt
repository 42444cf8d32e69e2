holdfast_test(workers_kv_test unit DETERMINISTIC expiry_clock_test.cc handler_test.cc input_test.cc
  memory_budget_test.cc
  LIBS holdfast_workers_kv holdfast_api)

# Debian's Python: they need its grpcio.
foreach(test clients_test expiry_test http_test outage_test)
  holdfast_python_test(workers_kv_${test} process REAL_TIME ${test}.py ${CMAKE_BINARY_DIR}
    ${PROJECT_SOURCE_DIR})
endforeach()
