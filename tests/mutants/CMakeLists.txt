holdfast_test(checkers_test simulation SOURCES checkers_test.cc LIBS holdfast_simulation)

# A change of the code must not leave a planted bug without its place.
add_test(NAME mutants_apply_test COMMAND ${HOLDFAST_TEST_PYTHON} -B ${CMAKE_CURRENT_SOURCE_DIR}/run.py --list)
set_tests_properties(mutants_apply_test PROPERTIES LABELS unit)
