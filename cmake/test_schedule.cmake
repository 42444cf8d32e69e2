# Registers a test with ctest, and decides which tests may run at the same time (tests/README.md).
# The including file sets holdfast_cores, and makes holdfast_test_resources ctest's resource file.

cmake_path(GET CMAKE_CURRENT_LIST_DIR PARENT_PATH holdfast_root)

# Real-time tests share the cores by weight, which is the percentage of one core that a test uses.
# Even a test that mostly waits has bursts, such as the start of a cluster, so a fifth of each core
# is left free.
set(holdfast_weight_min 12)
set(holdfast_weight_max 80)
math(EXPR holdfast_weight_total "${holdfast_cores} * ${holdfast_weight_max}")
# Deterministic tests run at a low priority, one for each core, in the time that is left over.
set(holdfast_test_resources ${CMAKE_BINARY_DIR}/test_resources.json)
file(CONFIGURE OUTPUT ${holdfast_test_resources} CONTENT [[
{"version": {"major": 1, "minor": 0},
 "local": [{"weight": [{"id": "all", "slots": @holdfast_weight_total@}],
            "background": [{"id": "all", "slots": @holdfast_cores@}]}]}
]] @ONLY)

set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${holdfast_root}/tests/weights.txt)
file(READ ${holdfast_root}/tests/weights.txt holdfast_weights)

# `timing` is DETERMINISTIC or REAL_TIME, and `modules` is the directory from which Python imports.
# The rest is the command, whose exit code 77 means that the test was skipped.
function(holdfast_schedule_test name timing modules)
  set(seconds 60)
  set(weight ${holdfast_weight_max})
  if(holdfast_weights MATCHES "\n${name} +([0-9]+) +([0-9]+)" AND NOT HOLDFAST_SANITIZE)
    set(seconds ${CMAKE_MATCH_1})
    if(CMAKE_MATCH_2 LESS holdfast_weight_min)
      set(weight ${holdfast_weight_min})
    elseif(CMAKE_MATCH_2 LESS holdfast_weight_max)
      set(weight ${CMAKE_MATCH_2})
    endif()
  endif()
  # The timeout only stops a test that hangs. A test with a sanitizer runs many times slower.
  set(timeout 900)
  set(command ${holdfast_root}/tests/ci/run_test.sh ${CMAKE_BINARY_DIR}/Testing/failed/${name})
  set(resources weight:${weight})
  # On a busy machine, equal shares of the CPU would starve the heavy tests.
  math(EXPR niceness "(${holdfast_weight_max} - ${weight}) / ${holdfast_weight_min}")
  if(timing STREQUAL DETERMINISTIC)
    set(timeout 1800)
    set(niceness 13)
    set(resources background:1)
  endif()
  if(HOLDFAST_SANITIZE)
    set(timeout 3600)
  endif()
  add_test(NAME ${name} COMMAND nice -n ${niceness} ${command} ${ARGN})
  # Long tests start first, so that none of them runs alone at the end.
  set_tests_properties(${name} PROPERTIES COST ${seconds} RESOURCE_GROUPS ${resources}
    TIMEOUT ${timeout} SKIP_RETURN_CODE 77 ENVIRONMENT PYTHONPATH=${modules})
endfunction()

# These real-time tests count as a whole core however little they use, because they measure times.
function(holdfast_tests_need_a_core)
  set_tests_properties(${ARGN} PROPERTIES RESOURCE_GROUPS weight:${holdfast_weight_max})
endfunction()

# These tests keep their data on the disk instead of tmpfs, because durability is their subject.
function(holdfast_tests_on_disk)
  set_property(TEST ${ARGN} APPEND PROPERTY ENVIRONMENT TEST_ON_DISK=1)
endfunction()
