# The wire: messages and gRPC stubs generated from the .proto files. No code of ours.
set(proto_out ${CMAKE_CURRENT_BINARY_DIR}/gen)
file(MAKE_DIRECTORY ${proto_out})

# What the client library speaks, and what only the programs do.
set(library_protos etcd/kv etcd/rpc etcd/auth holdfast/command holdfast/client holdfast/exchange
                   holdfast/changes holdfast/rollouts)
# As a part of another project, only these are generated, so they must not import any other.
foreach(proto IN LISTS library_protos)
  file(STRINGS ${proto}.proto imports REGEX "^import \"(etcd|holdfast)/")
  string(REGEX MATCHALL "(etcd|holdfast)/[a-z_]+" imports "${imports}")
  list(REMOVE_ITEM imports ${library_protos})
  if(imports)
    message(FATAL_ERROR "${proto}.proto imports ${imports}, which is not in library_protos")
  endif()
endforeach()
set(program_protos "")
if(PROJECT_IS_TOP_LEVEL)
  set(program_protos etcd/health etcd/election etcd/lock holdfast/raft holdfast/members
                     holdfast/backup holdfast/access holdfast/auth holdfast/agent holdfast/overview)
endif()

set(files "")
foreach(proto ${library_protos} ${program_protos})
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
endforeach()
add_custom_target(holdfast_api_files DEPENDS ${files})  # all that a linter needs

function(holdfast_generated_library name)
  add_library(${name} STATIC ${ARGN})
  # In generated code, assertions only check Protobuf against itself, and slow down every message.
  # Our own sources keep the assertions of all libraries.
  target_compile_definitions(${name} PRIVATE $<$<CONFIG:RelWithDebInfo>:NDEBUG>)
  add_dependencies(${name} holdfast_api_files)
  target_include_directories(${name} SYSTEM PUBLIC ${proto_out})
  target_link_libraries(${name} PUBLIC gRPC::grpc++ protobuf::libprotobuf)
endfunction()

# Adds the generated sources with that suffix to the target as one unit, because each by itself is
# little more than the headers of Protobuf and gRPC.
function(holdfast_generated_unit target suffix)
  set(text "")
  foreach(proto IN LISTS ARGN)
    # With Protobuf 3.21, every source with messages defines these two names for itself.
    foreach(name schemas file_default_instances)
      string(MAKE_C_IDENTIFIER ${name}_${proto} unique)
      string(APPEND text "#undef ${name}\n#define ${name} ${unique}\n")
    endforeach()
    string(APPEND text "#include \"${proto}${suffix}\"\n")
  endforeach()
  file(CONFIGURE OUTPUT ${proto_out}/${target}.cc CONTENT "${text}")
  target_sources(${target} PRIVATE ${proto_out}/${target}.cc)
endfunction()

# The server needs only the messages. Those of the library stay one object for each file, so that a
# service can link its own copy of some of them next to libholdfast.a.
list(TRANSFORM library_protos REPLACE ".+" "${proto_out}/\\0.pb.cc" OUTPUT_VARIABLE messages)
holdfast_generated_library(holdfast_messages ${messages})
if(program_protos AND Protobuf_VERSION MATCHES "^3\\.21\\.")
  holdfast_generated_unit(holdfast_messages .pb.cc ${program_protos})
else()  # Other releases define other names, which would clash in one unit.
  foreach(proto IN LISTS program_protos)
    target_sources(holdfast_messages PRIVATE ${proto_out}/${proto}.pb.cc)
  endforeach()
endif()

# The stubs that the client library uses.
set(library_services etcd/rpc etcd/auth holdfast/client holdfast/rollouts)
holdfast_generated_library(holdfast_library_stubs)
holdfast_generated_unit(holdfast_library_stubs .grpc.pb.cc ${library_services})
target_link_libraries(holdfast_library_stubs PUBLIC holdfast_messages)

# All messages and all stubs, for holdfastctl, the bench and the tests.
set(other_services ${library_protos} ${program_protos})
list(REMOVE_ITEM other_services ${library_services})
holdfast_generated_library(holdfast_api)
holdfast_generated_unit(holdfast_api .grpc.pb.cc ${other_services})
target_link_libraries(holdfast_api PUBLIC holdfast_library_stubs)
