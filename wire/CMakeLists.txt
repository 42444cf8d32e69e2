# The interfaces that RPC handlers are written against (Wire W1).
add_library(holdfast_wire_service STATIC
  grpc/call_routes.cc grpc/field_count.cc grpc/grpc_log.cc grpc/grpc_status.cc grpc/local_call.cc
  grpc/reactor.cc)
target_link_libraries(holdfast_wire_service
  PUBLIC holdfast_base gRPC::grpc++ protobuf::libprotobuf absl::cord absl::flat_hash_map
  PRIVATE holdfast_grpc_log)

# Sockets, event loops, HTTP/1.1, HTTP/2, and gRPC over HTTP/2. This library does not depend on the
# store.
add_library(holdfast_wire STATIC
  http/client_acceptor.cc net/event_loop.cc http/connection_handshake.cc net/host_names.cc http/http_connection.cc
  http/http_exchange.cc http/http_message.cc http/http_server.cc http2/http2_server.cc http2/call.cc grpc/framing.cc
  http2/outgoing.cc http2/connection.cc http2/http_stream.cc http2/connection_tracker.cc http2/session.cc
  http2/fair_scheduler.cc http2/head_rules.cc http/http_request_parser.cc
  net/listen_socket.cc service_manager.cc net/socket.cc net/url.cc)
target_link_libraries(holdfast_wire
  PUBLIC holdfast_wire_service holdfast_wire_tls absl::any_invocable absl::flat_hash_map
  PRIVATE holdfast_deps::beast holdfast_deps::nghttp2 OpenSSL::SSL ZLIB::ZLIB)
# This file defines a Boost macro, which must come before all of Boost's headers.
set_source_files_properties(http/http_request_parser.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# Members and site agents ration their full syncs with this. It is apart because the bench's model
# links it.
add_library(holdfast_load_admission STATIC load_admission.cc)
target_link_libraries(holdfast_load_admission PUBLIC holdfast_base)

add_subdirectory(etcd)
add_subdirectory(link)
add_subdirectory(tls)
