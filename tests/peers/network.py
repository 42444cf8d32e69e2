"""Proxies in front of the members' peer ports, which inject the faults of a bad network."""

import contextlib
import queue
import select
import socket
import struct
import threading
import time

CHUNK = 16 * 1024
# This limits the bytes that a slow connection has accepted but not yet delivered. Loopback would
# buffer megabytes.
BUFFER = 64 * 1024
INITIATOR, LISTENER = ENDS = (0, 1)
# A thread that waits for bytes checks whether it should exit at this interval, in seconds.
EXIT_POLL_SECONDS = 0.05


class Connection:
    """One proxied connection. For each end, one thread reads the socket and finally closes it.

    The `end` argument of a fault is the end that sends the affected bytes.
    """

    def __init__(self, network: "Network", initiator: socket.socket, listener: socket.socket) -> None:
        self.bytes_forwarded = [0, 0]
        self.ports = set()  # The local ports of the sockets at both ends.
        with contextlib.suppress(OSError):
            self.ports = {end.getpeername()[1] for end in (initiator, listener)}
        self.fault_occurred = False  # Whether a cut or a bit flip has happened.
        self.opening = b""  # What the initiator sent before it received a response.
        self._network, self._sockets = network, (initiator, listener)
        self._swallowed, self._to_reset = set(), set()
        # The pending fault of each end: (byte offset, the bit to flip there or None for a cut).
        self._pending_faults = [None, None]
        # These keep a socket from being closed while a thread writes to it.
        self._in_use = (threading.Lock(), threading.Lock())

    def start(self) -> None:
        for end in ENDS:
            self._sockets[end].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for end in ENDS:
            threading.Thread(target=self._forward, args=[end], daemon=True).start()

    def ended(self) -> bool:
        """Returns whether both sockets are closed."""
        return all(end.fileno() < 0 for end in self._sockets)

    def cut(self, end: int, after: int) -> None:
        self._pending_faults[end] = (self.bytes_forwarded[end] + after, None)

    def flip(self, end: int, after: int, bit: int) -> None:
        self._pending_faults[end] = (self.bytes_forwarded[end] + after, bit)

    def swallow(self, *ends: int) -> None:
        """Drops all further bytes from `ends`. Neither end learns any more that the other has closed."""
        self._swallowed.update(ends)

    def reset(self, *ends: int) -> None:
        self.swallow(*ENDS)
        self._to_reset.update(ends)

    def _forward(self, end: int) -> None:
        source, readable = self._sockets[end], select.poll()
        readable.register(source, select.POLLIN)
        with contextlib.suppress(OSError):
            while end not in self._to_reset:
                if not readable.poll(EXIT_POLL_SECONDS * 1000):
                    continue
                data = bytearray(source.recv(CHUNK))
                if not data:
                    break
                if end not in self._swallowed:
                    self._deliver(end, data)
        if not self._swallowed:
            with self._in_use[1 - end], contextlib.suppress(OSError):
                self._sockets[1 - end].shutdown(socket.SHUT_RDWR)
        with self._in_use[end], source:
            if end in self._to_reset:
                source.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def _deliver(self, end: int, data: bytearray) -> None:
        if end == INITIATOR and not self.opening:
            self.opening = bytes(data)
        fault = self._pending_faults[end]
        if fault and (at := max(0, fault[0] - self.bytes_forwarded[end])) < len(data):
            self._pending_faults[end], self.fault_occurred = None, True
            if fault[1] is None:
                self._send(end, data[:at])
                raise ConnectionAbortedError
            data[at] ^= 1 << fault[1]
        self._send(end, data)

    def _send(self, end: int, data: bytearray) -> None:
        for seconds, piece in self._network.shape(data):
            if seconds:
                # This simulates a slow network, and does not wait for any event.
                time.sleep(seconds)
            # The thread that reads this socket sees the error too.
            with self._in_use[1 - end], contextlib.suppress(OSError):
                self._sockets[1 - end].sendall(piece)
            self.bytes_forwarded[end] += len(piece)


def at_once(data: bytearray) -> list[tuple[float, bytearray]]:
    return [(0, data)]


class Network(contextlib.ExitStack):
    def __init__(self) -> None:
        super().__init__()
        self.connections = []  # All connections, including closed ones.
        # This function splits data into the pieces that arrive, each with the delay before it in
        # seconds.
        self.shape = at_once
        # Each function in this queue is called with one new connection, before its first byte.
        self.new_connection_hooks = queue.SimpleQueue()
        self.callback(self.reset)

    def open_connections(self) -> list[Connection]:
        return [connection for connection in self.connections if not connection.ended()]

    def reset(self) -> None:
        for connection in self.open_connections():
            connection.reset(*ENDS)

    def proxy(self, url: str) -> str:
        """Starts a proxy for `url`, and returns the URL of the proxy."""
        front = self.enter_context(self._socket())
        front.bind(("127.0.0.1", 0))
        front.listen()
        thread = threading.Thread(target=self._accept, args=[front, address_of(url)])
        thread.start()
        self.callback(thread.join)
        self.callback(front.shutdown, socket.SHUT_RDWR)
        return "http://%s:%d" % front.getsockname()

    @staticmethod
    def _socket() -> socket.socket:
        made = socket.socket()
        # The kernel doubles this value.
        made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER // 2)
        # This is Ethernet's segment size. That of loopback would fill the buffer.
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
        return made

    def _accept(self, front: socket.socket, target: tuple[str, int]) -> None:
        with contextlib.suppress(OSError):
            while True:
                initiator, listener = front.accept()[0], self._socket()
                if listener.connect_ex(target):
                    initiator.close()
                    listener.close()
                    continue
                connection = Connection(self, initiator, listener)
                self.connections.append(connection)
                with contextlib.suppress(queue.Empty):
                    self.new_connection_hooks.get_nowait()(connection)
                connection.start()


def address_of(url: str) -> tuple[str, int]:
    host, port = url.removeprefix("http://").split(":")
    return host, int(port)
