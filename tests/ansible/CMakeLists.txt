# The role's scripts. The role itself needs machines, so only `./dev ansible` runs it.
holdfast_python_test(ansible_checks_test deploy REAL_TIME checks_test.py ${CMAKE_BINARY_DIR})
holdfast_python_test(ansible_services_test deploy REAL_TIME services_test.py ${CMAKE_BINARY_DIR})
