# The client port: gRPC and HTTP on one socket, health.
add_library(holdfast_server_http STATIC client_port.cc descriptor_plan.cc health.cc listener.cc)
target_link_libraries(holdfast_server_http PUBLIC holdfast_wire_gateway holdfast_server_metrics)
