foreach(test recover_test)
  add_test(NAME ctl_${test} COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${test}.py ${CMAKE_BINARY_DIR})
  set_tests_properties(ctl_${test} PROPERTIES LABELS process TIMEOUT 300)
endforeach()
