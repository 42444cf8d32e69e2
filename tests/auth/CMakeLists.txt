holdfast_test(auth_rights_test unit PROGRAM auth_tests
  DETERMINISTIC permissions_test.cc tokens_test.cc LIBS holdfast_server)
holdfast_test(auth_member_test server PROGRAM auth_tests
  DETERMINISTIC audit_log_test.cc
  REAL_TIME auth_member.cc etcd_auth_test.cc race_test.cc auth_maintenance_test.cc
  LIBS holdfast_server)

# Debian's Python: they need its grpcio.
foreach(test audit_test judge_test process_test root_test)
  holdfast_python_test(auth_${test} process REAL_TIME ${test}.py ${CMAKE_BINARY_DIR}
    ${PROJECT_SOURCE_DIR})
endforeach()
holdfast_python_test(auth_joining_test process REAL_TIME joining_test.py ${CMAKE_BINARY_DIR})
