# The KV service, the batch door, and exactly-once sessions.
add_library(holdfast_server_kv STATIC
  exchange_codec.cc exchange_request.cc exchange_rights.cc
  exchange_service.cc exchange_stream.cc key_values.cc
  kv_reads.cc kv_service.cc range_stream.cc session_clock.cc session_service.cc session_stamp.cc)
target_link_libraries(holdfast_server_kv
  PUBLIC holdfast_server_request holdfast_server_metrics)
