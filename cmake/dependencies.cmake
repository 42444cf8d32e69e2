# Finds everything that the build needs, and names all that is missing in one message. Inside another
# project, it looks only for what the client library needs. deps/ installs these packages.

set(holdfast_missing "")

macro(holdfast_lacks what debian conda)
  string(APPEND holdfast_missing "  ${what} (Debian: ${debian}; conda-forge: ${conda})\n")
endmacro()

# Finds a package, or records it as missing. The remaining arguments are passed to find_package.
macro(holdfast_need_package debian conda name)
  find_package(${name} ${ARGN} QUIET)
  if(NOT ${name}_FOUND)
    string(REGEX MATCH "^[0-9.]+" holdfast_oldest "${ARGN}")
    if(holdfast_oldest)
      holdfast_lacks("${name} ${holdfast_oldest} or later" ${debian} ${conda})
    else()
      holdfast_lacks(${name} ${debian} ${conda})
    endif()
  endif()
endmacro()

# Finds a library that has no CMake package. Defines the target holdfast_deps::NAME if it is found.
function(holdfast_find_library name header)
  find_path(HOLDFAST_${name}_INCLUDE_DIR ${header})
  find_library(HOLDFAST_${name}_LIBRARY ${name})
  if(HOLDFAST_${name}_INCLUDE_DIR AND HOLDFAST_${name}_LIBRARY)
    add_library(holdfast_deps::${name} UNKNOWN IMPORTED)
    set_target_properties(holdfast_deps::${name} PROPERTIES
      IMPORTED_LOCATION ${HOLDFAST_${name}_LIBRARY}
      INTERFACE_INCLUDE_DIRECTORIES ${HOLDFAST_${name}_INCLUDE_DIR})
  endif()
endfunction()

macro(holdfast_need_library debian conda name header)
  holdfast_find_library(${name} ${header})
  if(NOT TARGET holdfast_deps::${name})
    holdfast_lacks("lib${name} with ${header}" ${debian} ${conda})
  endif()
endmacro()

# Finds a library of which only the headers are used. Defines the target holdfast_deps::NAME.
macro(holdfast_need_headers debian conda name header)
  find_path(HOLDFAST_${name}_INCLUDE_DIR ${header})
  if(HOLDFAST_${name}_INCLUDE_DIR)
    add_library(holdfast_deps::${name} INTERFACE IMPORTED)
    target_include_directories(holdfast_deps::${name} INTERFACE ${HOLDFAST_${name}_INCLUDE_DIR})
  else()
    holdfast_lacks(${header} ${debian} ${conda})
  endif()
endmacro()

# The client library.
find_package(Threads REQUIRED)
# Prefers Protobuf's own CMake package, because only that lists the dependencies of a newer
# Protobuf. Debian 12's Protobuf has no such package.
find_package(Protobuf CONFIG QUIET)
if(NOT Protobuf_FOUND)
  holdfast_need_package(libprotobuf-dev libprotobuf Protobuf 3.21 MODULE)
endif()
if(NOT TARGET protobuf::protoc)
  holdfast_lacks(protoc protobuf-compiler libprotobuf)
endif()
holdfast_need_package(libabsl-dev libabseil absl CONFIG)
if(absl_VERSION AND absl_VERSION VERSION_LESS 20220623)
  holdfast_lacks("Abseil 20220623 or later" libabsl-dev libabseil)
endif()
holdfast_need_package(libssl-dev openssl OpenSSL 3)
# Debian's CMake package of gRPC stops with its own error if the plugin's package is not installed.
find_program(HOLDFAST_GRPC_PLUGIN grpc_cpp_plugin)
if(HOLDFAST_GRPC_PLUGIN OR gRPC_DIR OR gRPC_ROOT OR TARGET gRPC::grpc_cpp_plugin)
  holdfast_need_package(libgrpc++-dev libgrpc gRPC 1.51 CONFIG)
else()
  holdfast_lacks("gRPC 1.51 or later" libgrpc++-dev libgrpc)
endif()
if(NOT HOLDFAST_GRPC_PLUGIN AND NOT TARGET gRPC::grpc_cpp_plugin)
  holdfast_lacks(grpc_cpp_plugin protobuf-compiler-grpc libgrpc)
endif()
holdfast_need_package(libspdlog-dev spdlog spdlog CONFIG)
holdfast_need_package(nlohmann-json3-dev nlohmann_json nlohmann_json CONFIG)
holdfast_need_library(libcrypt-dev libxcrypt crypt crypt.h)
holdfast_need_headers(libxxhash-dev xxhash xxhash_headers xxhash.h)

option(HOLDFAST_USE_ISAL "Compute checksums with ISA-L if it is installed, which is faster" ON)
if(HOLDFAST_USE_ISAL)
  holdfast_find_library(isal isa-l/crc.h)
endif()
if(NOT TARGET holdfast_deps::isal)
  message(STATUS "Holdfast computes checksums without ISA-L, which is slower")
endif()

