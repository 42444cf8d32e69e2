"""Real members as processes, called by HTTP and JSON. For tests whose first argument is the build directory."""

import base64
import contextlib
import http.client
import json
import lzma
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from pathlib import Path

from ports import reserved_address

NEW = Path(sys.argv[1]).resolve() / "bin/holdfastd"
OLD = os.environ.get("HOLDFAST_OLD_SERVER")
KEEP_FORMAT = "--store-format=2"  # older releases may be members
PATIENCE = 60  # seconds
ENTRIES_KEPT = 5000  # behind a cut of the log
FAILED_PRECONDITION, UNAVAILABLE = 9, 14
KEY = "aw=="
ROOT = {"name": "root", "password": "open sesame"}


class Refusal(Exception):
    """The code and the text."""


def eventually(holds) -> None:
    """For a state of another process that no line of its log tells."""
    give_up = time.monotonic() + PATIENCE
    while not holds():
        assert time.monotonic() < give_up, "waited in vain"
        time.sleep(0.01)


def old_program(case: type[unittest.TestCase]) -> Path:
    """That of HOLDFAST_OLD_SERVER, plain or .xz, for as long as the tests of `case` run."""
    if not OLD.endswith(".xz"):
        return Path(OLD).resolve()
    program = Path(case.enterClassContext(tempfile.TemporaryDirectory())) / "holdfastd"
    program.write_bytes(lzma.decompress(Path(OLD).read_bytes()))
    program.chmod(0o700)
    return program


class Member:
    def __init__(self, test: "Cluster", name: str) -> None:
        self.name, self.data, self.log = name, test.folder / name, ""
        self.client, self.peer = test.address(), "http://" + test.address()
        self.listen = None  # where it listens, if that is not `peer`
        self.flags, self.program = [], None
        self._new_flags = test.new_flags
        self._process = self._reader = None
        self._written = threading.Condition()
        test.addCleanup(self.kill)

    def launch(self, program: Path, *flags: str) -> None:
        self.log, self.program = "", program
        self._process = subprocess.Popen(
            [program, "--name", self.name, "--data-dir", self.data, "--bcrypt-cost=4", "--snapshot-count=100",
             f"--listen-client-urls=http://{self.client}", f"--advertise-client-urls=http://{self.client}",
             "--listen-peer-urls", self.listen or self.peer, "--initial-advertise-peer-urls", self.peer,
             *self.flags, *(self._new_flags if program == NEW else ()), *flags],
            env={}, stderr=subprocess.PIPE, text=True)
        self._reader = threading.Thread(target=self._listen)
        self._reader.start()

    def _listen(self) -> None:
        with self._process.stderr:
            for line in self._process.stderr:
                with self._written:
                    self.log += line
                    self._written.notify()

    def says(self, words: str) -> None:
        with self._written:
            assert self._written.wait_for(lambda: words in self.log, PATIENCE), f"no '{words}' in:\n{self.log}"

    def start(self, program: Path = NEW, *flags: str) -> None:
        self.launch(program, *flags)
        self.says("ready to serve client requests")

    def exit_code(self) -> int:
        code = self._process.wait(PATIENCE)
        self._reader.join()
        return code

    def stop(self) -> None:
        self._process.terminate()
        assert self.exit_code() == 0, self.log

    def signal(self, number: int) -> None:
        self._process.send_signal(number)

    def kill(self) -> None:
        if self._process:
            self._process.kill()
            self.exit_code()

    def _request(self, *request, patience: float = PATIENCE) -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection(self.client, timeout=patience)) as connection:
            connection.request(*request)
            response = connection.getresponse()
            return response.status, response.read()

    def await_vote(self) -> None:
        self.says("published")
        eventually(lambda: self._request("GET", "/readyz")[0] == 200)

    def call(self, path: str, token: str = "", patience: float = PATIENCE, **fields) -> dict:
        status, body = self._request("POST", "/v3/" + path, json.dumps(fields),
                                     {"Authorization": token} if token else {}, patience=patience)
        answer = json.loads(body)
        if status != 200:
            raise Refusal(answer["code"], answer["message"])
        return answer

    def put(self, value: str, token: str = "") -> None:
        self.call("kv/put", token, key=KEY, value=base64.b64encode(value.encode()).decode())

    def get(self, token: str = "", **fields) -> str:
        return base64.b64decode(self.call("kv/range", token, key=KEY, **fields)["kvs"][0]["value"]).decode()

    def login(self) -> str:
        return self.call("auth/authenticate", **ROOT)["token"]

    def status(self) -> dict:
        return self.call("maintenance/status")

    def id(self) -> str:
        return self.status()["header"]["member_id"]

    def metrics(self) -> dict[str, float]:
        page = self._request("GET", "/metrics")[1].decode()
        return {name: float(value) for name, value in re.findall(r"(?m)^(\w.*) (\S+)$", page)}

    def links(self) -> dict[str, float]:
        """To how many members its stream stands, by protocol."""
        return {name.split('"')[1]: count for name, count in self.metrics().items()
                if name.startswith("holdfast_peer_links{") and count}

    def identity(self) -> dict:
        return json.loads((self.data / "member.json").read_text())


class Cluster(unittest.TestCase):
    new_flags: tuple[str, ...] = ()  # of the members of this release

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.members, self.token = [], ""

    def address(self) -> str:
        """The port stays reserved until the test ends, also while its member is down."""
        return self.enterContext(reserved_address())

    def new_member(self, name: str) -> Member:
        return Member(self, name)

    def everybody(self) -> str:
        return "--initial-cluster=" + ",".join(f"{member.name}={member.peer}" for member in self.members)

    def found(self, *programs: Path) -> list[Member]:
        self.members = [self.new_member(name) for name in "abc"[:len(programs)]]
        for member, program in zip(self.members, programs):
            member.flags.append(self.everybody())
            member.start(program)
        self.settle()
        self.members[0].put("secret")
        return self.members[:]

    def settle(self) -> None:
        for member in self.members:
            member.await_vote()

    def add(self, learner: bool = False, name: str = "late", through: Member | None = None) -> Member:
        member = self.new_member(name)
        (through or self.members[0]).call("cluster/member/add", self.token, peerURLs=[member.peer], isLearner=learner)
        self.members.append(member)
        member.flags += [self.everybody(), "--initial-cluster-state=existing"]
        return member
