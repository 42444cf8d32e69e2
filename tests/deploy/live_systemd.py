"""Boots this system's systemd in a container without a network, with the units of the checkout."""

import contextlib
import os
import shutil
import subprocess
import tempfile
import unittest
from collections.abc import Iterator
from pathlib import Path

from harness.waiting import PATIENCE, eventually

# The root has the host's /usr, read-only. The programs are links in /opt, which a test can replace.
PREPARE = """
umask 022; chmod 755 .
mkdir -p usr opt srv etc/{holdfast,sysusers.d,systemd/system}
ln -s usr/{bin,sbin,lib,lib64} .
ln -s /build/holdfast{d,ctl,-agent} opt
touch etc/machine-id
echo 127.0.0.1 localhost > etc/hosts
cp /usr/lib/os-release etc
for file in passwd group; do cp /usr/share/base-passwd/$file.master etc/$file; done
cat "$0"/*.sysusers > etc/sysusers.d/holdfast.conf
cp "$0"/{agent.json,holdfastd.toml} etc/holdfast
cd etc/systemd/system
cp "$0"/*.{service,socket,timer} .
sed -i s,/usr/bin/holdfast,/opt/holdfast, *
ln -s /dev/null dbus.socket
ln -s /dev/null timers.target
printf '[Service]\\nExecStart=touch /booted\\n' > booted.service
"""
ISOLATE = """echo $$ > "$0/cgroup.procs"
exec unshare --cgroup --net --pid --kill-child --mount-proc sh -ec '
  mount -t tmpfs run /run; mount -t cgroup2 none /sys/fs/cgroup; mount --bind -o ro /usr usr
  exec systemd-nspawn -q -D . -M test --register=no --keep-unit --private-network --link-journal=no \
    --resolv-conf=off --timezone=off --console=pipe "$@"' - "$@"
"""


class Machine:
    def __init__(self, root: Path, init: str) -> None:
        self.root, self._init = root, init

    def run(self, script: str) -> subprocess.CompletedProcess:
        return subprocess.run(["nsenter", "--target", self._init, "-m", "-u", "-i", "-n", "-p", "-r", "-w", "bash", "-ec", script],
                              env={"PATH": "/opt:/usr/bin:/usr/sbin"}, stdin=subprocess.DEVNULL, text=True, umask=0o022,
                              capture_output=True, timeout=2 * PATIENCE)

    def sh(self, script: str) -> str:
        done = self.run(script)
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}{self.run('journalctl -n 30').stdout}"
        return done.stdout.strip()


def _new_cgroup() -> Path:
    mounts = subprocess.run(["findmnt", "-nt", "cgroup2", "-o", "TARGET"], capture_output=True, text=True).stdout.split()
    own = Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip()
    try:
        return Path(tempfile.mkdtemp(prefix="holdfast-test-", dir=mounts[0] + own))
    except (IndexError, OSError) as error:
        raise unittest.SkipTest(f"systemd needs a cgroup of version 2: {error}") from None


def _remove_cgroup(group: Path) -> None:
    eventually(lambda: "populated 0" in (group / "cgroup.events").read_text())
    for folder, _, _ in os.walk(group, topdown=False):
        os.rmdir(folder)


@contextlib.contextmanager
def booted(build: Path, source: Path) -> Iterator[Machine]:
    if os.geteuid() != 0 or not shutil.which("systemd-nspawn"):
        raise unittest.SkipTest("it needs root and Debian's package systemd-container")
    with contextlib.ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        group = _new_cgroup()
        stack.callback(_remove_cgroup, group)
        group.chmod(0o755)
        subprocess.run(["bash", "-ec", PREPARE, source / "deploy/systemd"], cwd=root, check=True)
        nspawn = ["sh", "-ec", ISOLATE, group, f"--bind-ro={build}/bin:/build"]
        trial = subprocess.run([*nspawn, "/opt/holdfastd", "--version"], cwd=root, stdin=subprocess.DEVNULL,
                               capture_output=True, text=True)
        if trial.returncode != 0:
            raise unittest.SkipTest(f"systemd-nspawn cannot run the programs here: {trial.stderr}")
        process = stack.enter_context(subprocess.Popen([*nspawn, "-b", "--", "systemd.unit=booted.service"], cwd=root,
                                                       stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL))
        stack.callback(process.kill)
        eventually((root / "booted").exists, "systemd to boot")
        yield Machine(root, next(group.glob("**/init.scope/cgroup.procs")).read_text().split()[0])
