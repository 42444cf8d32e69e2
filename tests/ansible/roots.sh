#!/usr/bin/env bash
# roots.sh DIR: makes the Debian roots of machines.py. DIR/base has only systemd, sshd, sudo, Python
# and curl. DIR/admin also has ansible-core. Both have the user ops, who may use sudo.
set -euo pipefail
dir=$(realpath -m "$1")
cmp -s "$0" "$dir/made-by" && exit
echo "making the machines' roots in $dir" >&2
rm -rf --one-file-system "$dir"
mkdir -p "$dir"
exec >"$dir/log"
read -r suite mirror < <(apt-get indextargets --format '$(CODENAME) $(REPO_URI)' \
  'Created-By: Packages')
unshare --mount debootstrap --variant=minbase \
  --include=systemd-sysv,dbus,openssh-server,sudo,python3,curl "$suite" "$dir/base" "$mirror"
chroot "$dir/base" sh -e <<'SETUP'
useradd --create-home --shell /bin/bash ops
echo 'ops ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ops
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/fast
systemctl --quiet mask getty.target systemd-logind.service apt-daily.timer apt-daily-upgrade.timer
: >/etc/machine-id
apt-get clean
apt-get update -qq
SETUP
cp -a "$dir/base" "$dir/admin"
DEBIAN_FRONTEND=noninteractive chroot "$dir/admin" \
  apt-get install -y -qq --no-install-recommends ansible-core openssl
cp "$0" "$dir/made-by"
