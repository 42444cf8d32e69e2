# What a service is written against (Wire W1).
add_library(holdfast_wire_service STATIC
  grpc/field_count.cc grpc/grpc_log.cc grpc/grpc_status.cc grpc/inner_channel.cc grpc/relay.cc grpc/service.cc
  grpc/witness.cc)
target_link_libraries(holdfast_wire_service
  PUBLIC holdfast_base gRPC::grpc++ protobuf::libprotobuf PRIVATE OpenSSL::Crypto)

# Sockets, event loops, HTTP/1.1, HTTP/2 and gRPC on it: nothing of the store.
find_library(HTTP_PARSER http_parser REQUIRED)
find_library(NGHTTP2 nghttp2 REQUIRED)
find_package(ZLIB REQUIRED)
add_library(holdfast_wire STATIC
  client_acceptor.cc event_loop.cc greeting.cc host_names.cc http_connection.cc
  http_exchange.cc http_message.cc http_server.cc http2_server.cc grpc/call.cc grpc/framing.cc
  grpc/outgoing.cc http2/connection.cc http2/http_stream.cc http2/ledger.cc http2/session.cc
  http2/fair_work.cc http2/head_rules.cc listen_socket.cc service_manager.cc socket.cc url.cc)
target_link_libraries(holdfast_wire
  PUBLIC holdfast_wire_service holdfast_wire_tls absl::any_invocable absl::flat_hash_map
  PRIVATE ${HTTP_PARSER} ${NGHTTP2} OpenSSL::SSL ZLIB::ZLIB)
add_subdirectory(etcd)
add_subdirectory(link)
add_subdirectory(tls)
