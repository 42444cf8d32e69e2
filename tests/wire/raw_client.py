"""A gRPC client that writes HTTP/2 frames itself, for the soak test and its floods."""

import socket
import ssl
import struct

HONEST, BAD = "127.0.0.1", "127.0.0.2"
DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, WINDOW = 0, 1, 3, 4, 6, 7, 8
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
# The member's certificate is self-signed.
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE
TLS.set_alpn_protocols(["h2"])


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def client_preface(window=1 << 30):
    return (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" +
            frame(SETTINGS, 0, 0, struct.pack(">HI", 4, window)) +
            frame(SETTINGS, 1, 0) + frame(WINDOW, 0, 0, struct.pack(">I", 1 << 30)))


def field(number, value):
    """Encodes a length-delimited Protobuf field."""
    length, rest = b"", len(value)
    while rest > 127:
        length, rest = length + bytes([rest & 127 | 128]), rest >> 7
    return bytes([number << 3 | 2]) + length + bytes([rest]) + value


def message(body, compressed=0, length=None):
    return struct.pack(">BI", compressed, len(body) if length is None else length) + body


def request(stream, path, body, ends=True, kind="application/grpc"):
    fields = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", HONEST),
              ("content-type", kind), ("grpc-encoding", "gzip")]
    block = b"".join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
                     for name, value in fields)
    return frame(HEADERS, 4, stream, block) + b"".join(
        frame(DATA, ends and at + 16384 >= len(body), stream, body[at:at + 16384])
        for at in range(0, len(body), 16384))


RANGE, PUT, WATCH = "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch"
SMALL, LARGE = message(field(1, b"small")), message(field(1, b"large"))


def connect_from(ports, scheme, source, handshake=True):
    connection = socket.create_connection((HONEST, ports[scheme]), 20, (source, 0))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return TLS.wrap_socket(connection) if scheme == "https" and handshake else connection


class WellBehavedClient:
    def __init__(self, ports, scheme):
        self.connection, self.stream = connect_from(ports, scheme, HONEST), -1
        self.connection.sendall(client_preface())
        self.reader = self.connection.makefile("rb")

    def call(self, path, body):
        self.stream, response = self.stream + 2, b""
        self.connection.sendall(request(self.stream, path, body))
        while True:
            head, flags, _ = struct.unpack(">IBI", self.reader.read(9))
            kind, payload = head & 255, self.reader.read(head >> 8)
            assert kind not in (RESET, GOAWAY), payload
            response += payload if kind == DATA else b""
            if kind == HEADERS and flags & 1:
                assert response, "an honest call was refused"
                return response
