# The parts of the etcd protocol that a member and the agent share: errors and read options.
add_library(holdfast_wire_etcd STATIC call_terms.cc etcd_errors.cc)
target_link_libraries(holdfast_wire_etcd PUBLIC holdfast_wire_service holdfast_protocol)

# The JSON gateway, and gRPC's health protocol.
add_library(holdfast_wire_gateway STATIC
  gateway.cc gateway_codec.cc gateway_json.cc gateway_routes.cc gateway_stream.cc json_pieces.cc grpc_health.cc
  shorten_range.cc)
target_link_libraries(holdfast_wire_gateway
  PUBLIC holdfast_wire holdfast_wire_etcd nlohmann_json::nlohmann_json)
# Users of the gateway link the Protobuf messages themselves, because the client library already
# contains them.
target_include_directories(holdfast_wire_gateway SYSTEM PUBLIC
  $<TARGET_PROPERTY:holdfast_messages,INTERFACE_INCLUDE_DIRECTORIES>)
add_dependencies(holdfast_wire_gateway holdfast_api_files)
