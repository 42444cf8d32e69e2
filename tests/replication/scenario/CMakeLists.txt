add_library(holdfast_scenario STATIC args.cc commands.cc describe.cc script.cc world.cc)
target_include_directories(holdfast_scenario PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
holdfast_as_test(holdfast_scenario holdfast_core_member)

holdfast_test(scenario_test raft
  DETERMINISTIC script_test.cc scenario_test.cc
  LIBS holdfast_scenario holdfast_source_path)

# scenario-tool [--rewrite] FILES
add_executable(scenario-tool scenario_tool.cc)
target_link_libraries(scenario-tool PRIVATE holdfast_scenario)
