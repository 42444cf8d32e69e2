# Members talking to each other.
add_library(holdfast_server_peers STATIC
  peer_calls.cc peer_codec.cc peer_disks.cc peer_snapshot_assembler.cc peer_snapshot_partials.cc
  peer_port.cc peer_snapshot_receiver.cc peer_snapshot_sender.cc peer_stream.cc peer_transport.cc)
target_link_libraries(holdfast_server_peers
  PUBLIC holdfast_wire_link holdfast_server_rpc holdfast_api holdfast_raft_log holdfast_raft)
