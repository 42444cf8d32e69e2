# Whole clusters in virtual time: the program, and the same for CI.
add_library(holdfast_simulation STATIC
  clients.cc faults.cc figures.cc history_check.cc member.cc member_rules.cc network.cc
  operators.cc runner.cc sim_disk.cc sim_machine.cc sim_options.cc witness.cc world.cc)
target_include_directories(holdfast_simulation PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(holdfast_simulation PUBLIC holdfast_raft holdfast_history)

add_executable(holdfast-sim main.cc)
target_link_libraries(holdfast-sim PRIVATE holdfast_simulation CLI11::CLI11)

holdfast_test(simulation_test simulation
  DETERMINISTIC simulation_test.cc
  LIBS holdfast_simulation)
