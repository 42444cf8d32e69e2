# The scripts that run and report the other checks.
foreach(name clones_test runner_test steps_test units_test)
  holdfast_python_test(ci_${name} deploy DETERMINISTIC ${name}.py)
endforeach()
holdfast_python_test(ci_presets_test deploy DETERMINISTIC presets_test.py
  -DCMAKE_C_COMPILER=${CMAKE_C_COMPILER} -DCMAKE_CXX_COMPILER=${CMAKE_CXX_COMPILER})
