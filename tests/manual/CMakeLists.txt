# The manual: its links, and the examples of each task page.
set(python ${HOLDFAST_TEST_PYTHON} -B)
add_test(NAME manual_links_test COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/links_test.py)
add_test(NAME manual_page_test
  COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/page_test.py ${CMAKE_BINARY_DIR})
set_tests_properties(manual_links_test manual_page_test PROPERTIES LABELS deploy TIMEOUT 300)

file(GLOB pages CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}
  ${PROJECT_SOURCE_DIR}/docs/run/*.md ${PROJECT_SOURCE_DIR}/docs/use/*.md)
foreach(page README.md docs/quickstart.md ${pages})
  string(REGEX REPLACE "^docs/|\\.md$" "" name ${page})
  string(MAKE_C_IDENTIFIER "examples_${name}" name)
  add_test(NAME ${name}
    COMMAND ${python} ${CMAKE_CURRENT_SOURCE_DIR}/examples_test.py ${CMAKE_BINARY_DIR} ${page})
  # 77: this machine cannot make namespaces.
  set_tests_properties(${name} PROPERTIES LABELS deploy TIMEOUT 600 SKIP_RETURN_CODE 77)
endforeach()
