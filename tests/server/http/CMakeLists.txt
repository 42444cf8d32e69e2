holdfast_test(server_http_test server
  DETERMINISTIC gateway_json_test.cc json_pieces_test.cc turn_away_rule_test.cc
  REAL_TIME connections_test.cc http_gateway_test.cc http_server_test.cc orderly_stop_test.cc
  LIBS holdfast_server)
