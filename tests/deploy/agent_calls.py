"""The HTTP calls that the tests of deploy/ make to a member or an agent."""

import base64
import http.client
import json
import socket
from typing import NamedTuple

from harness.waiting import PATIENCE, eventually


class Response(NamedTuple):
    status: int
    text: str
    source: str | None  # Set if the response came from the agent's mirror.

    def value(self) -> str:
        if self.status != 200:
            raise AssertionError(self)
        return base64.b64decode(json.loads(self.text)["kvs"][0]["value"]).decode()


class Call:
    """A request to `address`, which is HOST:PORT or unix:PATH. The constructor sends it."""

    def __init__(self, address: str, path: str, **request: str) -> None:
        self._connection = http.client.HTTPConnection("localhost")
        if address.startswith("unix:"):
            self._connection.sock = socket.socket(socket.AF_UNIX)
            self._connection.sock.settimeout(PATIENCE)
            self._connection.sock.connect(address.removeprefix("unix:"))
        else:
            host, port = address.split(":")
            self._connection.sock = socket.create_connection((host, int(port)), PATIENCE)
        body = json.dumps({name: base64.b64encode(text.encode()).decode() for name, text in request.items()})
        self._connection.request("POST" if request else "GET", path, body if request else None)

    def answer(self) -> Response:
        try:
            answer = self._connection.getresponse()
            return Response(answer.status, answer.read().decode(), answer.getheader("Grpc-Metadata-holdfast-source"))
        finally:
            self._connection.close()


def read(address: str, key: str) -> Response:
    return Call(address, "/v3/kv/range", key=key).answer()


def probe(address: str, path: str) -> None:
    """Polls `path` until it returns 200, as a Kubernetes probe does."""
    eventually(lambda: Call(address, path).answer().status == 200, f"{path} to return 200")
