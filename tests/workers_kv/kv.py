"""Helpers that the tests of Workers KV and of expiry share.

Those tests take the build and the source directory as their first arguments.
"""

import contextlib
import dataclasses
import http.client
import json
import struct
from pathlib import Path
from urllib.parse import quote

from agent.agents import BUILD, AgentTest, prefix
from agent.calls import connect
from harness.members import Member

REST = "/client/v4/accounts/any/storage/kv/namespaces"
MIB = 1 << 20
ALL_OF_KV = prefix("/kv/")


@dataclasses.dataclass
class Response:
    status: int
    reason: str
    headers: http.client.HTTPMessage
    body: bytes

    json = property(lambda self: json.loads(self.body))
    result = property(lambda self: self.json["result"])
    code = property(lambda self: (self.status, self.json["errors"][0]["code"]))
    cache = property(lambda self: self.headers["CF-Cache-Status"])


def request(address, method, target, body=None, headers=None) -> Response:
    if isinstance(body, (dict, list)):
        body = json.dumps(body)
    with contextlib.closing(connect(address)) as connection:
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        return Response(response.status, response.reason, response.headers, response.read())


@dataclasses.dataclass
class Space:
    """A client of one Workers KV namespace at one address."""

    address: str
    id: str
    headers: dict = dataclasses.field(default_factory=dict)

    prefix = property(lambda self: f"/kv/data/{self.id}/")

    def at(self, address: str, **headers: str) -> "Space":
        return Space(address, self.id, {name.replace("_", "-"): text for name, text in headers.items()})

    def plain(self, method, rest, body=None, headers=None) -> Response:
        return request(self.address, method, f"/kv/{self.id}/{rest}", body, {**self.headers, **(headers or {})})

    def rest(self, method, rest, body=None, headers=None) -> Response:
        return request(self.address, method, f"{REST}/{self.id}{rest}", body, {**self.headers, **(headers or {})})

    def binding(self, method, rest, body=None) -> Response:
        headers = {**self.headers, "Host": "fake-host", "Holdfast-Namespace": self.id}
        return request(self.address, method, f"/{rest}", body, headers)

    def get(self, key: str) -> Response:
        return self.binding("GET", quote(key, safe=""))

    def put(self, key: str, value, query: str = "") -> None:
        response = self.binding("PUT", f"{quote(key, safe='')}?{query}", value)
        assert response.status == 200, response

    def names(self, query: str = "") -> list[str]:
        names, cursor = [], ""
        while True:
            page = self.binding("GET", f"?{query}&cursor={cursor}").json
            names += [key["name"] for key in page["keys"]]
            if page["list_complete"]:
                return names
            cursor = page["cursor"]


class WallClock:
    """Controls the wall clock of the processes that are started with `environment`."""

    def __init__(self, file: Path) -> None:
        self._file = file
        file.write_bytes(bytes(8))
        self.environment = {"LD_PRELOAD": f"{BUILD}/bin/libholdfast_wall_clock.so",
                            "TEST_WALL_AHEAD_FILE": str(file), "ASAN_OPTIONS": "verify_asan_link_order=0"}

    def set_ahead(self, seconds: int) -> None:
        """Sets the clock's offset. Abseil extrapolates the time, so a process may take 2 s to notice."""
        # Write in place, because the process has mapped the file.
        with self._file.open("r+b") as file:
            file.write(struct.pack("q", seconds))


class MemberWithClock(Member):
    def __init__(self, test, name: str) -> None:
        super().__init__(test, name)
        self.clock = WallClock(test.folder / f"{name}.clock")
        self.env = self.clock.environment


class KvTest(AgentTest):
    def new_member(self, name: str) -> Member:
        return MemberWithClock(self, name)

    def namespace(self, title: str = "test", headers=None, **fields) -> Space:
        response = request(self.member.client, "POST", REST, {"title": title, **fields}, headers)
        self.assertEqual(response.status, 200, response)
        return Space(self.member.client, response.result["id"], headers or {})

    def stored(self, begin: str) -> list:
        """Returns the records under a prefix, without their values."""
        return list(self.store.get(begin, keys_only=True).body.kvs)
