# Sockets, event loop, HTTP/1.1: no gRPC, nothing of the store.
find_library(HTTP_PARSER http_parser REQUIRED)
add_library(holdfast_wire STATIC
  client_acceptor.cc connection_table.cc event_loop.cc http_connection.cc http_message.cc
  http_server.cc listen_socket.cc url.cc)
target_link_libraries(holdfast_wire
  PUBLIC holdfast_base absl::any_invocable
  PRIVATE ${HTTP_PARSER})
add_subdirectory(tls)
