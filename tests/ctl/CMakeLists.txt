holdfast_test(ctl_users_test client PROGRAM ctl_tests
  DETERMINISTIC backup_auth_test.cc backup_merge_test.cc bolt_file_test.cc user_plan_test.cc
  LIBS holdfast_ctl holdfast_crypto)

holdfast_test(ctl_changes_units_test client PROGRAM ctl_tests
  DETERMINISTIC file_formats_test.cc line_diff_test.cc moment_test.cc shell_line_test.cc
    settings_text_test.cc
  REAL_TIME why_test.cc
  LIBS holdfast_fake_server holdfast_ctl)

# Debian's Python: some need its grpcio.
foreach(test backup_users_test backups_test certs_test changes_test changes_parts_test files_test
        habits_test migrate_users_test paused_member_test recover_test
        doctor_limited_test doctor_restore_test)
  holdfast_python_test(ctl_${test} process REAL_TIME ${test}.py ${CMAKE_BINARY_DIR})
endforeach()
holdfast_python_test(ctl_served_test process REAL_TIME served_test.py ${CMAKE_BINARY_DIR} Served)
holdfast_python_test(ctl_verdicts_test process REAL_TIME served_test.py ${CMAKE_BINARY_DIR}
  Verdicts)
holdfast_tests_need_last_release(ctl_doctor_limited_test ctl_verdicts_test)
foreach(part Members Clients Secured)
  string(TOLOWER ${part} name)
  holdfast_python_test(ctl_doctor_${name}_test process REAL_TIME doctor_test.py ${CMAKE_BINARY_DIR}
    ${part})
endforeach()
