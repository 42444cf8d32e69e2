"""Proxies in front of the members' peer ports, which do to a connection what a bad network does."""

import contextlib
import queue
import select
import socket
import struct
import threading
import time

CHUNK = 16 * 1024
# What a narrow link has taken and not yet delivered. Loopback would hold megabytes.
BUFFER = 64 * 1024
DIALER, LISTENER = ENDS = (0, 1)
LOOK_UP = 0.05  # seconds after which a thread that waits for bytes looks whether it shall end


class Connection:
    """Harm is named by the end whose bytes suffer it. A thread reads each end, and closes it."""

    def __init__(self, network: "Network", dialer: socket.socket, listener: socket.socket) -> None:
        self.carried = [0, 0]
        self.struck = False  # a cut or a flip has happened
        self.opening = b""  # what the dialer sent before it had an answer
        self._network, self._sockets = network, (dialer, listener)
        self._swallowed, self._to_reset = set(), set()
        self._due = [None, None]  # (after so many bytes, the bit to flip there or None for a cut)
        self._in_use = (threading.Lock(), threading.Lock())  # no socket is closed under its writer

    def start(self) -> None:
        for end in ENDS:
            self._sockets[end].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for end in ENDS:
            threading.Thread(target=self._carry, args=[end], daemon=True).start()

    def ended(self) -> bool:
        """At both ends."""
        return all(end.fileno() < 0 for end in self._sockets)

    def cut(self, end: int, after: int) -> None:
        self._due[end] = (self.carried[end] + after, None)

    def flip(self, end: int, after: int, bit: int) -> None:
        self._due[end] = (self.carried[end] + after, bit)

    def swallow(self, *ends: int) -> None:
        """From now on neither end hears that the other has closed."""
        self._swallowed.update(ends)

    def reset(self, *ends: int) -> None:
        self.swallow(*ENDS)
        self._to_reset.update(ends)

    def _carry(self, end: int) -> None:
        source, readable = self._sockets[end], select.poll()
        readable.register(source, select.POLLIN)
        with contextlib.suppress(OSError):
            while end not in self._to_reset:
                if not readable.poll(LOOK_UP * 1000):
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
        if end == DIALER and not self.opening:
            self.opening = bytes(data)
        due = self._due[end]
        if due and (at := max(0, due[0] - self.carried[end])) < len(data):
            self._due[end], self.struck = None, True
            if due[1] is None:
                self._send(end, data[:at])
                raise ConnectionAbortedError
            data[at] ^= 1 << due[1]
        self._send(end, data)

    def _send(self, end: int, data: bytearray) -> None:
        for seconds, piece in self._network.shape(data):
            if seconds:
                time.sleep(seconds)  # the network's slowness, not a wait for something
            with self._in_use[1 - end], contextlib.suppress(OSError):  # its reader sees that too
                self._sockets[1 - end].sendall(piece)
            self.carried[end] += len(piece)


def at_once(data: bytearray) -> list[tuple[float, bytearray]]:
    return [(0, data)]


class Network(contextlib.ExitStack):
    def __init__(self) -> None:
        super().__init__()
        self.connections = []  # all there have been
        self.shape = at_once  # the pieces in which bytes arrive, and the seconds before each
        self.for_new = queue.SimpleQueue()  # each is called with one new connection, before its first byte
        self.callback(self.reset)

    def standing(self) -> list[Connection]:
        return [connection for connection in self.connections if not connection.ended()]

    def reset(self) -> None:
        for connection in self.standing():
            connection.reset(*ENDS)

    def proxy(self, url: str) -> str:
        """The URL that leads to this one."""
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
        made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER // 2)  # the kernel doubles it
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)  # Ethernet's; loopback's would fill the buffer
        return made

    def _accept(self, front: socket.socket, target: tuple[str, int]) -> None:
        with contextlib.suppress(OSError):
            while True:
                dialer, listener = front.accept()[0], self._socket()
                if listener.connect_ex(target):
                    dialer.close()
                    listener.close()
                    continue
                connection = Connection(self, dialer, listener)
                self.connections.append(connection)
                with contextlib.suppress(queue.Empty):
                    self.for_new.get_nowait()(connection)
                connection.start()


def address_of(url: str) -> tuple[str, int]:
    host, port = url.removeprefix("http://").split(":")
    return host, int(port)
