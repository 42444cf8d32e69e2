# Our own programs' waits: with base/steady_absl.cc.
holdfast_test(steady_test unit REAL_TIME steady_test.cc
  LIBS holdfast_wall_clock holdfast_steady_absl holdfast_client holdfast_api holdfast_base gRPC::grpc++)

holdfast_test(wall_clock_process_test process REAL_TIME member_test.cc
  LIBS holdfast_process_testing holdfast_server)
add_dependencies(wall_clock_process_test holdfast_wall_clock)

holdfast_test(wall_clock_client_test client REAL_TIME client_test.cc
  LIBS holdfast_wall_clock holdfast_testing holdfast_client holdfast_base)
