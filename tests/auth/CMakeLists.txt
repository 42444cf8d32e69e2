holdfast_test(auth_rights_test unit PROGRAM auth_tests
  SOURCES rights_test.cc tokens_test.cc LIBS holdfast_server)
holdfast_test(auth_member_test server PROGRAM auth_tests
  SOURCES audit_log_test.cc auth_member.cc etcd_auth_test.cc race_test.cc upkeep_test.cc
  LIBS holdfast_server)

# Debian's Python: they need its grpcio.
foreach(test audit_test judge_test process_test root_test)
  add_test(NAME auth_${test} COMMAND ${HOLDFAST_TEST_PYTHON} -B
    ${CMAKE_CURRENT_SOURCE_DIR}/${test}.py ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR})
  set_tests_properties(auth_${test} PROPERTIES LABELS process TIMEOUT 600)
endforeach()
