#!/usr/bin/env bash
# sysroot.sh DIR PACKAGE...: unpacks Debian's arm64 packages and their dependencies into DIR, for a
# cross-build. apt keeps its state in DIR too, so this needs no root and changes nothing else.
set -euo pipefail
root=$(realpath -m "$1")
shift
state=$root/apt
apt=(apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o "Dir::State=$state"
  -o "Dir::State::status=$state/status" -o "Dir::Cache=$state" -o "APT::Sandbox::User=$(id -un)")
mkdir -p "$state"/{lists,archives}/partial "$root"/usr/{bin,lib} "$root/var/lib/dpkg/info"
: >"$state/status"
"${apt[@]}" update
"${apt[@]}" install --yes --download-only --no-install-recommends base-files "$@"
"${apt[@]}" autoclean

# The files under var/lib/dpkg let dpkg-query tell which package a library and its license are from.
ln -sfn usr/lib "$root/lib"
: >"$root/var/lib/dpkg/status"
for deb in "$state"/archives/*.deb; do
  dpkg-deb --fsys-tarfile "$deb" | tar -xv --keep-directory-symlink -C "$root" |
    sed -n '/[^/]$/s/^\.//p' >"$root/var/lib/dpkg/info/$(dpkg-deb -f "$deb" Package).list"
  dpkg-deb -f "$deb" Package Version Architecture Maintainer Description
  printf 'Status: install ok installed\n\n'
done >>"$root/var/lib/dpkg/status"

# Absolute paths in CMake packages and in links would lead to this machine's own files.
find "$root"/usr/lib/*/cmake -name '*.cmake' -exec sed -i 's|"/usr|"${CMAKE_SYSROOT}/usr|' {} +
find "$root/usr/lib" -lname '/*' -print0 | while IFS= read -r -d '' link; do
  ln -sfnr "$root$(readlink "$link")" "$link"
done
# gRPC's CMake package looks for the code generators in DIR, but they must run on this machine.
ln -sf /usr/bin/grpc_*_plugin /usr/bin/protoc "$root/usr/bin"
