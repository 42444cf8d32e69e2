holdfast_test(server_rollouts_test server
  SOURCES check_ins_test.cc controller_test.cc fleet_world.cc rules_test.cc staging_test.cc
          ../changes/change_world.cc
  LIBS holdfast_server)

add_test(NAME rollouts_process_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/process_test.py ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR})
set_tests_properties(rollouts_process_test PROPERTIES LABELS process TIMEOUT 600)
holdfast_long_tests(rollouts_process_test)
