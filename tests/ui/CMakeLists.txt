foreach(name ui_test ui_rollouts_test)
  add_test(NAME ${name} COMMAND ${HOLDFAST_TEST_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py ${CMAKE_BINARY_DIR})
  set_tests_properties(${name} PROPERTIES LABELS process TIMEOUT 600 SKIP_RETURN_CODE 77)
endforeach()

holdfast_long_tests(ui_test ui_rollouts_test)
