"""Moves the running script into namespaces of its own, so that it cannot affect the host.

The script becomes process 1 of a new PID namespace, and the kernel kills everything that it has
started when it ends. It has no route to the host, and its files are in a private tmpfs.
"""

import os
import signal
import subprocess
import sys
from pathlib import Path

SKIPPED = 77
SCRATCH = Path("/dev/shm")  # The private tmpfs is mounted here.

_INSIDE = "PROVIDERS_SANDBOX"
_UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
_RESOLVER_FILES = {
    "resolv.conf": "nameserver 127.0.0.1\n",
    "hosts": "127.0.0.1 localhost\n",
    "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
}


def is_inside() -> bool:
    return _INSIDE in os.environ and os.getpid() == 1


def enter() -> None:
    """Starts the script again in the sandbox, and returns there. Exits with 77 if it cannot."""
    if is_inside():
        _set_up()
        return
    if reason := _why_impossible():
        print(f"skipped: {reason}")
        sys.exit(SKIPPED)
    # The sandbox must not inherit proxy settings or the variables that configure the programs.
    environment = {_INSIDE: "1", "PATH": os.environ["PATH"], "HOME": str(SCRATCH),
                   "LANG": "C.UTF-8"}
    for name in ("PYTHONPATH", "HOLDFAST_SEED", "TEST_TMPDIR", "ASAN_OPTIONS", "TSAN_OPTIONS"):
        if name in os.environ:
            environment[name] = os.environ[name]
    os.execvpe("unshare", [*_UNSHARE, sys.executable, "-B", "-u", *sys.argv], environment)


def _why_impossible() -> str:
    if os.geteuid() != 0:
        return "network namespaces need root"
    steps = ["ip link add type veth", f"mount -t tmpfs scratch {SCRATCH}",
             *(f"mount --bind /etc/{name} /etc/{name}" for name in _RESOLVER_FILES),
             '"$0" -c "import socket; socket.socket(socket.AF_PACKET, socket.SOCK_RAW)"']
    try:
        probe = subprocess.run([*_UNSHARE, "sh", "-c", " && ".join(steps), sys.executable],
                               capture_output=True, text=True)
    except FileNotFoundError:
        return "the program unshare is not installed"
    if probe.returncode != 0:
        return f"this machine cannot connect network namespaces: {probe.stderr.strip()}"
    return ""


def _set_up() -> None:
    # The script has read its seed by now, and holdfastd rejects unknown HOLDFAST_ variables.
    os.environ.pop("HOLDFAST_SEED", None)
    # Process 1 ignores every signal for which it has no handler.
    signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
    if kept := os.environ.get("TEST_TMPDIR"):  # The private tmpfs may hide its path.
        os.environ["TEST_TMPDIR"] = f"/proc/self/fd/{os.open(kept, os.O_RDONLY)}"
    subprocess.run(["mount", "-t", "tmpfs", "scratch", SCRATCH], check=True)
    for name, text in _RESOLVER_FILES.items():
        (SCRATCH / name).write_text(text)
        subprocess.run(["mount", "--bind", SCRATCH / name, f"/etc/{name}"], check=True)
    if Path("/run/nscd").is_dir():  # The host's name cache would answer in place of our resolver.
        subprocess.run(["mount", "-t", "tmpfs", "empty", "/run/nscd"], check=True)
