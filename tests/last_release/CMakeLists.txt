# `./dev last-release` runs the release's examples. This only checks the list of their changes.
holdfast_python_test(last_release_steps_test unit DETERMINISTIC upgrade_steps_test.py)
holdfast_python_test(last_release_lookup_test unit DETERMINISTIC release_test.py)

# Gets the last release's server. ctest does so before the tests that need it. For a script that is
# run by hand, build the target.
set(command ${HOLDFAST_TEST_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/release.py ${CMAKE_BINARY_DIR}
  -DCMAKE_C_COMPILER=${CMAKE_C_COMPILER} -DCMAKE_CXX_COMPILER=${CMAKE_CXX_COMPILER})
add_custom_target(last_release_server USES_TERMINAL VERBATIM
  COMMAND ${CMAKE_COMMAND} -E env PYTHONPATH=${PROJECT_SOURCE_DIR}/tests ${command})
holdfast_add_test(last_release_server process REAL_TIME ${command})
# A build uses every core for minutes, so it runs first and alone.
set_tests_properties(last_release_server PROPERTIES
  FIXTURES_SETUP last_release_server RUN_SERIAL ON COST 100000 TIMEOUT 7200)
