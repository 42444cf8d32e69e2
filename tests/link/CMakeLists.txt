add_library(holdfast_stepped_link STATIC stepped_link.cc)
target_link_libraries(holdfast_stepped_link PUBLIC holdfast_wire_link)
target_compile_options(holdfast_stepped_link PRIVATE ${HOLDFAST_TEST_OPTIONS})

holdfast_test(link_test server
  SOURCES messenger_test.cc rules_test.cc simulation_test.cc
  LIBS holdfast_stepped_link holdfast_test_certificates)
