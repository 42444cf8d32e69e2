holdfast_test(upgrade_test server SOURCES level_test.cc
  LIBS holdfast_server holdfast_peer_test_util)

add_test(NAME auth_upgrade_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/auth_upgrade_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(auth_upgrade_test PROPERTIES LABELS process TIMEOUT 300)

add_test(NAME rolling_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/rolling_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(rolling_test PROPERTIES LABELS process TIMEOUT 600
  SKIP_REGULAR_EXPRESSION "HOLDFAST_OLD_SERVER names no")

add_test(NAME mixed_builds_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/mixed_builds_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(mixed_builds_test PROPERTIES LABELS process TIMEOUT 900
  SKIP_REGULAR_EXPRESSION "HOLDFAST_OTHER_BUILD names no")

add_test(NAME format_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/format_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(format_test PROPERTIES LABELS process TIMEOUT 300)

add_test(NAME version_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/version_test.py)
set_tests_properties(version_test PROPERTIES LABELS unit TIMEOUT 60)
