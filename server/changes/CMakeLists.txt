# History, differences, and taking changes back.
add_library(holdfast_server_changes STATIC
  change_plan.cc changed_keys.cc changes_service.cc differences.cc history_list.cc mark_writes.cc
  moments.cc)
target_link_libraries(holdfast_server_changes PUBLIC holdfast_server_request)