# The programs.
if(PROJECT_IS_TOP_LEVEL)
  holdfast_need_package(librocksdb-dev rocksdb RocksDB CONFIG)
  if(RocksDB_FOUND AND RocksDB_VERSION VERSION_LESS 7.8)
    holdfast_lacks("RocksDB 7.8 or later" librocksdb-dev rocksdb)
  endif()
  holdfast_need_package(libcli11-dev cli11 CLI11 CONFIG)
  holdfast_need_package(libtomlplusplus-dev tomlplusplus tomlplusplus CONFIG)
  holdfast_need_package(zlib1g-dev zlib ZLIB)
  holdfast_need_headers(libboost-dev libboost-headers beast boost/beast/http/basic_parser.hpp)
  if(HOLDFAST_SANITIZE)
    add_library(holdfast_deps::jemalloc INTERFACE IMPORTED)  # A sanitizer has its own allocator.
  else()
    holdfast_need_library(libjemalloc-dev jemalloc jemalloc jemalloc/jemalloc.h)
  endif()
  holdfast_need_library(liblz4-dev lz4-c lz4 lz4.h)
  holdfast_need_library(libnghttp2-dev libnghttp2 nghttp2 nghttp2/nghttp2.h)
  holdfast_need_library(libxxhash-dev xxhash xxhash xxhash.h)
  holdfast_need_library(libyaml-dev yaml yaml yaml.h)
  holdfast_need_library(libre2-dev re2 re2 re2/re2.h)
  # conda-forge lacks valijson, so every build may take the system's. It consists of headers, which
  # are linked into the build directory to keep the system's other headers out.
  find_path(HOLDFAST_VALIJSON_DIR valijson/validator.hpp PATHS /usr/include NO_CMAKE_FIND_ROOT_PATH)
  if(HOLDFAST_VALIJSON_DIR)
    file(MAKE_DIRECTORY ${PROJECT_BINARY_DIR}/valijson)
    file(CREATE_LINK ${HOLDFAST_VALIJSON_DIR}/valijson ${PROJECT_BINARY_DIR}/valijson/valijson
      SYMBOLIC)
    add_library(holdfast_deps::valijson INTERFACE IMPORTED)
    target_include_directories(holdfast_deps::valijson INTERFACE ${PROJECT_BINARY_DIR}/valijson)
  else()
    holdfast_lacks(valijson libvalijson-dev "none, so install your system's package")
  endif()
  # prometheus-cpp's own CMake package would also require the dependencies of its pull and push
  # libraries.
  holdfast_need_library(prometheus-cpp-dev prometheus-cpp prometheus-cpp-core
    prometheus/text_serializer.h)
  holdfast_need_library(libcairo2-dev cairo cairo cairo/cairo.h)
  holdfast_need_package(pkg-config pkgconf PkgConfig)
endif()

# The tests and the microbenchmarks.
if(PROJECT_IS_TOP_LEVEL AND BUILD_TESTING)
  holdfast_need_package(libgtest-dev gtest GTest CONFIG)
  if(NOT TARGET GTest::gmock)
    holdfast_lacks(GoogleMock libgmock-dev gmock)
  endif()
  holdfast_need_package(libbenchmark-dev benchmark benchmark CONFIG)
  # The tests need the system's Python modules, which another python3 on the PATH may not see.
  find_program(HOLDFAST_TEST_PYTHON python3 HINTS /usr/bin)
  if(NOT HOLDFAST_TEST_PYTHON)
    holdfast_lacks("Python 3" python3 python)
  endif()
endif()

if(holdfast_missing)
  message(FATAL_ERROR "Holdfast cannot be built, because these are missing:\n${holdfast_missing}"
    "Install them, or name the directory that has them in CMAKE_PREFIX_PATH. "
    "`./dev --conda build` installs all of them itself: see docs/run/build.md.")
endif()

# A newer Abseil that was built with NDEBUG, such as conda-forge's, lacks a function that its
# headers call when NDEBUG is not defined. Holdfast's own checks do not depend on NDEBUG, and the
# definition applies only to Holdfast's directory.
include(CheckCXXSourceCompiles)
block()
  set(CMAKE_REQUIRED_LIBRARIES absl::synchronization)
  set(CMAKE_REQUIRED_QUIET ON)
  check_cxx_source_compiles([[
    #undef NDEBUG
    #include "absl/synchronization/mutex.h"
    int main() { delete new absl::Mutex; }
  ]] HOLDFAST_ABSL_LINKS_WITHOUT_NDEBUG)
endblock()
if(NOT HOLDFAST_ABSL_LINKS_WITHOUT_NDEBUG)
  add_compile_definitions(NDEBUG)
endif()

# A libstdc++ that was configured for an old glibc, such as conda-forge's, times the waits of
# std::condition_variable by the wall clock, so they would stall when that is set back. The code for
# the monotonic clock is entirely in its headers, and needs only the C library that we build with.
block()
  set(CMAKE_REQUIRED_QUIET ON)
  check_cxx_source_compiles([[
    #include <pthread.h>
    #include <condition_variable>
    #if !defined(__GLIBCXX__) || defined(_GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT)
    #error The waits are steady already.
    #endif
    int main() { return &pthread_cond_clockwait == nullptr; }
  ]] HOLDFAST_WAITS_NEED_CLOCKWAIT)
endblock()
if(HOLDFAST_WAITS_NEED_CLOCKWAIT)
  add_compile_definitions(_GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1)
endif()
