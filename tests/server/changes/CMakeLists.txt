holdfast_test(server_changes_test server
  SOURCES change_model_test.cc change_plan_test.cc change_world.cc notes_test.cc
  LIBS holdfast_server)

add_test(NAME changes_process_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/process_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(changes_process_test PROPERTIES LABELS process TIMEOUT 300)
