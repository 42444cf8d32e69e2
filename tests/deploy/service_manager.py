"""A minimal stand-in for systemd: it reads units, holds sockets and receives sd_notify messages."""

import ctypes
import os
import signal
import socket
import struct
from typing import NamedTuple

PATIENCE = 60  # Seconds that allow for a start on a busy machine.
PR_SET_CHILD_SUBREAPER = 36


def unit(path: str) -> dict[str, list[str]]:
    """Returns the values of each setting in a unit file, regardless of its section."""
    settings: dict[str, list[str]] = {}
    with open(path, encoding="utf-8") as file:
        for line in file:
            if "=" in line and not line.startswith("#"):
                name, value = line.rstrip("\n").split("=", 1)
                settings.setdefault(name, []).append(value)
    return settings


def listen_at(path: str) -> socket.socket:
    """Returns a listening Unix socket, like the one that a socket unit creates."""
    held = socket.socket(socket.AF_UNIX)
    held.bind(path)
    held.listen()
    return held


class Notice(NamedTuple):
    sender: int
    fields: dict[str, str]


class Service:
    """A service with Type=notify and NotifyAccess=all, whose main process a reload may replace."""

    def __init__(self, notify: str, log: str) -> None:
        self._notify = notify
        self._log = log
        self._notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._notices.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self._notices.settimeout(PATIENCE)
        self._notices.bind(notify)
        os.chmod(notify, 0o666)
        self._alive: set[int] = set()
        self.main = 0
        self.notifications: list[Notice] = []
        # When a process exits after a reload, its successor becomes a child of this process, as it
        # would become a child of systemd.
        if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
            raise OSError("cannot become a subreaper")

    def start(self, words: list[str], environment: dict[str, str], *sockets: socket.socket) -> None:
        """Starts the service and passes `sockets` to it. The command must keep its process id.

        For a service in a chroot, NOTIFY_SOCKET in `environment` gives the socket's path there.
        """
        environment = {"PATH": os.environ["PATH"], "NOTIFY_SOCKET": self._notify, **environment}
        actions: list[tuple[object, ...]] = [
            (os.POSIX_SPAWN_OPEN, 2, self._log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), (os.POSIX_SPAWN_DUP2, 2, 1)]
        # The sockets are first moved to high descriptors, because one may occupy the target of
        # another.
        actions += [(os.POSIX_SPAWN_DUP2, held.fileno(), 100 + at) for at, held in enumerate(sockets)]
        for at in range(len(sockets)):
            actions += [(os.POSIX_SPAWN_DUP2, 100 + at, 3 + at), (os.POSIX_SPAWN_CLOSE, 100 + at)]
        if sockets:
            words = ["sh", "-c", f'export LISTEN_PID=$$ LISTEN_FDS={len(sockets)}; exec "$@"', "sh", *words]
        self.main = os.posix_spawnp(words[0], words, environment, file_actions=actions)  # type: ignore[arg-type]
        self._alive.add(self.main)

    def wait_for(self, name: str) -> Notice:
        """Returns the next notification that has the field `name`."""
        while True:
            try:
                text, [(_, _, credentials)], _, _ = self._notices.recvmsg(4096, socket.CMSG_SPACE(12))
            except TimeoutError:
                raise AssertionError(f"no {name} after {self.notifications}:\n{self.log()[-4000:]}") from None
            notice = Notice(struct.unpack("3i", credentials)[0], dict(line.split("=", 1) for line in text.decode().splitlines()))
            self.notifications.append(notice)
            if name in notice.fields:
                return notice

    def exit_code(self, pid: int) -> int:
        """Waits for the process to exit, and returns its exit code."""
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        self._alive.remove(pid)
        return code

    def stop(self, by: signal.Signals = signal.SIGTERM) -> int:
        os.kill(self.main, by)
        return self.exit_code(self.main)

    def log(self) -> str:
        with open(self._log, encoding="utf-8") as log:
            return log.read()

    def close(self) -> None:
        # A parent is killed before its child.
        for pid in sorted(self._alive, key=lambda pid: pid == self.main):
            os.kill(pid, signal.SIGKILL)
            self.exit_code(pid)
        self._notices.close()
        os.unlink(self._notify)
