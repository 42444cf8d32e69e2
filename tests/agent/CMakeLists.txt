holdfast_test(agent_test unit
  SOURCES catch_up_test.cc config_test.cc mirror_feed_test.cc names_test.cc rights_table_test.cc
    watch_hub_test.cc
  LIBS holdfast_agent)

add_library(fake_machine MODULE fake_machine.cc)
target_link_libraries(fake_machine PRIVATE holdfast_warnings ${CMAKE_DL_LIBS})

# Debian's Python: they need its grpcio.
foreach(test access_test files_test life_test reads_test revocation_test rights_test silence_test watch_test)
  add_test(NAME agent_${test} COMMAND ${HOLDFAST_TEST_PYTHON} -B
    ${CMAKE_CURRENT_SOURCE_DIR}/${test}.py ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR})
  set_tests_properties(agent_${test} PROPERTIES LABELS process TIMEOUT 600)
endforeach()

holdfast_long_tests(agent_life_test agent_revocation_test)
