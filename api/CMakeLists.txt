# The wire: messages and gRPC stubs generated from the .proto files. No code of ours.
set(proto_out ${CMAKE_CURRENT_BINARY_DIR}/gen)
file(MAKE_DIRECTORY ${proto_out})
set(files "")
set(messages "")
set(services "")
set(protos etcd/kv etcd/rpc etcd/health etcd/election etcd/lock etcd/auth
           holdfast/raft holdfast/command holdfast/members holdfast/backup
           holdfast/client holdfast/exchange holdfast/access holdfast/auth holdfast/agent
           holdfast/changes holdfast/overview holdfast/rollouts)
if(NOT PROJECT_IS_TOP_LEVEL)  # what the client library speaks
  set(protos etcd/kv etcd/rpc etcd/auth holdfast/command holdfast/client holdfast/exchange
             holdfast/rollouts)
endif()
foreach(proto ${protos})
  set(outputs ${proto_out}/${proto}.pb.cc ${proto_out}/${proto}.pb.h
              ${proto_out}/${proto}.grpc.pb.cc ${proto_out}/${proto}.grpc.pb.h)
  add_custom_command(
    OUTPUT ${outputs}
    COMMAND protobuf::protoc --proto_path=${CMAKE_CURRENT_SOURCE_DIR} --cpp_out=${proto_out}
            --grpc_out=${proto_out} --plugin=protoc-gen-grpc=$<TARGET_FILE:gRPC::grpc_cpp_plugin>
            ${CMAKE_CURRENT_SOURCE_DIR}/${proto}.proto
    DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${proto}.proto
    VERBATIM)
  list(APPEND files ${outputs})
  list(APPEND messages ${proto_out}/${proto}.pb.cc)
  list(APPEND services ${proto_out}/${proto}.grpc.pb.cc)
endforeach()
add_custom_target(holdfast_api_files DEPENDS ${files})  # all that a linter needs
# The stubs of all services are one unit: each by itself is little more than gRPC's headers.
list(TRANSFORM services REPLACE "${proto_out}/(.+)" "#include \"\\1\"\n" OUTPUT_VARIABLE includes)
list(JOIN includes "" includes)
file(CONFIGURE OUTPUT ${proto_out}/services.cc CONTENT "${includes}")
set_property(SOURCE ${proto_out}/services.cc PROPERTY OBJECT_DEPENDS ${services})
add_library(holdfast_api STATIC ${messages} ${proto_out}/services.cc)
# In generated code, assertions only check Protobuf against itself, and slow down every message.
# Our own sources keep the assertions of all libraries.
target_compile_definitions(holdfast_api PRIVATE $<$<CONFIG:RelWithDebInfo>:NDEBUG>)
add_dependencies(holdfast_api holdfast_api_files)
target_include_directories(holdfast_api SYSTEM PUBLIC ${proto_out})
target_link_libraries(holdfast_api PUBLIC gRPC::grpc++ protobuf::libprotobuf)
set_target_properties(holdfast_api PROPERTIES POSITION_INDEPENDENT_CODE ON)
