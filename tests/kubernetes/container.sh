#!/bin/bash
# container.sh ROOT [SOURCE TARGET ro|rw]... -- COMMAND...
# Runs COMMAND in a read-only root that has this system's /usr and the given mounts.
# The caller provides a mount namespace, and the empty directory ROOT.
set -eu
root=$1
shift
mount -t tmpfs -o mode=755 root "$root"
mkdir "$root"/{etc,proc}
ln -s usr/{bin,sbin,lib,lib64} "$root"
ln -s /dns/hosts "$root/etc"
echo 'hosts: files' >"$root/etc/nsswitch.conf"
echo 'multi on' >"$root/etc/host.conf"
mount -t proc proc "$root/proc"
set -- /usr /usr ro /dev /dev ro "$@"
while [ "$1" != -- ]; do
  mount --mkdir --rbind -o "$3" "$1" "$root$2"
  shift 3
done
mount -o remount,ro "$root"
exec chroot "$root" "${@:2}"
