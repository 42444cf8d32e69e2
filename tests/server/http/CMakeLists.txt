holdfast_test(server_http_test server
  SOURCES connections_test.cc gateway_json_test.cc http_gateway_test.cc http_server_test.cc orderly_stop_test.cc
  LIBS holdfast_server)
