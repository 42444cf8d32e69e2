# Parses the headers of the standard library, Abseil, fmt and Protobuf once, instead of once for
# each unit. None of our own headers is precompiled, so no edit causes that work to be repeated.
#
# Precompiling is off without HOLDFAST_UNITS, because that build is for tools that read one file at
# a time. It is also off for compilers other than gcc, which have different rules for sharing a
# precompiled header between targets.
if(NOT HOLDFAST_UNITS OR NOT CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  return()
endif()

set(common_headers
  <algorithm> <array> <atomic> <charconv> <chrono> <condition_variable> <deque> <filesystem>
  <fstream> <functional> <list> <map> <memory> <mutex> <optional> <set> <span> <sstream> <string>
  <thread> <unordered_map> <vector> <fmt/format.h> <fmt/ranges.h>
  <absl/container/flat_hash_map.h> <absl/functional/any_invocable.h>
  <absl/functional/function_ref.h> <absl/status/statusor.h> <absl/strings/escaping.h>
  <absl/strings/str_split.h> <absl/synchronization/mutex.h> <absl/time/time.h>
  <google/protobuf/descriptor.h> <google/protobuf/message.h> <google/protobuf/repeated_field.h>
  <grpcpp/support/byte_buffer.h> <grpcpp/support/status.h>
  <google/protobuf/struct.pb.h>)  # It includes the internal headers that generated messages need.

function(holdfast_precompile name)
  file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/units/${name}.cc CONTENT "")
  add_library(${name} OBJECT EXCLUDE_FROM_ALL ${PROJECT_BINARY_DIR}/units/${name}.cc)
  target_link_libraries(${name} PRIVATE gRPC::grpc++ protobuf::libprotobuf spdlog::spdlog)
  target_precompile_headers(${name} PRIVATE ${common_headers} ${ARGN})
  # gcc's output differs each time, which would keep clones from sharing the ccache. So ccache reads
  # this file in its place, and learns from -fpch-deps which headers to check for changes.
  file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/CMakeFiles/${name}.dir/cmake_pch.hxx.gch.sum
    CONTENT "${common_headers};${ARGN}")
  target_compile_options(${name} PRIVATE -fpch-deps)
  # The output itself is not cached, because it holds absolute paths that -fpch-deps passes on. Once
  # the clone that they name is removed, every build would compile every unit again.
  set_property(TARGET ${name} PROPERTY CXX_COMPILER_LAUNCHER "")
endfunction()

holdfast_precompile(holdfast_precompiled)
if(BUILD_TESTING)
  holdfast_precompile(holdfast_precompiled_for_tests <gmock/gmock.h> <gtest/gtest.h>)
  target_link_libraries(holdfast_precompiled_for_tests PRIVATE GTest::gmock)
  target_compile_options(holdfast_precompiled_for_tests PRIVATE ${HOLDFAST_TEST_OPTIONS})
endif()

# A precompiled header is valid only with the options and macros that it was built with. Targets
# with different ones compile without it: generated code, the drills, and the programs' main().
holdfast_compiled_targets(${PROJECT_SOURCE_DIR} targets)
list(FILTER targets EXCLUDE REGEX "^holdfast_precompiled")
foreach(target IN LISTS targets)
  get_target_property(type ${target} TYPE)
  get_target_property(options ${target} COMPILE_OPTIONS)
  get_target_property(definitions ${target} COMPILE_DEFINITIONS)
  get_target_property(libraries ${target} LINK_LIBRARIES)
  if(GTest::gmock IN_LIST libraries AND HOLDFAST_TEST_OPTIONS IN_LIST options)
    set(header holdfast_precompiled_for_tests)
    target_compile_options(${target} PRIVATE -fPIC)  # A program would have -fPIE.
    set_property(TARGET ${target} PROPERTY POSITION_INDEPENDENT_CODE OFF)
  elseif(type MATCHES "STATIC|OBJECT" AND NOT "${options};${definitions}" MATCHES "-O|NDEBUG")
    set(header holdfast_precompiled)
  else()
    continue()
  endif()
  target_precompile_headers(${target} REUSE_FROM ${header})
  foreach(property COMPILE_DEFINITIONS COMPILE_OPTIONS INCLUDE_DIRECTORIES)
    set_property(TARGET ${target} APPEND PROPERTY ${property} $<TARGET_PROPERTY:${header},${property}>)
  endforeach()
endforeach()
