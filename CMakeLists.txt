cmake_minimum_required(VERSION 4.4)
project(holdfast VERSION 1.0.99 LANGUAGES C CXX
        DESCRIPTION "Configuration and auth that hold fast when the quorum does not")

include(cmake/compiler.cmake)
set(CMAKE_C_STANDARD 23)
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # There are none, and scanning doubles the preprocessing.

if(PROJECT_IS_TOP_LEVEL)
  option(BUILD_TESTING "Build the tests, and offer the microbenchmarks" ON)
endif()
set(HOLDFAST_SANITIZE "" CACHE STRING "address or thread: build everything with that sanitizer")

include(cmake/dependencies.cmake)

add_library(holdfast_warnings INTERFACE)
if(HOLDFAST_SANITIZE)
  add_compile_options(-fsanitize=${HOLDFAST_SANITIZE})
  add_link_options(-fsanitize=${HOLDFAST_SANITIZE})
endif()

# Inside of another project (FetchContent, add_subdirectory): the client library alone, and of it what
# is linked. How it is compiled and where it lies is that project's to say.
if(NOT PROJECT_IS_TOP_LEVEL)
  include(cmake/inside.cmake)
  return()
endif()

set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()
# -g1 keeps line numbers for perf and stack traces at half the link time; CHECKs stay on always.
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-O2 -g1 -fno-omit-frame-pointer")
# No function of ours is replaced at run time, so the compiler may inline it and call it directly.
add_compile_options(-fno-plt -fno-semantic-interposition)
# No program names a folder of the machine that built it.
add_compile_options(-ffile-prefix-map=${PROJECT_SOURCE_DIR}=.)
include(cmake/sanitizers.cmake)
include(cmake/compile_jobs.cmake)
include(cmake/compiler_cache.cmake)

# Another compiler finds other things to warn about, which must not stop a user's build.
option(HOLDFAST_WERROR "Treat warnings as errors, as CI does" OFF)
set(holdfast_werror $<$<BOOL:${HOLDFAST_WERROR}>:-Werror>)
target_compile_options(holdfast_warnings INTERFACE
  $<BUILD_INTERFACE:-Wall -Wextra ${holdfast_werror} -Wno-unused-parameter -Wnon-virtual-dtor>)
if(absl_VERSION VERSION_GREATER_EQUAL 20250814)
  # It deprecates the spelling of its locks that is the only one in Debian 12's release.
  target_compile_options(holdfast_warnings INTERFACE $<BUILD_INTERFACE:-Wno-deprecated-declarations>)
endif()
if(absl_VERSION VERSION_LESS 20250127)
  # Debian 12's release includes <ciso646>, about which libstdc++ warns in every unit.
  add_compile_options(-Wno-cpp)
endif()
# Tests compile in half of the time so; what they test stays as it is shipped.
set(HOLDFAST_TEST_OPTIONS -O0)

add_subdirectory(base)
add_subdirectory(api)
add_subdirectory(protocol)
add_subdirectory(storage)
add_subdirectory(replication)
add_subdirectory(wire)
add_subdirectory(workers_kv)
add_subdirectory(server)
add_subdirectory(client)
add_subdirectory(ctl)
add_subdirectory(agent)
add_subdirectory(bench)
add_subdirectory(deploy/manual)
add_subdirectory(deploy/systemd)
# Only the wheel's build needs this source. The target lets the linter see it.
add_library(holdfast_wheel_clockwait OBJECT EXCLUDE_FROM_ALL deploy/wheel/clockwait.cc)
target_include_directories(holdfast_wheel_clockwait PRIVATE ${PROJECT_SOURCE_DIR})
if(BUILD_TESTING)
  enable_testing()
  add_subdirectory(tests)
endif()

include(cmake/units.cmake)
include(cmake/precompiled.cmake)
