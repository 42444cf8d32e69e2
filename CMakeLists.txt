cmake_minimum_required(VERSION 3.25)
project(holdfast VERSION 0.12.0 LANGUAGES C CXX
        DESCRIPTION "Configuration and auth that hold fast when the quorum does not")

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)

# What the client library stands on.
find_package(Threads REQUIRED)
find_package(Protobuf CONFIG QUIET)
if(NOT Protobuf_FOUND)
  find_package(Protobuf REQUIRED)
endif()
find_package(absl REQUIRED)
find_package(OpenSSL 3 REQUIRED)
find_package(gRPC CONFIG REQUIRED)
find_package(spdlog REQUIRED)
find_package(nlohmann_json REQUIRED)

add_library(holdfast_warnings INTERFACE)
set(HOLDFAST_SANITIZE "" CACHE STRING "address or thread: build everything with that sanitizer")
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
# A second clone finds in the cache what the first has compiled.
find_program(CCACHE ccache)
if(CCACHE)
  set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_BASEDIR=${PROJECT_SOURCE_DIR} CCACHE_NOHASHDIR=1
    CCACHE_DEPEND=1 ${CCACHE})
endif()

find_package(RocksDB CONFIG REQUIRED)
find_package(CLI11 REQUIRED)
find_package(tomlplusplus REQUIRED)
find_package(GTest REQUIRED)
find_package(benchmark REQUIRED)

target_compile_options(holdfast_warnings INTERFACE
  $<BUILD_INTERFACE:-Wall -Wextra -Werror -Wno-unused-parameter -Wnon-virtual-dtor>)
# Tests compile in half of the time so; what they test stays as it is shipped.
set(HOLDFAST_TEST_OPTIONS -O0)
set(HOLDFAST_TEST_UNIT_SOURCES 12)

enable_testing()
add_subdirectory(base)
add_subdirectory(api)
add_subdirectory(storage)
add_subdirectory(replication)
add_subdirectory(wire)
add_subdirectory(server)
add_subdirectory(client)
add_subdirectory(agent)
add_subdirectory(bench)
add_subdirectory(deploy/manual)
add_subdirectory(deploy/systemd)
add_subdirectory(tests)

include(cmake/units.cmake)
