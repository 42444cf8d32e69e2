holdfast_test(ctl_users_test client PROGRAM ctl_tests
  SOURCES backup_auth_test.cc bolt_file_test.cc user_plan_test.cc
  LIBS holdfast_ctl holdfast_crypto)

holdfast_test(ctl_changes_units_test client PROGRAM ctl_tests
  SOURCES file_formats_test.cc line_diff_test.cc moment_test.cc shell_line_test.cc why_test.cc
  LIBS holdfast_fake_server holdfast_ctl)

# Debian's Python: some need its grpcio.
foreach(test backup_users_test certs_test changes_test changes_parts_test files_test habits_test
        migrate_users_test recover_test)
  add_test(NAME ctl_${test} COMMAND ${HOLDFAST_TEST_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}.py ${CMAKE_BINARY_DIR})
  set_tests_properties(ctl_${test} PROPERTIES LABELS process TIMEOUT 300)
endforeach()
