# holdfast::testing: what the tests of a service link, and production does not.
add_library(holdfast_testing STATIC
  fake_clock.cc fake_data.cc fake_services.cc fake_store.cc fake_watch.cc fake_world.cc
  fake_users.cc fault_injector.cc gated_call.cc)
add_library(holdfast::testing ALIAS holdfast_testing)
set_target_properties(holdfast_testing PROPERTIES EXPORT_NAME testing)
target_include_directories(holdfast_testing PRIVATE ${PROJECT_SOURCE_DIR})
target_include_directories(holdfast_testing SYSTEM PRIVATE
  $<TARGET_PROPERTY:holdfast_messages,INTERFACE_INCLUDE_DIRECTORIES>)
target_compile_options(holdfast_testing PRIVATE
  $<TARGET_PROPERTY:holdfast_warnings,INTERFACE_COMPILE_OPTIONS>)
target_link_libraries(holdfast_testing
  PUBLIC holdfast::holdfast
  PRIVATE absl::synchronization gRPC::grpc++ protobuf::libprotobuf)
add_dependencies(holdfast_testing holdfast_api_files)

install(TARGETS holdfast_testing EXPORT holdfast_targets COMPONENT holdfast_client
        ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT holdfast_client)

# The same for services in other languages, driven by lines on its standard input.
add_executable(holdfast-fake-store fake_store_main.cc)
target_link_libraries(holdfast-fake-store PRIVATE holdfast_testing holdfast_warnings)
install(TARGETS holdfast-fake-store RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR}
        COMPONENT holdfast_client)
