# What a member does for the operators' page. The page itself is tested in tests/ui.
holdfast_test(server_ui_test server SOURCES client_census_test.cc shared_rounds_test.cc
  LIBS holdfast_server)

# Debian's Python: it needs its grpcio.
add_test(NAME server_ui_process_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/process_test.py ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR})
set_tests_properties(server_ui_process_test PROPERTIES LABELS process TIMEOUT 600)
