holdfast_test(server_mirror_test server
  DETERMINISTIC client_table_test.cc load_admission_test.cc
  REAL_TIME mirror_service_test.cc
  LIBS holdfast_server)
