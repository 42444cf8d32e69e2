foreach(name ui_test ui_access_test ui_outage_test ui_rollouts_test)
  holdfast_python_test(${name} process REAL_TIME ${name}.py ${CMAKE_BINARY_DIR})
endforeach()
