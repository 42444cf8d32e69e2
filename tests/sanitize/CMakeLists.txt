# What ThreadSanitizer has to be told about Debian's libraries (./dev sanitize). The target exists
# in every build, so that clang-tidy has a command for its sources.
add_library(holdfast_tsan_annotations OBJECT EXCLUDE_FROM_ALL abseil.cc grpc.cc pthread.cc)
target_include_directories(holdfast_tsan_annotations PRIVATE ${PROJECT_SOURCE_DIR})
target_link_libraries(holdfast_tsan_annotations PRIVATE holdfast_warnings)
if(HOLDFAST_SANITIZE STREQUAL thread)
  target_link_libraries(holdfast_base INTERFACE $<TARGET_OBJECTS:holdfast_tsan_annotations>)
endif()
