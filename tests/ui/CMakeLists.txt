add_test(NAME ui_test COMMAND ${HOLDFAST_TEST_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/ui_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(ui_test PROPERTIES LABELS process TIMEOUT 600 SKIP_RETURN_CODE 77)

holdfast_long_tests(ui_test)
