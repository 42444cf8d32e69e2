# Supplies the compiler, CMake and Node.js for a build with Debian's libraries, if those on the PATH
# are too old. This is a part of ./dev, which sources it.
# shellcheck shell=bash

GCC_VERSION=16 CMAKE_VERSION=4.4 NODE_VERSION=26

# is_at_least VERSION COMMAND..: whether the first number that the command prints is that or later.
is_at_least() {
  [[ $("${@:2}" 2>/dev/null) =~ [0-9][0-9.]* ]] &&
    printf '%s\n' "$1" "${BASH_REMATCH[0]}" | sort --version-sort --check=quiet
}

# use_programs_of DIRECTORY: puts a directory of $BUILD/tools first on the PATH.
use_programs_of() { PATH=$(realpath "$BUILD/tools/$1"):$PATH; }

# Installs conda-forge's GCC without its C library, and makes it use the machine's libraries.
setup_gcc() {
  local dir name platform=linux-64
  [ "$(uname -m)" = x86_64 ] || platform=linux-$(uname -m)
  conda_tools gcc --no-deps {binutils,ld}_impl_"$platform" \
    {{gcc,gxx}_impl_"$platform",lib{gcc,stdcxx}{,-devel_"$platform"},libsanitizer}=$GCC_VERSION
  dir=$(realpath "$BUILD/tools/gcc")
  if [ ! -d "$dir/drivers" ]; then
    mkdir "$dir/drivers.new"
    for name in cc gcc c++ g++; do
      printf '#!/usr/bin/env bash\nexec %q --sysroot=/ "$@"\n' \
        "$dir/bin/$(uname -m)-conda-linux-gnu-$name" >"$dir/drivers.new/$name"
    done
    chmod +x "$dir/drivers.new"/*
    mv "$dir/drivers.new" "$dir/drivers"
  fi
  use_programs_of gcc/drivers
}

# setup_program PROGRAM PACKAGE LINK..: installs a package of conda-forge, and puts the links on the
# PATH. The package's own libraries lose the files by which CMake would prefer them to Debian's.
setup_program() {
  local name
  conda_tools "$1" "$2"
  rm -rf "$BUILD/tools/$1"/{include,lib/cmake,lib/pkgconfig}
  mkdir -p "$BUILD/tools/$1/links"
  for name in "${@:3}"; do ln -sf "../bin/$name" "$BUILD/tools/$1/links"; done
  use_programs_of "$1/links"
}

setup_cmake() { setup_program cmake cmake=$CMAKE_VERSION cmake ctest; }

setup_toolchain() {
  # A compiler that the user has named is left to CMake's own check.
  [ -n "${CXX:-}" ] || is_at_least $GCC_VERSION c++ -dumpversion || setup_gcc
  is_at_least $CMAKE_VERSION cmake --version || setup_cmake
}

# Fails if Node.js is too old and cannot be installed.
setup_node() {
  ! is_at_least $NODE_VERSION node --version || return 0
  [ "$DEPS" = apt ] && conda_program >/dev/null &&
    setup_program nodejs nodejs=$NODE_VERSION node npm npx
}

# with_clang COMMAND..: runs a command with clang as the compiler, and with GCC's C++ library.
with_clang() {
  local gcc
  [ "$DEPS" = apt ] || { CC=clang CXX=clang++ "$@"; return; }
  install_packages clang-22
  gcc=$(dirname "$(c++ -print-libgcc-file-name)")
  CC="clang-22 --gcc-install-dir=$gcc" CXX="clang++-22 --gcc-install-dir=$gcc" \
    LDFLAGS="-Wl,-rpath,$(dirname "$(cxx_library)")" "$@"
}

# Prints the path of the compiler's C++ library, which is newer than Debian's.
cxx_library() { realpath "$("${CXX:-c++}" -print-file-name=libstdc++.so.6)"; }
