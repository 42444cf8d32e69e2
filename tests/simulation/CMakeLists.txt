# The whole store in virtual time. Its kernel switches x86-64 stacks and replaces private functions
# of Debian 12's libraries, and a sanitizer would replace the same functions of the C library.
if(HOLDFAST_SANITIZE OR NOT CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64
   OR NOT absl_VERSION MATCHES "^20220623")
  return()
endif()

# Objects and not an archive, because nothing refers to most of them by name.
add_library(holdfast_simulated_kernel OBJECT
  kernel/descriptor.cc kernel/disks.cc kernel/heap.cc kernel/libraries.cc kernel/network.cc
  kernel/processes.cc kernel/thread_calls.cc kernel/threads.cc kernel/time_calls.cc)
target_link_libraries(holdfast_simulated_kernel PUBLIC holdfast_base holdfast_mvcc)

# Optimized like the code that it runs, unlike other tests.
add_library(holdfast_simulated_world STATIC
  access.cc agents.cc backups.cc bulk.cc busy_mirror.cc callers.cc changes.cc cluster.cc
  commands.cc data_checks.cc data_clients.cc faults.cc figures.cc fleet.cc
  check_in_tap.cc mirror_reports.cc rollout_evidence.cc rollout_figures.cc rollout_reasons.cc
  fleet_changes.cc fleet_plan.cc guard_model.cc guards.cc guest.cc history_recorder.cc judge.cc
  lifetimes.cc logins.cc lone_member.cc outages.cc overload.cc plan.cc probes.cc recovery.cc
  report.cc rollout_checks.cc rollout_records.cc root_recovery.cc runner.cc scenario.cc
  scenario_runs.cc second_cluster.cc services.cc short_disk.cc space.cc step_kinds.cc summary.cc
  timeline.cc followers.cc prefix_limits.cc watchers.cc worker.cc world.cc write_sessions.cc
  schemas.cc
  first_quorum.cc following.cc shared_cache.cc site_agents.cc)
target_link_libraries(holdfast_simulated_world PUBLIC holdfast_agent holdfast_ctl holdfast_server
  PRIVATE holdfast_deps::nghttp2 tomlplusplus::tomlplusplus)

# The source is compiled apart from the program, because gRPC would use the unoptimized std::string
# of a test's own source.
function(holdfast_simulated_program name source)
  add_library(${name}_main OBJECT ${ARGN} ${source})
  target_link_libraries(${name}_main PUBLIC holdfast_simulated_world)
  add_executable(${name} ${ARGN}
    $<TARGET_OBJECTS:holdfast_simulated_kernel> $<TARGET_OBJECTS:${name}_main>)
  holdfast_as_test(${name} holdfast_simulated_world holdfast_steady_absl)
  # Its own variables keep their addresses from run to run, and the libraries call its functions.
  target_link_options(${name} PRIVATE -no-pie -rdynamic
    -Wl,--wrap=_ZN8holdfast4base7Runtime6SystemEv)
endfunction()
holdfast_simulated_program(holdfast-store-sim main.cc)
# For `./dev instructions`, which installs the headers of valgrind.
holdfast_simulated_program(holdfast-instructions instructions.cc EXCLUDE_FROM_ALL)

holdfast_add_test(store_simulation_test simulation DETERMINISTIC
  holdfast-store-sim --first 1 --count 70 --replay-every 10)
holdfast_add_test(store_scenarios_test simulation DETERMINISTIC
  holdfast-store-sim --scenario ${CMAKE_CURRENT_SOURCE_DIR}/scenarios)
holdfast_python_test(store_simulation_tool_test simulation DETERMINISTIC
  tool_test.py ${CMAKE_BINARY_DIR})
