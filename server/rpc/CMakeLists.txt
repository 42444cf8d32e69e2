# etcd's errors, and what the services need of gRPC.
add_library(holdfast_server_rpc STATIC
  etcd_errors.cc grpc_log.cc grpc_status.cc inner_channel.cc)
target_link_libraries(holdfast_server_rpc
  PUBLIC holdfast_wire_service)
