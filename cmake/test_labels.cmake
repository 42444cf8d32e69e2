# Registers tests with ctest, and decides which of them `./dev test` runs (tests/README.md).

# `./dev test` runs the deterministic tests, except those of these programs. They need the bench or
# the man pages, or are mostly real-time tests, and would take too long to compile.
set(holdfast_costly_programs bench_tests client_tests empty_values_test manual_text_test
  server_peer_test server_start_tests holdfast-store-sim store_simulation_tool_test)
# Of the real-time tests, it runs only these.
set(holdfast_main_real_time_tests
  agent_reads_test auth_process_test ctl_files_test process_test tls_process_test)
# The target main_tests builds the tests that `./dev test` runs, and the programs that they start.
add_custom_target(main_tests)
add_dependencies(main_tests holdfastd holdfastctl holdfast-agent holdfast_c
  holdfast_example_edge_service)

# Each real-time test holds one of these slots, however many tests ctest is told to run at a time.
file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/test_resources.json CONTENT [[
{"version": {"major": 1, "minor": 0},
 "local": [{"cores": [{"id": "all", "slots": @holdfast_cores@}]}]}
]] @ONLY)
set(CTEST_RESOURCE_SPEC_FILE ${CMAKE_BINARY_DIR}/test_resources.json PARENT_SCOPE)

# `label` is unit, storage, raft, simulation, server, client, compat, deploy or process. `timing` is
# DETERMINISTIC if the result cannot depend on the machine's speed, and otherwise REAL_TIME. The
# rest is the command, whose exit code 77 means that the test was skipped.
function(holdfast_add_test name label timing program)
  add_test(NAME ${name} COMMAND ${program} ${ARGN})
  if(timing STREQUAL DETERMINISTIC)
    list(APPEND label deterministic)
    if(NOT program IN_LIST holdfast_costly_programs AND NOT name IN_LIST holdfast_costly_programs)
      list(APPEND label main)
    endif()
  elseif(timing STREQUAL REAL_TIME)
    list(APPEND label real-time)
    set_tests_properties(${name} PROPERTIES RESOURCE_GROUPS cores:1)
    if(name IN_LIST holdfast_main_real_time_tests)
      list(APPEND label main)
    endif()
  else()
    message(FATAL_ERROR "The test ${name} must be DETERMINISTIC or REAL_TIME, not '${timing}'.")
  endif()
  if(main IN_LIST label AND TARGET ${program})
    add_dependencies(main_tests ${program})
  endif()
  # The timeout only stops a test that hangs. A test with a sanitizer runs many times slower.
  set(seconds 900)
  if(HOLDFAST_SANITIZE)
    set(seconds 3600)
  endif()
  set_tests_properties(${name} PROPERTIES LABELS "${label}" TIMEOUT ${seconds} SKIP_RETURN_CODE 77)
endfunction()
