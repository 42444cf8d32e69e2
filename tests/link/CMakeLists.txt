add_library(holdfast_stepped_link STATIC stepped_peer_connection.cc)
holdfast_as_test(holdfast_stepped_link holdfast_wire_link)

holdfast_test(link_test server
  DETERMINISTIC rules_test.cc simulation_test.cc
  REAL_TIME messenger_test.cc
  LIBS holdfast_stepped_link holdfast_test_certificates)
