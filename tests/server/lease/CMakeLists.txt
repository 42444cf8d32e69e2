holdfast_test(server_lease_test server
  DETERMINISTIC lessor_core_test.cc lessor_world.cc lease_apply_test.cc
  REAL_TIME lease_service_test.cc
  LIBS holdfast_server)
