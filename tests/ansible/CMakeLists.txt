# The role's checks. The role itself needs machines, so only `./dev ansible` runs it.
holdfast_python_test(ansible_checks_test deploy REAL_TIME checks_test.py ${CMAKE_BINARY_DIR})
