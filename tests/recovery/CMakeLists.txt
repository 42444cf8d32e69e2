# Debian's Python, for its grpcio.
foreach(test rollback_test second_store_test space_test migrate_test endpoints_test operator_test)
  add_test(NAME recovery_${test} COMMAND ${HOLDFAST_TEST_PYTHON} -B
    ${CMAKE_CURRENT_SOURCE_DIR}/${test}.py ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR})
  set_tests_properties(recovery_${test} PROPERTIES LABELS process TIMEOUT 600)
endforeach()
