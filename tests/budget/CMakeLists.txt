# `./dev budget` checks the real build. This tests the check on a small one.
holdfast_python_test(budget_test deploy DETERMINISTIC budget_test.py ${CMAKE_CXX_COMPILER})
