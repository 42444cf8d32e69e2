# What operators are given in deploy/.
foreach(name agent_deploy_test alerts_test deploy_test dev_test)
  add_test(NAME ${name} COMMAND ${HOLDFAST_TEST_PYTHON} -B
    ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR})
  # 77: promtool is missing.
  set_tests_properties(${name} PROPERTIES LABELS deploy TIMEOUT 300 SKIP_RETURN_CODE 77)
endforeach()
add_test(NAME manual_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
  ${CMAKE_CURRENT_SOURCE_DIR}/manual_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(manual_test PROPERTIES LABELS deploy TIMEOUT 300)
holdfast_test(manual_text_test deploy SOURCES manual_text_test.cc LIBS holdfast_manual)
holdfast_test(empty_values_test deploy SOURCES empty_values_test.cc
  LIBS holdfast_agent_flags holdfast_bench_lib holdfast_ctl holdfast_server_config)
