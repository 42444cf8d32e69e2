holdfast_test(agent_test unit
  DETERMINISTIC catch_up_test.cc config_test.cc mirror_feed_test.cc names_test.cc permission_cache_test.cc
    watch_following_test.cc watch_hub_test.cc
  LIBS holdfast_agent)

add_library(fake_machine MODULE fake_machine.cc)
target_link_libraries(fake_machine PRIVATE holdfast_warnings ${CMAKE_DL_LIBS})
add_library(kill_at_step MODULE kill_at_step.cc)
target_link_libraries(kill_at_step PRIVATE holdfast_warnings)

# Debian's Python: they need its grpcio.
foreach(test access_test files_test life_test log_test reads_test revocation_test
    languages_test plain_clients_test process_test rights_test silence_test watch_test
    bad_member_test proxies_test reports_test files_crash_test files_proxies_test following_test
    site_test)
  holdfast_python_test(agent_${test} process REAL_TIME ${test}.py ${CMAKE_BINARY_DIR}
    ${PROJECT_SOURCE_DIR})
endforeach()
holdfast_tests_need_last_release(agent_following_test)

# One test for each client, because they mostly wait and can do so at the same time.
foreach(client Go Node Python)
  string(TOLOWER ${client} name)
  holdfast_python_test(agent_${name}_client_test process REAL_TIME etcd_clients_test.py
    ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR} ${client})
endforeach()
