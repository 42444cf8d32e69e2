# Who belongs to the cluster, and changing it.
add_library(holdfast_server_members STATIC
  cluster_service.cc errand.cc format_raiser.cc level_check.cc member_answer.cc member_changer.cc member_rules.cc
  member_service.cc members.cc peer_member_service.cc publisher.cc)
target_link_libraries(holdfast_server_members
  PUBLIC holdfast_server_config holdfast_server_peers holdfast_server_request)
