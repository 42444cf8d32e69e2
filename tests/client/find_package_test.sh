#!/usr/bin/env bash
# Installs the client library into a fresh prefix and uses it there, and from its sources inside of
# another project.
#   find_package_test.sh SOURCE_DIR BUILD_DIR      (the library must be built)
set -euo pipefail
source_dir=$1
build_dir=$2
work=$(mktemp -d "${TMPDIR:-/tmp}/holdfast_find_package.XXXXXX")
trap 'rm -rf "$work"' EXIT
prefix=$work/prefix

quiet() { "$@" >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }; }
fail() { echo "$1" >&2; exit 1; }

for component in holdfast_client holdfast_python; do
  quiet cmake --install "$build_dir" --component $component --prefix "$prefix"
done
"$source_dir/tests/client/installed_library_test.sh" "$source_dir" "$prefix"

# --- inside of another project: the client library alone, and none of our tests, packages or settings ---
# Not compiled, which takes minutes: the build system is made, and the messages, where one could lack.
mkdir "$work/inside"
cp "$source_dir/client/examples/config_service."* "$work/inside/"
cat >"$work/inside/CMakeLists.txt" <<'PROJECT'
cmake_minimum_required(VERSION 4.4)
project(outside LANGUAGES C CXX)
enable_testing()
include(FetchContent)
FetchContent_Declare(holdfast SOURCE_DIR ${HOLDFAST})
FetchContent_MakeAvailable(holdfast)
foreach(setting CMAKE_BUILD_TYPE CMAKE_RUNTIME_OUTPUT_DIRECTORY CMAKE_CXX_STANDARD CMAKE_CXX_COMPILER_LAUNCHER)
  if(NOT "${${setting}}" STREQUAL "")
    message(FATAL_ERROR "${setting} is ${${setting}}")
  endif()
endforeach()
foreach(package RocksDB GTest benchmark CLI11 tomlplusplus)
  if(DEFINED ${package}_DIR)
    message(FATAL_ERROR "${package} was looked for")
  endif()
endforeach()
get_directory_property(options COMPILE_OPTIONS)
if(options)
  message(FATAL_ERROR "compiled with ${options}")
endif()
add_executable(in_cpp config_service.cc)
target_link_libraries(in_cpp PRIVATE holdfast::holdfast)
add_executable(in_c config_service.c)
target_link_libraries(in_c PRIVATE holdfast::c)
PROJECT
quiet cmake -S "$work/inside" -B "$work/inside/build" -G Ninja -DHOLDFAST="$source_dir" \
  -DCMAKE_CXX_SCAN_FOR_MODULES=OFF  # A dry run of ninja cannot scan.
quiet ctest --test-dir "$work/inside/build" -N
grep -q 'Total Tests: 0' "$work/log" || fail "our tests are in the ctest of another project"
quiet ninja -C "$work/inside/build" -n
grep -E 'rocksdb|server/|storage/|holdfastctl|_test|testing/' "$work/log" &&
  fail "more is built than the client library"
quiet ninja -C "$work/inside/build" holdfast_api_files
grep -rhoE --exclude-dir=ctl '"(etcd|holdfast)/[a-z]+(\.grpc)?\.pb\.h"' "$source_dir/client" "$source_dir/base" |
  tr -d '"' | sort -u >"$work/messages"
while read -r header; do
  [ -f "$work/inside/build/_deps/holdfast-build/api/gen/$header" ] ||
    fail "api/CMakeLists.txt: the client library includes $header, too"
done <"$work/messages"
