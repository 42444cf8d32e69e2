"""Simulates machines on loopback, with a network that the test controls without root.

Each machine advertises two proxies instead of its own ports. The proxy for the peer port asks the
kernel which process has connected, and forwards the connection only if both machines are in the
same zone.
"""

import contextlib
import dataclasses
import os
import shutil
import socket
import struct
import subprocess
import tempfile
import threading
from pathlib import Path

from harness.members import Member
from harness.programs import NEW
from peers.network import ENDS, EXIT_POLL_SECONDS, Connection, Network, address_of, at_once
from recovery.model import Data

MAIN_ZONE = 0
FORCE = "--force-new-cluster"
STARTED = "ready to serve client requests"
SLOW_BYTES_PER_SECOND = 6e6
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1
# The size of the netlink header plus the offset of idiag_inode in inet_diag_msg.
INODE_OFFSET = 16 + 68


@dataclasses.dataclass(frozen=True)
class Disk:
    """What the test knows about a data directory."""

    data: Data | None = None  # what a linearizable read on this member last returned
    peers: frozenset = frozenset()  # the machines that were members at that time
    forced: bool = False  # whether the last start had --force-new-cluster


class Machine(Member):
    """A machine with one member.

    `client` and `listen` are its own ports, and `front` and `peer` are the proxies for them.
    """

    def __init__(self, test, name: str, switch: "Switch", flags: list[str]) -> None:
        super().__init__(test, name)
        self.listen, self.front, self.flags = "http://" + test.address(), test.address(), flags
        self.base_flags = ()
        self.settings: list[str] = []  # the lines of its configuration file that describe a cluster
        self.zone, self.serves_clients = MAIN_ZONE, True
        self.disk, self.earlier_logs = Disk(), ""
        self.should_run = False
        self.restarts_left = 0  # how often it may exit with code 1 to rebuild itself
        switch.attach(self)

    def __repr__(self) -> str:
        return self.name

    def boot(self, *flags: str) -> None:
        """Starts the server, and does not wait for it."""
        self.disk = dataclasses.replace(self.disk, forced=FORCE in flags)
        self.earlier_logs += self.log
        self.launch(NEW, *self.settings, *flags, stdout=subprocess.DEVNULL)
        self.earlier_logs += f"$ {' '.join(map(str, self.process.args))}\n"
        self.should_run = True

    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def has_started_or_exited(self) -> bool:
        return STARTED in self.log or not self.running()

    def accepts_clients(self) -> bool:
        return self.serves_clients and STARTED in self.log

    def last_errors(self) -> str:
        """Returns the last errors in the log, or else its end."""
        lines = self.log.splitlines()
        return "\n".join(([line for line in lines if " E " in line or "CHECK" in line]
                          or lines)[-3:])

    def kill(self) -> None:
        self.should_run = False
        super().kill()

    def wipe(self) -> None:
        self.kill()
        shutil.rmtree(self.data, ignore_errors=True)
        self.disk = Disk()

    def take_image(self) -> tuple[Path, Disk]:
        """Copies the data directory. The member must be down."""
        image = Path(tempfile.mkdtemp(dir=self.data.parent)) / "data"
        subprocess.run(["cp", "-a", "--sparse=always", self.data, image], check=True)
        return image, self.disk

    def put_back(self, image: tuple[Path, Disk]) -> None:
        self.wipe()
        image[0].rename(self.data)
        self.disk = image[1]

    def owns(self, inode: int) -> bool:
        """Returns whether this machine's process has the socket with this inode open."""
        process = self.process
        if process is None or process.returncode is not None:
            return False
        with contextlib.suppress(OSError):  # The process may exit meanwhile.
            for descriptor in os.listdir(f"/proc/{process.pid}/fd"):
                with contextlib.suppress(OSError):
                    if os.readlink(f"/proc/{process.pid}/fd/{descriptor}") == f"socket:[{inode}]":
                        return True
        return False


