holdfast_test_library(holdfast_peer_test_util
  SOURCES peer_snapshot_test_util.cc peer_test_util.cc LIBS holdfast_reserved_port holdfast_server)
holdfast_test(server_peer_test server
  DETERMINISTIC peer_validation_test.cc peer_assembler_test.cc
  REAL_TIME old_peer_test.cc peer_codec_test.cc peer_snapshot_resume_test.cc peer_snapshot_test.cc
    peer_transport_test.cc peers_test.cc routes_test.cc
  LIBS holdfast_fault_file_system holdfast_local_cluster holdfast_peer_test_util)
# It has a Meta() of its own, beside that of peer_snapshot_test_util.h.
set_source_files_properties(peer_assembler_test.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
