#!/usr/bin/env bash
# Builds independent C++, C and Python projects against the installed client library. They find it
# with CMake and with pkg-config, and link both the archive and the shared library.
#   installed_library_test.sh SOURCE_DIR PREFIX
set -euo pipefail
source_dir=$1
prefix=$2
work=$(mktemp -d "${TMPDIR:-/tmp}/holdfast_installed.XXXXXX")
trap 'rm -rf "$work"' EXIT

quiet() { "$@" >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }; }
fail() { echo "$1" >&2; exit 1; }
# Checks that an example links and starts: without arguments, it prints its usage and exits with 2.
starts() {
  local status=0
  "$@" 2>"$work/usage" || status=$?
  [ "$status" = 2 ] && grep -q usage "$work/usage" || fail "$1 does not start: $(cat "$work/usage")"
}

libdir=$(dirname "$(find "$prefix/lib" -name libholdfast.a)")
export PKG_CONFIG_PATH=$libdir/pkgconfig

# --- CMake, C++: the archive, and the test doubles ---
mkdir "$work/cpp"
cp "$source_dir/client/examples/config_service.cc" "$work/cpp/"
cat >"$work/cpp/service_test.cc" <<'TEST'
#include "holdfast/client.h"
#include "holdfast/testing/fake_store.h"

int main() {
  holdfast::testing::FakeStore store;
  store.Put("/a", "1");
  auto client = holdfast::Client::Open({.endpoints = store.endpoints()});
  const auto read = (*client)->Get("/a");
  return read.ok() && read->value && read->value->value == "1" ? 0 : 1;
}
TEST
cat >"$work/cpp/CMakeLists.txt" <<'PROJECT'
cmake_minimum_required(VERSION 4.4)
project(outside LANGUAGES C CXX)
find_package(holdfast 0.5 REQUIRED)
add_executable(config_service config_service.cc)
target_link_libraries(config_service PRIVATE holdfast::holdfast)
add_executable(service_test service_test.cc)
target_link_libraries(service_test PRIVATE holdfast::testing)
PROJECT
quiet cmake -S "$work/cpp" -B "$work/cpp/build" -DCMAKE_PREFIX_PATH="$prefix"
quiet cmake --build "$work/cpp/build" --parallel 2
starts "$work/cpp/build/config_service"
"$work/cpp/build/service_test" || fail "a service's test with a FakeStore fails"

# --- CMake, C alone: the shared library, without any other dependency ---
mkdir "$work/c"
cp "$source_dir/client/examples/config_service.c" "$work/c/"
cat >"$work/c/CMakeLists.txt" <<'PROJECT'
cmake_minimum_required(VERSION 4.4)
project(outside LANGUAGES C)
find_package(holdfast 0.5 REQUIRED COMPONENTS c)
add_executable(config_service config_service.c)
target_link_libraries(config_service PRIVATE holdfast::c)
PROJECT
quiet cmake -S "$work/c" -B "$work/c/build" -DCMAKE_PREFIX_PATH="$prefix"
quiet cmake --build "$work/c/build"
starts "$work/c/build/config_service"
quiet readelf -d "$work/c/build/config_service"
# Programs have been linked with this soname since 0.5, so every later release must keep it.
grep -q 'NEEDED.*\[libholdfast\.so\.0\.5\]' "$work/log" || fail "another soname"
grep -qE 'NEEDED.*(grpc|protobuf|stdc)' "$work/log" && fail "a C program has to link more"

# --- pkg-config: the shared library, and the archive ---
[ "$(pkg-config --modversion holdfast)" = "$(pkg-config --modversion holdfast++)" ] ||
  fail "two versions"
# This simulates a machine on which no other package is installed.
for_c=$(PKG_CONFIG_LIBDIR=$libdir/pkgconfig pkg-config --cflags --libs holdfast) ||
  fail "the line for C asks for other packages"
# shellcheck disable=SC2086
quiet cc -std=c99 -pedantic -Wall -Wextra -Werror "$source_dir/client/examples/config_service.c" \
  $for_c "-Wl,-rpath,$libdir" -o "$work/shared"
starts "$work/shared"
# shellcheck disable=SC2046
quiet cc -c "$source_dir/client/examples/config_service.c" $(pkg-config --cflags holdfast) -o "$work/service.o"
# With --static, the C package lists every library that the archive needs.
# shellcheck disable=SC2046
quiet cc "$work/service.o" "$libdir/libholdfast.a" \
  $(pkg-config --static --libs holdfast | sed 's/-lholdfast //') -o "$work/archive"
starts "$work/archive"
# shellcheck disable=SC2046
quiet c++ "$work/service.o" $(pkg-config --libs holdfast++) -o "$work/static"
starts "$work/static"
# A program that does not use accounts links without libcrypt, as it did before they existed.
# shellcheck disable=SC2046
quiet c++ "$work/service.o" $(pkg-config --libs holdfast++ | sed -E 's/-lcrypt( |$)//') -o "$work/plain"

# --- what is installed ---
# No public header may include a file that exists only in the source tree.
if grep -rhoE '#include "[^"]+"' "$prefix/include/holdfast" | grep -vE '"(holdfast|absl)/'; then
  fail "a public header includes something that is not installed"
fi
# The shared library must export the whole C interface, and nothing else.
nm -D --defined-only "$libdir/libholdfast.so" | awk '{print $3}' | sort >"$work/exported"
grep -oE '\bhf_[a-z_]+\(' "$prefix/include/holdfast/holdfast.h" | tr -d '(' | sort -u |
  grep -v '^hf_str$' >"$work/declared"
diff "$work/declared" "$work/exported" >&2 || fail "declared (<) and exported (>) are not the same"

# --- the Python module: as an installed package, and as a copy next to the application ---
packages=$prefix/lib/python3/dist-packages
[ -f "$packages/holdfast/py.typed" ] || fail "the Python module is not marked as typed"
mkdir "$work/python"
cp -r "$packages/holdfast" "$work/python/"
for path in "$packages" "$work/python"; do
  found=$(PYTHONPATH=$path LD_LIBRARY_PATH=$libdir python3 -B -c \
    'import holdfast; print(holdfast.__file__, holdfast.version())')
  case $found in
    "$path/"*" $(pkg-config --modversion holdfast)") ;;
    *) fail "Python finds $found" ;;
  esac
done
