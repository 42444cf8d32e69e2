"""Loopback addresses that no other test can take, however many tests run at once."""

import contextlib
import errno
import os
import random
import socket
from collections.abc import Iterator
from pathlib import Path

HOST = "127.0.0.1"
FIRST_PORT = 10081  # Chromium refuses to connect to port 10080.
PORTS_TRIED = 1000


@contextlib.contextmanager
def reserved_address() -> Iterator[str]:
    """Yields a HOST:PORT that stays reserved, whether or not a server listens on it.

    This is the protocol of ReservedPort() in bench/cluster/local_cluster.cc, and the
    two must agree. The port lies below the ephemeral range, so the kernel gives it neither to an
    outgoing connection nor to a bind to port 0. A socket in the abstract Unix namespace, named
    after the port, keeps other tests from choosing it and vanishes with this process.
    """
    first_ephemeral = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    candidates = range(FIRST_PORT, max(first_ephemeral, FIRST_PORT + PORTS_TRIED))
    # Tests that share a seed should not try the same ports.
    for port in random.SystemRandom().sample(candidates, PORTS_TRIED):
        with socket.socket(socket.AF_UNIX) as reservation:
            if _binds(reservation, f"\0holdfast-port-{port}") and _is_free(port):
                yield f"{HOST}:{port}"
                return
    raise OSError(errno.EADDRINUSE, "no free loopback port found")


def own_host(number: int) -> str:
    """Returns one of four loopback addresses (0 to 3) that belong to this process.

    Tests of the shipped configuration files use these, because they cannot change the port numbers.
    """
    assert 0 <= number < 4, number
    return socket.inet_ntoa((127 << 24 | os.getpid() << 2 | number).to_bytes(4, "big"))


def _is_free(port: int) -> bool:
    """Checks the port itself, because a program that makes no reservations may listen on it."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        return _binds(probe, (HOST, port))


def _binds(unbound: socket.socket, address: str | tuple[str, int]) -> bool:
    try:
        unbound.bind(address)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    return True
