"""Simulates four machines with Linux namespaces, on which the manual's examples run.

Use it only inside the namespaces that the command `NAMESPACES` creates.
"""

import os
import select
import subprocess
import time
from pathlib import Path

from page import MACHINES, ROOT, Step, matches

PATIENCE = 120  # Seconds for one command on a busy machine.
# When the first process exits, all others are killed. It is a shell, because it must reap orphans.
NAMESPACES = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
              "bash", "-c", '"$@"; exit $?', "lab"]
# It begins with the compiler and the CMake that ./dev installs if those of the machine are too old.
PATH = ("/run/lab/build/tools/gcc/drivers:/run/lab/build/tools/cmake/links:"
        "/usr/local/bin:/usr/bin:/usr/sbin")
SHELL = """
cd; set -o pipefail; trap 'failed_with=$?' ERR
eventually() {
  local deadline=$((SECONDS + 60))
  until "$@"; do ((SECONDS < deadline)) || return 1; sleep 0.1; done
}
"""


class ExampleFailed(Exception):
    pass


class Machine:
    def __init__(self, lab: Path, name: str, number: int, build: Path) -> None:
        self._lab = lab
        self._name = name
        self._count = 0
        # The first shell holds the namespaces; a second one runs the examples.
        self._holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "--uts", "bash", ROOT / "tests/manual/machine.sh",
             lab, name, build], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if self._holder.stdout.readline() != b"ready\n":
            raise ExampleFailed(f"machine {name} could not be set up")
        pid = self._holder.pid
        (lab / "pids" / name).write_text(str(pid))
        subprocess.run(f"ip link add to-{name} master switch up type veth peer eth0 netns {pid}",
                       shell=True, check=True)
        self._shell = subprocess.Popen(
            ["nsenter", f"--target={pid}", "--net", "--mount", "--uts", "bash"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0,
            env={"PATH": PATH, "HOME": "/root", "LANG": "C.UTF-8",
                 "USER": "root", "SOURCE": "/run/lab/source", "BUILD": "/run/lab/build"})
        self._shell.stdin.write(SHELL.encode())
        self.run(Step(0, f"ip address add 10.0.0.{number}/24 dev eth0; ip link set eth0 up; "
                         "ip link set lo up"))

    def run(self, step: Step) -> None:
        self._count += 1
        log = f"output/{self._name}-{self._count}"
        (self._lab / log).touch()
        self._shell.stdin.write(
            f"failed_with=0; {{ {step.command}\n}} >>/run/lab/{log} 2>&1 </dev/null "
            f"{'&' if step.background else ';'} last=$?; echo $((last ? last : failed_with))\n"
            .encode())
        ended = select.select([self._shell.stdout], [], [], PATIENCE)[0]
        code = self._shell.stdout.readline().decode().strip() if ended else ""

        def output() -> str:
            return (self._lab / log).read_text(errors="replace")

        def as_printed() -> bool:
            more = "..." if step.background else ""
            return step.output is None or matches(step.output + more, output())

        deadline = time.monotonic() + PATIENCE / 2
        while step.background and not as_printed() and time.monotonic() < deadline:
            time.sleep(0.05)
        if code != str(step.exit_code):
            problem = (f"exit code {code}, not {step.exit_code}" if code else
                       "the shell exited" if ended else f"still running after {PATIENCE} s")
        elif not as_printed():
            problem = f"the page prints:\n{step.output}"
        else:
            return
        raise ExampleFailed(f"line {step.line}, on {self._name}: {step.command}\n{problem}\n"
                            f"the output was:\n{output()[-4000:]}")


class Lab:
    def __init__(self, directory: Path, build: Path) -> None:
        self._directory = directory
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "lab", directory], check=True)
        for name in ("pids", "output", "journal", "source", "build"):
            (directory / name).mkdir()
        for name, path in (("source", ROOT), ("build", build)):
            subprocess.run(["mount", "--bind", "-o", "ro", path, directory / name], check=True)
        subprocess.run("ip link add switch up type bridge".split(), check=True)
        self._machines: dict[str, Machine] = {}
        for number, name in enumerate(MACHINES, 1):
            self._machines[name] = Machine(directory, name, number, build)

    def run(self, step: Step) -> None:
        self._machines[step.machine].run(step)

    def journals(self) -> str:
        """Returns the end of each service's log."""
        return "".join(f"--- {path.name}\n" + "".join(
            path.read_text(errors="replace").splitlines(keepends=True)[-8:])
            for path in sorted((self._directory / "journal").iterdir()))


def why_impossible() -> str:
    """Returns why this machine cannot run a lab, or an empty string if it can."""
    if os.geteuid() != 0:
        return "the lab needs root"
    probe = ("ip link add switch type bridge && ip link add type veth && "
             "mount -t tmpfs lab /mnt && mkdir /mnt/upper /mnt/work && "
             "mount -t overlay lab -o lowerdir=/etc,upperdir=/mnt/upper,workdir=/mnt/work /etc")
    tried = subprocess.run([*NAMESPACES, "sh", "-c", probe], capture_output=True, text=True)
    return f"the lab needs namespaces and overlayfs: {tried.stderr}" if tried.returncode else ""
