# Members and clients at several sites, with a packet relay between them.
foreach(subject members clients placement)
  add_test(NAME providers_${subject}_test COMMAND ${HOLDFAST_TEST_PYTHON} -B
    ${CMAKE_CURRENT_SOURCE_DIR}/${subject}_test.py ${CMAKE_BINARY_DIR})
  # 77: this machine cannot make namespaces.
  set_tests_properties(providers_${subject}_test PROPERTIES
    LABELS process TIMEOUT 900 SKIP_RETURN_CODE 77)
  holdfast_long_tests(providers_${subject}_test)
endforeach()
