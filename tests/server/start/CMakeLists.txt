holdfast_test(server_config_test server PROGRAM server_start_tests
  DETERMINISTIC config_flags_test.cc config_habits_test.cc config_identity_test.cc
    memory_monitor_test.cc store_memory_test.cc config_data_dir_test.cc
  REAL_TIME config_services_test.cc thread_policy_test.cc
  LIBS holdfast_source_path holdfast_server)
holdfast_test(server_member_test server PROGRAM server_start_tests
  REAL_TIME member_changes_test.cc member_join_test.cc
  LIBS holdfast_server)
holdfast_test(server_backup_test server PROGRAM server_start_tests
  DETERMINISTIC backup_test.cc
  LIBS holdfast_server holdfast_raft_log OpenSSL::Crypto nlohmann_json::nlohmann_json)
holdfast_test(server_member_process_test process PROGRAM server_start_tests
  REAL_TIME member_process_test.cc
  LIBS holdfast_local_cluster absl::strings absl::time)
add_dependencies(server_start_tests holdfastd holdfastctl)
holdfast_test(server_repair_test server PROGRAM server_start_tests
  DETERMINISTIC own_store_test.cc pseudo_members_test.cc repair_step_test.cc LIBS holdfast_server)
holdfast_python_test(server_current_etcd_test process REAL_TIME current_etcd_test.py
  ${CMAKE_BINARY_DIR} ${PROJECT_SOURCE_DIR})
