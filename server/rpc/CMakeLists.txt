# What a component is.
add_library(holdfast_server_rpc INTERFACE)
target_link_libraries(holdfast_server_rpc INTERFACE holdfast_wire_etcd)
