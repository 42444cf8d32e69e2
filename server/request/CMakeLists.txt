# What every request passes: admission, the pipeline, pools.
add_library(holdfast_server_request STATIC
  admission.cc answer.cc note.cc request_pipeline.cc responders.cc scan_pool.cc)
target_link_libraries(holdfast_server_request
  PUBLIC holdfast_server_apply absl::any_invocable absl::function_ref absl::span)
