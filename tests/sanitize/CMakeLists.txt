# What the sanitizers have to be told (./dev sanitize). The targets exist in every build, so that
# clang-tidy has a command for their sources.
add_library(holdfast_sanitizer_options OBJECT EXCLUDE_FROM_ALL options.cc)
target_compile_definitions(holdfast_sanitizer_options PRIVATE
  HOLDFAST_REPORTS="${CMAKE_BINARY_DIR}/reports"
  HOLDFAST_SUPPRESSIONS="${CMAKE_CURRENT_SOURCE_DIR}/thread.supp")
add_library(holdfast_tsan_annotations OBJECT EXCLUDE_FROM_ALL abseil.cc grpc.cc pthread.cc)
target_include_directories(holdfast_tsan_annotations PRIVATE ${PROJECT_SOURCE_DIR})
target_link_libraries(holdfast_tsan_annotations PRIVATE holdfast_warnings)

if(HOLDFAST_SANITIZE MATCHES "^(address|thread)$")
  file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/reports)
  target_link_libraries(holdfast_base INTERFACE $<TARGET_OBJECTS:holdfast_sanitizer_options>)
endif()
if(HOLDFAST_SANITIZE STREQUAL thread)
  target_link_libraries(holdfast_base INTERFACE $<TARGET_OBJECTS:holdfast_tsan_annotations>)
endif()

holdfast_python_test(busy_members_test process REAL_TIME busy_members_test.py ${CMAKE_BINARY_DIR}
  ${PROJECT_SOURCE_DIR})
