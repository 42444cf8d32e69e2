"""What the tests of deploy/ ask of a member or an agent, over HTTP."""

import base64
import http.client
import json
import socket
import time
from typing import NamedTuple

PATIENCE = 60  # seconds, for an election and a start on a busy machine


class Answer(NamedTuple):
    status: int
    text: str
    source: str | None  # of a copy's answer

    def value(self) -> str:
        if self.status != 200:
            raise AssertionError(self)
        return base64.b64decode(json.loads(self.text)["kvs"][0]["value"]).decode()


class Call:
    """Sent at once to `address`, HOST:PORT or unix:PATH."""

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

    def answer(self) -> Answer:
        try:
            answer = self._connection.getresponse()
            return Answer(answer.status, answer.read().decode(), answer.getheader("Grpc-Metadata-holdfast-source"))
        finally:
            self._connection.close()


def read(address: str, key: str) -> Answer:
    return Call(address, "/v3/kv/range", key=key).answer()


def probe(address: str, path: str) -> None:
    """As a probe asks: again and again."""
    end = time.monotonic() + PATIENCE
    while (answer := Call(address, path).answer()).status != 200:
        if time.monotonic() > end:
            raise AssertionError(f"{path} is no 200: {answer}")
        time.sleep(0.05)
