holdfast_test(secrets_test server
  DETERMINISTIC auth_flags_test.cc jwt_test.cc password_pool_test.cc password_test.cc
  LIBS holdfast_server holdfast_source_path
       holdfast_test_certificates)
