"""A DNS server for the names of the sites, which a test can make fail or hang."""

import enum
import select
import socket
import struct
import threading

HEADER_BYTES = 12
TYPE_A = 1
NO_ERROR, SERVER_FAILURE, NO_SUCH_NAME = 0, 2, 3


class Dns(enum.Enum):
    WORKS = enum.auto()
    FAILS = enum.auto()  # Every query gets SERVFAIL.
    HANGS = enum.auto()  # No query gets a response.


class Resolver:
    """Serves `addresses` on UDP sockets, which it owns. Both attributes may change at any time."""

    def __init__(self, sockets: list[socket.socket], addresses: dict[str, str]) -> None:
        self.addresses = addresses
        self.state = Dns.WORKS
        self._sockets = sockets
        self._stop, self._stopped = socket.socketpair()
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._stop.close()
        self._thread.join()
        for one in (self._stopped, *self._sockets):
            one.close()

    def _serve(self) -> None:
        while True:
            for ready in select.select([self._stopped, *self._sockets], [], [])[0]:
                if ready is self._stopped:
                    return
                query, client = ready.recvfrom(512)
                if self.state != Dns.HANGS:
                    ready.sendto(self._respond(query), client)

    def _respond(self, query: bytes) -> bytes:
        """Builds the response to a query (RFC 1035, section 4.1)."""
        labels, offset = [], HEADER_BYTES
        while length := query[offset]:
            labels.append(query[offset + 1:offset + 1 + length].decode().lower())
            offset += 1 + length
        query_type, = struct.unpack_from("!H", query, offset + 1)
        question = query[HEADER_BYTES:offset + 5]
        address = self.addresses.get(".".join(labels))

        code = SERVER_FAILURE if self.state == Dns.FAILS else NO_ERROR if address else NO_SUCH_NAME
        answer = b""
        if code == NO_ERROR and query_type == TYPE_A:
            # The fields are a pointer to the name in the question, the type, class IN, a TTL of 1
            # s, and the length.
            answer = struct.pack("!HHHIH", 0xC000 | HEADER_BYTES, TYPE_A, 1, 1, 4)
            answer += socket.inet_aton(address)
        flags = 0x8180 | code  # The flags mark a response, with recursion desired and available.
        return query[:2] + struct.pack("!5H", flags, 1, bool(answer), 0, 0) + question + answer
