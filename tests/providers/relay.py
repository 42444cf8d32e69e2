"""Carries IP packets between sites, with delay, loss and a limited rate.

It handles single packets, so TCP reacts as it does on a real path. It runs as a process of its own,
because the threads of a test would otherwise delay the packets.

    relay.py SEED DEVICE...

Site N (from 1) is behind the Nth device and owns 10.77.N.0/24. Each line on stdin is a JSON list
of changes, [source, target, fields of Direction]. The relay applies them, and prints the bytes that
it has accepted so far as a list of [source, target, bytes].
"""

import heapq
import itertools
import json
import random
import select
import socket
import sys
import time
from dataclasses import dataclass

ETH_P_IP = 0x0800
SO_RCVBUFFORCE = 33
FRAME_BYTES_MAX = 1514
TARGET_SITE_OFFSET = 32  # Ethernet header (14), destination address (16), its third byte (2).
ROUTER_QUEUE_SECONDS = 0.1  # A packet that would be queued for longer is dropped.
FRAMES_PER_ITERATION = 64  # One busy site must not hold up packets that are due.


@dataclass
class Direction:
    """One direction of the link between two sites."""

    rng: random.Random
    delay: float = 0  # seconds
    loss: float = 0
    bytes_per_second: float = 1
    silent: bool = True
    busy_until: float = 0
    accepted_bytes: int = 0

    def arrival(self, size: int, now: float) -> float | None:
        """Returns when a packet that is sent now arrives, or None if it is lost."""
        if self.silent or self.rng.random() < self.loss:
            return None
        if self.busy_until - now > ROUTER_QUEUE_SECONDS:
            return None
        self.busy_until = max(now, self.busy_until) + size / self.bytes_per_second
        self.accepted_bytes += size
        return self.busy_until + self.delay


class Relay:
    def __init__(self, seed: str, devices: list[str]) -> None:
        self._ports = {site: self._open(device) for site, device in enumerate(devices, 1)}
        self._directions = {pair: Direction(random.Random(f"{seed} {pair}"))
                            for pair in itertools.permutations(self._ports, 2)}
        self._in_flight: list[tuple[float, int, int, bytes]] = []  # arrival, order, target, frame
        self._order = itertools.count()

    @staticmethod
    def _open(device: str) -> socket.socket:
        port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        # A large buffer, so that a busy machine delays packets but does not lose them.
        port.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 8 << 20)
        port.bind((device, ETH_P_IP))
        port.setblocking(False)
        return port

    def run(self) -> None:
        """Returns when stdin is closed."""
        sites = {port: site for site, port in self._ports.items()}
        while True:
            wait = max(0, self._in_flight[0][0] - time.monotonic()) if self._in_flight else None
            for ready in select.select([sys.stdin, *sites], [], [], wait)[0]:
                if ready is not sys.stdin:
                    self._receive(sites[ready])
                elif line := sys.stdin.readline():
                    self._configure(json.loads(line))
                else:
                    return
            self._deliver()

    def _configure(self, changes: list) -> None:
        for source, target, fields in changes:
            vars(self._directions[source, target]).update(fields)
        print(json.dumps([[*pair, direction.accepted_bytes]
                          for pair, direction in self._directions.items()]), flush=True)

    def _receive(self, source: int) -> None:
        for _ in range(FRAMES_PER_ITERATION):
            try:
                frame = self._ports[source].recv(FRAME_BYTES_MAX)
            except BlockingIOError:
                return
            target = frame[TARGET_SITE_OFFSET]
            direction = self._directions.get((source, target))
            if direction and (arrival := direction.arrival(len(frame), time.monotonic())):
                heapq.heappush(self._in_flight, (arrival, next(self._order), target, frame))

    def _deliver(self) -> None:
        now = time.monotonic()
        while self._in_flight and self._in_flight[0][0] <= now:
            _, _, target, frame = heapq.heappop(self._in_flight)
            try:
                self._ports[target].send(frame)
            except OSError:
                pass  # The site's queue is full, which is one more lost packet.


if __name__ == "__main__":
    Relay(sys.argv[1], sys.argv[2:]).run()
