# Calls between members, over one peer connection for each pair of members.
add_library(holdfast_wire_link STATIC
  call.cc connector.cc peer_protocol.cc peer_connection.cc messenger.cc)
target_link_libraries(holdfast_wire_link PUBLIC holdfast_wire PRIVATE holdfast_deps::nghttp2)
