holdfast_test(server_watch_test server
  DETERMINISTIC response_memory_test.cc watch_hub_test.cc watch_index_test.cc watch_model_test.cc
    watch_test_world.cc
  REAL_TIME watch_service_test.cc
  LIBS holdfast_server)
