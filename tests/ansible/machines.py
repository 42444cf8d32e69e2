"""Boots empty Debian machines with systemd-nspawn, on a network that only they and the caller see.

machines.py BUILD_DIR ARCHIVE keeps them running until Ctrl-C or SIGTERM. `./dev machines` runs it.

The user ops of `admin` has the archive in the home directory, and ssh and sudo on every machine.
"""

import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.waiting import PATIENCE, eventually

BUILD, ARCHIVE = (Path(path).resolve() for path in sys.argv[1:3])
ROOTS = BUILD / "machines/roots"
ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3", "d": "10.0.0.4",
             "e": "10.0.0.5", "f": "10.0.0.6", "g": "10.0.0.7", "admin": "10.0.0.9"}
WORK = Path("/run/machines")  # In memory, and in the caller's own mount namespace.


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


def isolate() -> None:
    """Runs this script again as process 1 of new namespaces, so that all machines end with it."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if os.getpid() == 1 and "MACHINES_OUTER_PID" in os.environ:
        shell(f"""mount -t tmpfs tmpfs /run; mount -t cgroup2 none /sys/fs/cgroup; mkdir {WORK}
            ip link set lo up; ip link add br0 address 02:00:00:00:00:fe up type bridge
            ip addr add 10.0.0.254/24 dev br0
            ssh-keygen -q -t ed25519 -N '' -f {WORK}/key""")
        key = (ROOTS / "base/etc/ssh/ssh_host_ed25519_key.pub").read_text()
        (WORK / "known_hosts").write_text(f"* {key}")
        (WORK / "ssh").write_text(
            f"User ops\nIdentityFile {WORK}/key\nUserKnownHostsFile {WORK}/known_hosts\n"
            "BatchMode yes\nUpdateHostKeys no\nKexAlgorithms curve25519-sha256\n"
            + "".join(f"Host {name}\nHostName {address}\n" for name, address in ADDRESSES.items()))
        return
    mount = subprocess.check_output(["findmnt", "-nft", "cgroup2", "-o", "TARGET"], text=True)
    own = Path("/proc/self/cgroup").read_text().rpartition("0::")[2]
    group = Path(tempfile.mkdtemp(prefix="holdfast-machines-", dir=mount.strip() + own.strip()))
    child = subprocess.Popen(
        ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; MACHINES_OUTER_PID=$$ exec "$@"', group,
         "unshare", "--cgroup", "--net", "--ipc", "--uts", "--pid", "--kill-child", "--mount-proc",
         sys.executable, "-B", *sys.argv])
    try:
        sys.exit(child.wait())
    except KeyboardInterrupt:
        sys.exit(130)
    finally:
        child.kill()
        eventually(lambda: "populated 0" in (group / "cgroup.events").read_text(), "the machines to end")
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)


class Machine:
    def __init__(self, name: str) -> None:
        self.name, self.address = name, ADDRESSES[name]
        self._work = work = Path(tempfile.mkdtemp(dir=WORK))
        self.root, self.home, self.link = work / "root", work / "root/home/ops", work.name
        (work / "lower").symlink_to(ROOTS / ("admin" if name == "admin" else "base"))
        shell(f"""cd {work}; mkdir upper work root
            mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work root
            echo {name} >root/etc/hostname; echo nameserver 127.0.0.1 >root/etc/resolv.conf
            mkdir -m 700 {self.home}/.ssh; cd {self.home}/.ssh
            cp {WORK}/key id_ed25519; cp {WORK}/key.pub authorized_keys; cp {WORK}/known_hosts .
            echo ServerAliveInterval 5 >config  # Ends Ansible's kept connection to a lost machine.
            chown -R --reference=.. .
            ip netns add {name}; ip link add {self.link} type veth peer name eth0 netns {name}
            ip link set {self.link} master br0 up; ip -n {name} addr add {self.address}/24 dev eth0
            ip -n {name} link set eth0 address 02:00:00:00:00:0{self.address[-1]} up
            ip -n {name} link set lo up""")
        (self.root / "etc/hosts").write_text(
            "127.0.0.1 localhost\n" + "".join(f"{at} {host}\n" for host, at in ADDRESSES.items()))
        if name == "admin":
            shutil.copy(ARCHIVE, self.home)
        self._start()

    def _start(self) -> None:
        name, work = self.name, self._work
        self._process = subprocess.Popen(
            f"""echo $$ >{tempfile.mkdtemp(dir="/sys/fs/cgroup")}/cgroup.procs &&
            exec systemd-nspawn -q -b -D {self.root} -M {work.name.replace('_', '0')} --register=no \
              --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=passive \
              --kill-signal=SIGKILL --network-namespace-path=/run/netns/{name} >{work}/console 2>&1""",
            shell=True, stdin=subprocess.DEVNULL)

    def finish_reboot(self) -> bool:
        """On `reboot`, systemd-nspawn exits with 133 and leaves the next start to its caller."""
        if self._process.poll() != 133:
            return False
        self._start()
        return True

    def is_up(self) -> bool:
        assert self._process.poll() is None, (self._work / "console").read_text()
        return self.attempt("true").returncode == 0

    def attempt(self, script: str) -> subprocess.CompletedProcess:
        return subprocess.run(
            ["ssh", "-nF", WORK / "ssh", self.name, "LANG=C.UTF-8 bash -ec " + shlex.quote(script)],
            text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=20 * PATIENCE)

    def run(self, script: str) -> str:
        done = self.attempt(script)
        assert done.returncode == 0, f"on {self.name}: {script}\n{done.stdout[-8000:]}"
        return done.stdout.strip()

    def destroy(self) -> None:
        """Cuts the power, and discards the disk."""
        if self._work.exists():
            self._process.terminate()
            self._process.wait(PATIENCE)
            shell(f"ip link del {self.link}; ip netns del {self.name}; umount -l {self.root}")
            shutil.rmtree(self._work)


def boot(*names: str) -> list[Machine]:
    machines = [Machine(name) for name in names]
    for machine in machines:
        eventually(machine.is_up, f"ssh on {machine.name}", interval=0.5)
    return machines


if __name__ == "__main__":
    outer = os.environ.setdefault("MACHINES_STARTER_PID", str(os.getpid()))
    isolate()
    booted = boot("a", "b", "c", "d", "admin")
    print("These machines are up:", ", ".join(f"{one.name} ({one.address})" for one in booted))
    print(f"Log in with: nsenter -t {os.environ['MACHINES_OUTER_PID']} -n -m ssh -F {WORK}/ssh admin")
    print(f"Ctrl-C or `kill {outer}` ends and discards them.", flush=True)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM})
    while not signal.sigtimedwait({signal.SIGINT, signal.SIGTERM}, 1):
        for one in booted:
            one.finish_reboot()
