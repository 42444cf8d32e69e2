#!/usr/bin/env bash
# machine.sh LAB NAME BUILD: turns a new mount namespace into a machine with the packages installed,
# prints "ready", and holds the namespace until standard input closes. The host stays read-only.
set -euo pipefail
umask 022
mount -t tmpfs -o mode=755 run /run
mkdir /run/lab
mount --rbind "$1" /run/lab
cd /
for directory in etc opt usr var; do  # The compiler may be under /opt.
  own=/run/lab/disks/$2/$directory
  mkdir -p "$own/upper" "$own/work"
  mount -t overlay "$directory" -o "lowerdir=/$directory,upperdir=$own/upper,workdir=$own/work" \
    "/$directory"
done
for directory in home mnt root srv; do mount -t tmpfs -o mode=755 "$directory" "/$directory"; done
mount -t tmpfs tmp /tmp
# What ./dev has installed is found by an absolute path, which one of those mounts may have hidden.
if [ ! -e "$3" ]; then
  mkdir -p "$3"
  ln -s /run/lab/build/{env,tools} "$3"
fi
mount -o remount,bind,ro /

hostname "$2"
printf '127.0.0.1 localhost\n10.0.0.1 a\n10.0.0.2 b\n10.0.0.3 c\n10.0.0.4 d\n' >/etc/hosts.new
mv /etc/hosts.new /etc/hosts

source=/run/lab/source
build=/run/lab/build
rm -rf /etc/holdfast /var/lib/holdfast{,-agent} /usr/lib/python3/dist-packages/holdfast
ln -sf "$build"/bin/holdfast{d,ctl,-agent,-fake-store} /usr/bin/
ln -sf "$build"/client/libholdfast.so* /usr/lib/
ln -s "$source/client/python/holdfast" /usr/lib/python3/dist-packages/
for program in journalctl scp ssh sudo systemctl; do
  rm -f "/usr/bin/$program"
  printf '#!/bin/sh\nexec /usr/bin/python3 -B %s %s "$@"\n' \
    "$source/tests/manual/stand_ins.py" "$program" >"/usr/bin/$program"
  chmod +x "/usr/bin/$program"
done

groupadd -f --system holdfast-readers
for user in holdfast holdfast-agent; do
  getent passwd $user >/dev/null || useradd --system --user-group -l -d /var/lib/$user $user
  install -d -m 0700 -o $user -g $user /var/lib/$user
done
install -D -m 0644 -t /etc/holdfast "$source/deploy/systemd/holdfastd.toml"
install -m 0640 -g holdfast-agent -t /etc/holdfast "$source/deploy/systemd/agent.json"
install -D -m 0644 -t /usr/lib/systemd/system "$source"/deploy/systemd/*.{service,socket,timer}

echo ready
read -r || true