def inode_of_other_end(accepted: socket.socket) -> int:
    """Returns the inode of the connecting socket, or 0 if that socket has been closed.

    It queries the kernel as `ss` does (sock_diag(7)).
    """
    (source, source_port), (target, target_port) = accepted.getpeername(), accepted.getsockname()
    request = (struct.pack("=BBxxI", socket.AF_INET, socket.IPPROTO_TCP, 0xffffffff)
               + struct.pack("!HH16s16sIq", source_port, target_port, socket.inet_aton(source),
                             socket.inet_aton(target), 0, -1))
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("=IHHII", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST,
                                0, 0) + request)
        reply = kernel.recv(4096)
    if struct.unpack_from("=H", reply, 4)[0] != SOCK_DIAG_BY_FAMILY:
        return 0
    return struct.unpack_from("=I", reply, INODE_OFFSET)[0]


class Switch(Network):
    """The proxies of all machines. A connection that is not allowed is refused or reset."""

    def __init__(self) -> None:
        super().__init__()
        self.machines: list[Machine] = []
        # Maps each connection to the machine that opened it (None for a client) and its target.
        self._routes = {}
        self._lock, self._closed = threading.Lock(), threading.Event()

    def attach(self, machine: Machine) -> None:
        self.machines.append(machine)
        for address, is_peer in (machine.peer, True), (machine.front, False):
            front = self.enter_context(socket.create_server(address_of(address)))
            thread = threading.Thread(target=self._serve, args=[front, machine, is_peer])
            thread.start()
            self.callback(thread.join)
            self.callback(self._closed.set)

    def move(self, machines, zone: int | None = None, serves_clients: bool | None = None) -> None:
        """Changes who can reach these machines, and resets the connections that this forbids."""
        with self._lock:
            for machine in machines:
                if zone is not None:
                    machine.zone = zone
                if serves_clients is not None:
                    machine.serves_clients = serves_clients
            for connection, route in self._routes.items():
                if not self._allows(*route):
                    connection.reset(*ENDS)

    @contextlib.contextmanager
    def slow(self, is_slow: bool = True):
        """Limits every connection's bandwidth, so that a member takes a while to catch up."""
        if is_slow:
            self.shape = lambda data: [(len(data) / SLOW_BYTES_PER_SECOND, data)]
        try:
            yield
        finally:
            self.shape = at_once

    @staticmethod
    def _allows(initiator: Machine | None, target: Machine) -> bool:
        return initiator.zone == target.zone if initiator else target.serves_clients

    def _serve(self, front: socket.socket, target: Machine, is_peer: bool) -> None:
        front.settimeout(EXIT_POLL_SECONDS)
        while not self._closed.is_set():
            if not target.running() or not (is_peer or target.accepts_clients()):
                # Clients back off much longer after a reset than after a refused connection.
                if front.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                    front.shutdown(socket.SHUT_RDWR)  # It stops listening, and keeps its port.
                self._closed.wait(EXIT_POLL_SECONDS)
                continue
            front.listen()
            with contextlib.suppress(OSError), contextlib.ExitStack() as unless_connected:
                accepted = unless_connected.enter_context(front.accept()[0])
                onward = unless_connected.enter_context(socket.socket())
                if self._connect(accepted, onward, target, is_peer):
                    unless_connected.pop_all()
                else:
                    accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER,
                                        struct.pack("ii", 1, 0))

    def _connect(self, accepted: socket.socket, onward: socket.socket, target: Machine,
                 is_peer: bool) -> bool:
        initiator = None
        if is_peer:
            inode = inode_of_other_end(accepted)
            initiator = next((one for one in self.machines if one.owns(inode)), None)
            if not initiator:
                return False
        if not self._allows(initiator, target):
            return False
        onward.connect(address_of(target.listen if is_peer else target.client))
        with self._lock:
            if not self._allows(initiator, target):  # A machine may have moved meanwhile.
                return False
            connection = Connection(self, accepted, onward)
            connection.start()
            self.connections = [*self.open_connections(), connection]
            self._routes[connection] = (initiator, target)
            self._routes = {one: self._routes[one] for one in self.connections}
        return True
