holdfast_test(accounts_test client
  REAL_TIME checks_test.cc outage_test.cc records_test.cc sessions_test.cc
    confirmations_test.cc writes_test.cc
  LIBS holdfast_testing holdfast_client holdfast_base holdfast_api holdfast_warnings)

# Debian's Python: it needs its PyJWT.
holdfast_python_test(accounts_process_test process REAL_TIME process_test.py ${CMAKE_BINARY_DIR})
holdfast_python_test(accounts_sign_up_test process REAL_TIME sign_up_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
