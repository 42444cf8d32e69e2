holdfast_test(server_kv_test server PROGRAM server_kv_tests
  DETERMINISTIC cluster_time_test.cc kv_apply_model_test.cc kv_apply_test.cc kv_model.cc
    kv_pipeline_batch_test.cc kv_pipeline_test.cc kv_state_machine_test.cc kv_validate_test.cc
    scan_pool_test.cc session_apply_test.cc command_keys_test.cc write_queue_test.cc
  REAL_TIME kv_service_test.cc range_stream_test.cc write_pacer_test.cc session_stamp_test.cc
    write_waiting_test.cc
  LIBS holdfast_server)
holdfast_test(session_service_test server PROGRAM server_kv_tests
  REAL_TIME session_service_test.cc
  LIBS holdfast_server)
holdfast_test_library(holdfast_door_testing
  SOURCES door_unary.cc exchange_caller.cc LIBS holdfast_api holdfast_base)
holdfast_test(server_door_test server PROGRAM server_kv_tests
  REAL_TIME door_cases.cc door_member.cc door_test.cc exchange_random_test.cc
          exchange_stream_test.cc
  LIBS holdfast_door_testing holdfast_server)
