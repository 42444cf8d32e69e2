"""Several sites on one machine: a network namespace for each, with a packet relay between them.

Sites are named by capital letters. Site A has the address 10.77.1.1 and the name a.test, and so on.
Traffic inside a site is not delayed. Call sandbox.enter() first.
"""

import contextlib
import ctypes
import fcntl
import itertools
import json
import os
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness.seed import SEED
from providers import sandbox
from providers.resolver import Resolver

# Round trips in milliseconds.
NEAR = {"AB": 10, "AC": 70, "BC": 80}
FAR = {"AB": 150, "AC": 200, "BC": 250}

_HUB_ADDRESS = "10.78.0.1"
_CLONE_NEWNET = 0x40000000
_SIOCETHTOOL, _ETHTOOL_STXCSUM = 0x8946, 0x17
_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def _disable_offload(device: str) -> None:
    """Makes the kernel compute checksums and cut segments before the relay sees a packet."""
    setting = ctypes.create_string_buffer(struct.pack("II", _ETHTOOL_STXCSUM, 0))
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, _SIOCETHTOOL,
                    struct.pack("16sP16x", device.encode(), ctypes.addressof(setting)))


def host_name(site: str) -> str:
    return f"{site.lower()}.test"


class Network(contextlib.ExitStack):
    """The simulated network. Closing it kills its processes and removes its files.

    Change its links from one thread only.
    """

    def __init__(self, round_trips: dict[str, float]) -> None:
        super().__init__()
        assert sandbox.is_inside(), "call sandbox.enter() first"
        self.sites = "".join(sorted(set("".join(round_trips))))
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(dir=sandbox.SCRATCH)))
        self._hub = self._current_namespace()
        self._namespaces = {site: self._create_site(site) for site in self.sites}
        self._relay = self._start(
            [sys.executable, "-B", Path(__file__).with_name("relay.py"), str(SEED),
             *(f"to-{site}" for site in self.sites)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.set_round_trips(round_trips)
        self.set_quality(mbit=100)
        self.heal()
        self.resolver = Resolver([self._dns_socket(site) for site in self.sites],
                                 {host_name(site): self.address(site) for site in self.sites})
        self.callback(self.resolver.close)

    def address(self, site: str, host: int = 1) -> str:
        return f"10.77.{self._number(site)}.{host}"

    @contextlib.contextmanager
    def at(self, site: str) -> Iterator[None]:
        """Places the sockets and processes that this thread creates in the block at the site."""
        _check(_libc.setns(self._namespaces[site], _CLONE_NEWNET))
        try:
            yield
        finally:
            _check(_libc.setns(self._hub, _CLONE_NEWNET))

    def spawn(self, site: str, command: list, **popen_arguments) -> subprocess.Popen:
        with self.at(site):
            return self._start(command, **popen_arguments)

    def connect_to_all_sites(self) -> None:
        """Gives this process, and what it starts outside `at`, a link without delay to each site.

        One program can then stand for the local clients of all sites, on one clock.
        """
        _ip("link set lo up", f"address replace {_HUB_ADDRESS}/32 dev lo")
        for site, namespace in self._namespaces.items():
            device = f"local-{site}"
            _ip(f"link add {device} type veth peer name eth1",
                f"link set eth1 netns /proc/{os.getpid()}/fd/{namespace}", f"link set {device} up",
                f"route add {self.address(site)}/32 dev {device} src {_HUB_ADDRESS}")
            self.callback(_ip, f"link del {device}")
            with self.at(site):
                _ip("link set eth1 up", f"route add {_HUB_ADDRESS}/32 dev eth1")

    def set_round_trips(self, round_trips: dict[str, float]) -> None:
        for pair, milliseconds in round_trips.items():
            self._change([pair], delay=milliseconds / 2000)

    def set_quality(self, mbit: float, loss: float = 0) -> None:
        """Sets the bandwidth and the packet loss of each direction of every link."""
        self._change(itertools.combinations(self.sites, 2), bytes_per_second=mbit * 1e6 / 8,
                     loss=loss)

    def cut(self, a: str, b: str) -> None:
        """Drops every packet between two sites. Neither gets a reset or an ICMP error."""
        self._change([(a, b)], silent=True)

    def silence(self, site: str) -> None:
        """Cuts the site off from all others."""
        self._change([(site, other) for other in self.sites if other != site], silent=True)

    def reconnect(self, a: str, b: str) -> None:
        self._change([(a, b)], silent=False)

    def heal(self) -> None:
        self._change(itertools.combinations(self.sites, 2), silent=False)

    def renumber(self, site: str) -> None:
        """Gives the site's machine another address, and updates DNS."""
        new = self.address(site, host=2)
        with self.at(site):
            _ip(f"address add {new}/32 dev eth0", f"address del {self.address(site)}/32 dev eth0")
        self.resolver.addresses[host_name(site)] = new

    def bytes_sent_to(self, site: str) -> dict[str, int]:
        """Returns how much each other site has sent to this one so far."""
        return {self.sites[source - 1]: count for source, target, count in self._change([])
                if target == self._number(site)}

    def _number(self, site: str) -> int:
        return self.sites.index(site) + 1

    def _change(self, pairs, **fields) -> list:
        changes = [[self._number(source), self._number(target), fields]
                   for pair in pairs for source, target in itertools.permutations(pair)]
        print(json.dumps(changes), file=self._relay.stdin, flush=True)
        return json.loads(self._relay.stdout.readline())

    def _start(self, command: list, **popen_arguments) -> subprocess.Popen:
        process = self.enter_context(subprocess.Popen(command, **popen_arguments))
        self.callback(process.kill)
        return process

    def _current_namespace(self) -> int:
        descriptor = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        self.callback(os.close, descriptor)
        return descriptor

    def _create_site(self, site: str) -> int:
        _check(_libc.unshare(_CLONE_NEWNET))
        try:
            namespace = self._current_namespace()
            # All sites have the same MAC address and no ARP, so frames are relayed unchanged.
            # The route names Debian's default congestion control, whatever the host uses.
            _ip("link set lo up",
                f"link add eth0 address 02:00:00:00:00:01 type veth peer name to-{site}",
                f"link set to-{site} netns /proc/{os.getpid()}/fd/{self._hub}",
                "link set eth0 arp off up",
                f"address add {self.address(site)}/32 dev eth0",
                "route add 10.77.0.0/16 dev eth0 congctl cubic")
            _disable_offload("eth0")
        finally:
            _check(_libc.setns(self._hub, _CLONE_NEWNET))
        _ip(f"link set to-{site} up")
        # The kernel removes a namespace lazily, and the next network needs the device's name.
        self.callback(_ip, f"link del to-{site}")
        return namespace

    def _dns_socket(self, site: str) -> socket.socket:
        with self.at(site):
            server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind(("127.0.0.1", 53))
        return server
