holdfast_test(ctl_users_test client
  SOURCES backup_auth_test.cc bolt_file_test.cc user_plan_test.cc
  LIBS holdfast_ctl holdfast_crypto)

# Debian's Python: one needs its grpcio.
foreach(test backup_users_test migrate_users_test recover_test)
  add_test(NAME ctl_${test} COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}.py ${CMAKE_BINARY_DIR})
  set_tests_properties(ctl_${test} PROPERTIES LABELS process TIMEOUT 300)
endforeach()
