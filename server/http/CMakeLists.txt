# The client port: gRPC and HTTP on one socket, the JSON gateway, health.
add_library(holdfast_server_http STATIC
  client_port.cc descriptor_plan.cc gateway.cc gateway_codec.cc gateway_json.cc gateway_routes.cc
  gateway_stream.cc grpc_health.cc health.cc listener.cc)
target_link_libraries(holdfast_server_http
  PUBLIC holdfast_wire holdfast_server_metrics nlohmann_json::nlohmann_json)
