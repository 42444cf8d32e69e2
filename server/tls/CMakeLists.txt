# Who gets to the ports: certificates and their upkeep, browsers, what lies open.
add_library(holdfast_server_tls STATIC auto_tls.cc browser_rules.cc exposure.cc member_tls.cc)
target_link_libraries(holdfast_server_tls
  PUBLIC holdfast_server_config holdfast_server_metrics holdfast_wire_tls)
