holdfast_test(accounts_test client
  REAL_TIME checks_test.cc outage_test.cc records_test.cc sessions_test.cc
  LIBS holdfast_testing holdfast_client holdfast_base holdfast_api holdfast_warnings)

# Debian's Python: it needs its PyJWT.
holdfast_python_test(accounts_process_test process REAL_TIME process_test.py ${CMAKE_BINARY_DIR})
