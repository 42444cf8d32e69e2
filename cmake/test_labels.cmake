# Labels the tests, and so decides which of them each command of ./dev runs (tests/README.md).

include(${CMAKE_CURRENT_LIST_DIR}/test_schedule.cmake)
set(CTEST_RESOURCE_SPEC_FILE ${holdfast_test_resources} PARENT_SCOPE)

# `./dev check` runs these. They read the sources, and need none of the product to be built.
set(holdfast_quick_checks labels_test last_release_steps_test
  manual_links_test mirror_pure_core_test mutants_apply_test source_rules_test version_test)

# These take too long for every push, so only `./dev long-run` runs them.
set(holdfast_long_tests
  bench_commands_test bench_drills_test bench_wrong_answers_test python_fork_stress_test
  recovery_restore_room_test recovery_small_machines_test)

# `./dev test` runs the deterministic tests, except those of these programs. They need the bench or
# the man pages, or are mostly real-time tests, and would take too long to compile.
set(holdfast_costly_programs bench_tests client_tests empty_values_test manual_text_test
  server_peer_test server_start_tests holdfast-store-sim store_simulation_tool_test)
# Of the real-time tests, it runs only these.
set(holdfast_main_real_time_tests
  agent_reads_test auth_process_test ctl_files_test kill_test process_test tls_process_test)
# The target main_tests builds the tests that `./dev test` runs, and the programs that they start.
add_custom_target(main_tests)
add_dependencies(main_tests holdfastd holdfastctl holdfast-agent holdfast_c
  holdfast_example_edge_service)

# `label` is unit, storage, raft, simulation, server, client, compat, deploy or process. `timing` is
# DETERMINISTIC if the result cannot depend on the machine's speed, and otherwise REAL_TIME. The
# rest is the command, whose exit code 77 means that the test was skipped.
function(holdfast_add_test name label timing program)
  set(path ${program})
  if(TARGET ${program})
    set(path $<TARGET_FILE:${program}>)
  endif()
  holdfast_schedule_test(${name} ${timing} ${PROJECT_SOURCE_DIR}/tests ${path} ${ARGN})
  if(name IN_LIST holdfast_quick_checks)
    list(APPEND label check)
  elseif(name IN_LIST holdfast_long_tests)
    list(APPEND label long)
  endif()
  if(timing STREQUAL DETERMINISTIC)
    list(APPEND label deterministic)
    if(NOT program IN_LIST holdfast_costly_programs AND NOT name IN_LIST holdfast_costly_programs)
      list(APPEND label main)
    endif()
  elseif(timing STREQUAL REAL_TIME)
    list(APPEND label real-time)
    if(name IN_LIST holdfast_main_real_time_tests)
      list(APPEND label main)
    endif()
  else()
    message(FATAL_ERROR "The test ${name} must be DETERMINISTIC or REAL_TIME, not '${timing}'.")
  endif()
  if(main IN_LIST label AND TARGET ${program})
    add_dependencies(main_tests ${program})
  endif()
  set_tests_properties(${name} PROPERTIES LABELS "${label}")
endfunction()

# These tests run the last release's server, so ctest first gets it (tests/last_release).
function(holdfast_tests_need_last_release)
  set_property(TEST ${ARGN} APPEND PROPERTY FIXTURES_REQUIRED last_release_server)
endfunction()
