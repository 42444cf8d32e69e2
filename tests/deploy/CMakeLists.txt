# What operators are given in deploy/.
foreach(name agent_deploy_test alerts_test chart_access_test deploy_test image_test systemd_test)
  holdfast_python_test(${name} deploy REAL_TIME ${name}.py ${CMAKE_BINARY_DIR}
    ${PROJECT_SOURCE_DIR})
endforeach()

# The build itself.
foreach(name dev_test labels_test release_test)
  holdfast_python_test(${name} deploy DETERMINISTIC ${name}.py ${CMAKE_BINARY_DIR}
    ${PROJECT_SOURCE_DIR})
endforeach()

holdfast_python_test(manual_test deploy REAL_TIME manual_test.py ${CMAKE_BINARY_DIR})
list(APPEND holdfast_costly_programs options_page_test)  # `./dev test` builds no man pages.
holdfast_python_test(options_page_test deploy DETERMINISTIC options_page_test.py ${CMAKE_BINARY_DIR})
holdfast_test(manual_text_test deploy DETERMINISTIC manual_text_test.cc LIBS holdfast_manual)
holdfast_test(empty_values_test deploy DETERMINISTIC empty_values_test.cc
  LIBS holdfast_agent_flags holdfast_bench_lib holdfast_ctl holdfast_server_config)
