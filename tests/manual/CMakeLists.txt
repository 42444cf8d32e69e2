# The manual: its links, and the examples of each task page.
holdfast_python_test(manual_links_test deploy DETERMINISTIC links_test.py)
holdfast_python_test(manual_page_test deploy REAL_TIME page_test.py ${CMAKE_BINARY_DIR})

file(GLOB pages CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}
  ${PROJECT_SOURCE_DIR}/docs/run/*.md ${PROJECT_SOURCE_DIR}/docs/use/*.md)
# These pages have no example to run. labels_test fails when one of them gets one.
list(REMOVE_ITEM pages docs/run/build.md docs/run/proxy.md docs/run/sizing.md docs/run/web-ui.md
  docs/run/ansible.md docs/run/archive.md docs/run/helm.md docs/run/release.md docs/use/mirrors.md)
# tests/agent/languages_test.py runs the examples of this page.
list(REMOVE_ITEM pages docs/use/languages.md)
foreach(page README.md docs/quickstart.md ${pages})
  string(REGEX REPLACE "^docs/|\\.md$" "" name ${page})
  string(MAKE_C_IDENTIFIER "examples_${name}" name)
  holdfast_python_test(${name} deploy REAL_TIME examples_test.py ${CMAKE_BINARY_DIR} ${page})
endforeach()

foreach(case add certificates mistakes replace restore role)
  holdfast_python_test(routine_${case}_test deploy REAL_TIME routine_test.py ${CMAKE_BINARY_DIR}
    ${case})
endforeach()
