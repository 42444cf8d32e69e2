holdfast_test_library(holdfast_fake_server SOURCES fake_server.cc
  LIBS holdfast_reserved_port holdfast_api holdfast_base)
holdfast_test(client_test client PROGRAM client_tests
  DETERMINISTIC ctl_output_test.cc seen_stores_test.cc service_dir_test.cc txn_script_test.cc
    block_heap_test.cc version_store_test.cc
  REAL_TIME client_test.cc clients_command_test.cc connections_test.cc ctl_test.cc hedge_test.cc
    policy_test.cc uplink_test.cc
  LIBS holdfast_fake_server holdfast_ctl holdfast_client holdfast_base holdfast_api holdfast_warnings)

# Of its own: its tests fork, which a process with gRPC's threads should not.
holdfast_test(cache_test client
  DETERMINISTIC cache_append_test.cc cache_ctl_test.cc cache_format_test.cc cache_sharing_test.cc
    cache_revocations_test.cc descriptor_test.cc old_cache_test.cc override_file_test.cc
  REAL_TIME last_good_age_test.cc last_good_probation_test.cc last_good_test.cc
  LIBS holdfast_ctl holdfast_client holdfast_base holdfast_api holdfast_warnings)

# It replaces the C library's file calls.
holdfast_test(cache_crash_test client
  DETERMINISTIC cache_crash_test.cc watched_disk.cc
  LIBS holdfast_client holdfast_base holdfast_api holdfast_warnings)

# The programs as a shell starts them.
holdfast_test(ctl_program_test client PROGRAM client_tests
  REAL_TIME ctl_program_test.cc
  LIBS holdfast_fake_server holdfast_local_cluster holdfast_base holdfast_api holdfast_warnings)
add_dependencies(client_tests holdfastctl holdfast-bench holdfast-demo)

holdfast_python_test(ctl_auth_test process REAL_TIME ctl_auth_test.py ${CMAKE_BINARY_DIR})

# An outside project finds and links the installed library.
holdfast_add_test(find_package_test client REAL_TIME
  ${CMAKE_CURRENT_SOURCE_DIR}/find_package_test.sh ${PROJECT_SOURCE_DIR} ${CMAKE_BINARY_DIR})

# What is shipped for the tests of services. It shares no program: its testing:: would hide gtest's.
holdfast_test(client_testing_test client
  REAL_TIME c_api_test.cc fake_store_test.cc service_example_test.cc
  LIBS holdfast_testing holdfast_client holdfast_base holdfast_api holdfast_warnings)

# Mirrors: the engine in virtual time, and the whole client on a store in this process.
holdfast_test(mirror_test client PROGRAM mirror_tests
  DETERMINISTIC reconnect_schedule_test.cc mirror_age_test.cc mirror_model_test.cc
    mirror_override_test.cc mirror_probation_test.cc mirror_set_test.cc guard_revert_test.cc
    accept_test.cc mirror_idle_test.cc approval_tracker_test.cc fail_closed_test.cc mirror_trial_test.cc quarantine_test.cc
    mirror_core_test.cc mirror_start_test.cc live_start_test.cc mirror_lifetimes_test.cc
    override_end_test.cc cluster_caches_test.cc lost_revocations_test.cc
  REAL_TIME mirror_client_test.cc
  LIBS holdfast_testing holdfast_client holdfast_base holdfast_api holdfast_warnings)
holdfast_python_test(mirror_pure_core_test client DETERMINISTIC pure_core_test.py)

# Other languages: the shared library, through Python's ctypes and from C99.
holdfast_python_test(bindings_test client REAL_TIME bindings_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
holdfast_python_test(login_process_test client REAL_TIME login_process_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
holdfast_python_test(python_client_test client REAL_TIME python_client_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
foreach(part boundary fork fork_stress interpreter sessions signals start)
  holdfast_python_test(python_${part}_test client REAL_TIME python_${part}_test.py
    ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR})
endforeach()

# Processes that crash with new data, and their successors.
holdfast_test(client_probation_test client OWN_MAIN
  REAL_TIME probation_test.cc
  LIBS holdfast_testing holdfast_client holdfast_base holdfast_api holdfast_warnings)

# fork(): what a parent with a client leaves to its children. The processes are this program, anew.
holdfast_test(client_fork_test client OWN_MAIN
  REAL_TIME fork_test.cc
  LIBS holdfast_testing holdfast_client holdfast_base holdfast_api holdfast_warnings)

holdfast_test(client_session_test client PROGRAM client_tests
  REAL_TIME session_test.cc
  LIBS holdfast_fake_server holdfast_client holdfast_base holdfast_api holdfast_warnings)

# Probes, failovers and remembered addresses.
holdfast_test(client_reach_test client PROGRAM client_tests
  DETERMINISTIC known_members_test.cc probe_record_test.cc
  REAL_TIME address_keeper_test.cc cache_endpoints_test.cc channel_test.cc failover_test.cc
  LIBS holdfast_fake_server holdfast_local_cluster holdfast_test_certificates holdfast_client
       holdfast_base holdfast_api holdfast_warnings)

# Tries over the batch stream.
holdfast_test(client_exchange_test client PROGRAM client_tests
  REAL_TIME exchange_link_test.cc fake_exchange.cc
  LIBS holdfast_fake_server holdfast_client holdfast_base holdfast_api holdfast_warnings)

# Logins and denials: the whole client on a FakeStore, and the mirrors' engine in virtual time.
holdfast_test(client_auth_test client PROGRAM mirror_tests
  DETERMINISTIC mirror_denied_test.cc
  REAL_TIME login_test.cc
  LIBS holdfast_testing holdfast_client holdfast_base holdfast_api holdfast_warnings)

# TLS: on a server in the test's process, and on real members.
holdfast_test(client_tls_test client PROGRAM client_tests
  REAL_TIME tls_test.cc
  LIBS holdfast_fake_server holdfast_test_certificates holdfast_client holdfast_base holdfast_api
       holdfast_warnings OpenSSL::Crypto)
holdfast_test(client_tls_member_test client PROGRAM client_tests
  REAL_TIME tls_member_test.cc
  LIBS holdfast_local_cluster holdfast_test_certificates holdfast_client holdfast_warnings)
target_compile_definitions(client_tests PRIVATE
  "HOLDFAST_RUN_PYTHON=\"HOLDFAST_LIBRARY='$<TARGET_FILE:holdfast_c>' PYTHONPATH='${PROJECT_SOURCE_DIR}/client/python' '${HOLDFAST_TEST_PYTHON}' -B\"")
add_dependencies(client_tests holdfastd holdfastctl holdfast_c)

# Its testing:: is holdfast::testing, which for the sources beside it would hide gtest's.
set_source_files_properties(login_test.cc mirror_client_test.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
