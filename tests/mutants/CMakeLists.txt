holdfast_test(checkers_test simulation DETERMINISTIC checkers_test.cc LIBS holdfast_simulation)

# A change of the code must not leave a planted bug without its place.
holdfast_python_test(mutants_apply_test unit DETERMINISTIC run.py --list)
