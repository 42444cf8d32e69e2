# The scripts that choose, run and report the other checks.
foreach(name choice_test clones_test runner_test units_test)
  holdfast_python_test(ci_${name} deploy DETERMINISTIC ${name}.py)
endforeach()
