holdfast_test(accounts_test client
  SOURCES checks_test.cc outage_test.cc records_test.cc sessions_test.cc
  LIBS holdfast_testing holdfast_client holdfast_base holdfast_api holdfast_warnings)

# Debian's Python: it needs its PyJWT.
add_test(NAME accounts_process_test
  COMMAND ${HOLDFAST_TEST_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/process_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(accounts_process_test PROPERTIES LABELS process TIMEOUT 300)
