"""Runs real members as processes, and calls them with JSON over HTTP.

A test that imports this module takes the build directory as its first argument.
"""

import base64
import itertools
import json
import unittest
from collections.abc import Iterable
from pathlib import Path

from harness.flags import last_of_each
from harness.ports import reserved_address
from harness.programs import NEW
from harness.scratch import scratch_folder
from harness.server import Server, await_all_ready
from harness.waiting import PATIENCE, eventually

FAST_HASHES = "--bcrypt-cost=4"
ENTRIES_KEPT = 5000  # The number of entries that a truncation of the log keeps.
FAILED_PRECONDITION, UNAVAILABLE = 9, 14
KEY = "aw=="
ROOT = {"name": "root", "password": "open sesame"}


class Refusal(Exception):
    """A failed call. Its arguments are the status code and the error message."""


class Member(Server):
    """A member of a test's Cluster. It keeps its addresses and data directory across restarts.

    A test may change the attributes before a start.
    """

    def __init__(self, test: "Cluster", name: str) -> None:
        super().__init__(test.address())
        self.name, self.data, self.peer = name, test.folder / name, "http://" + test.address()
        self.listen = None  # The URLs on which it listens for peers, if they differ from `peer`.
        self.front = None  # The address that it advertises to clients, if it differs from `client`.
        self.base_flags, self.flags = test.base_flags, []
        self.program = self.env = self.cwd = None
        test.addCleanup(self.kill)

    def launch(self, program: Path, *flags: str, **streams) -> None:
        """Starts the process, and does not wait. A flag replaces an earlier one of its name."""
        self.program = program
        flags = last_of_each(["--name", self.name, "--data-dir", self.data, *self.base_flags,
                              f"--listen-client-urls={self.url}",
                              "--advertise-client-urls",
                              f"{self.scheme}://{self.front or self.client}",
                              "--listen-peer-urls", self.listen or self.peer,
                              "--initial-advertise-peer-urls", self.peer, *self.flags, *flags])
        self.run([program, *flags], self.env, self.cwd, **streams)

    def start(self, program: Path = NEW, *flags: str) -> None:
        """Returns once the member accepts clients. It may have no leader yet."""
        self.launch(program, *flags)
        self.await_log("ready to serve client requests")

    def call(self, path: str, token: str = "", patience: float = PATIENCE, **fields) -> dict:
        status, body = self.request("POST", "/v3/" + path, json.dumps(fields),
                                    {"Authorization": token} if token else {}, patience=patience)
        result = json.loads(body)
        if status != 200:
            raise Refusal(result["code"], result["message"])
        return result

    def put(self, value: str, token: str = "") -> int:
        """Writes KEY, and returns the revision, for which `await_applied` can wait."""
        encoded = base64.b64encode(value.encode()).decode()
        return int(self.call("kv/put", token, key=KEY, value=encoded)["header"]["revision"])

    def get(self, token: str = "", **fields) -> str:
        found = self.call("kv/range", token, key=KEY, **fields)
        return base64.b64decode(found["kvs"][0]["value"]).decode()

    def login(self) -> str:
        return self.call("auth/authenticate", **ROOT)["token"]

    def status(self, token: str = "") -> dict:
        return self.call("maintenance/status", token)

    def revision(self, token: str = "") -> int:
        """Returns the last revision that this member has applied."""
        return int(self.status(token)["header"]["revision"])

    def id(self) -> str:
        return self.status()["header"]["member_id"]

    def links(self) -> dict[str, float]:
        """Returns the number of members to which this one is connected, for each peer protocol."""
        return {name.split('"')[1]: count for name, count in self.metrics().items()
                if name.startswith("holdfast_peer_links{") and count}

    def identity(self) -> dict:
        return json.loads((self.data / "member.json").read_text())


class Cluster(unittest.TestCase):
    """A base class for tests that run a cluster in a temporary directory."""

    base_flags: tuple[str, ...] = (FAST_HASHES, "--snapshot-count=100")  # For every member.

    def setUp(self) -> None:
        self.folder = scratch_folder(self)
        self.members, self.token = [], ""

    def address(self) -> str:
        """Returns an address that stays reserved for the test, also while its member is down."""
        return self.enterContext(reserved_address())

    def new_member(self, name: str) -> Member:
        return Member(self, name)

    def initial_cluster_flag(self) -> str:
        return "--initial-cluster=" + ",".join(f"{one.name}={one.peer}" for one in self.members)

    def new_cluster(self, names: Iterable[str], *flags: str) -> list[Member]:
        """Makes `members` a new cluster, and returns them without starting them."""
        self.members = [self.new_member(name) for name in names]
        for member in self.members:
            member.flags += [self.initial_cluster_flag(), *flags]
        return self.members[:]

    def start_members(self, *programs: Path) -> list[Member]:
        """Starts each member with its program, or else NEW, and returns them once all are ready."""
        for member, program in itertools.zip_longest(self.members, programs, fillvalue=NEW):
            member.start(program)
        self.settle()
        return self.members[:]

    def start_cluster(self, names: Iterable[str], *flags: str) -> list[Member]:
        """Bootstraps an empty cluster, and returns its members once all are ready."""
        self.new_cluster(names, *flags)
        return self.start_members()

    def found(self, *programs: Path) -> list[Member]:
        """Bootstraps one member for each binary, and returns them once all have "secret" in KEY."""
        self.new_cluster("abc"[:len(programs)])
        members = self.start_members(*programs)
        self.await_applied(members[0].put("secret"))
        return members

    def settle(self) -> None:
        """Waits until every member is ready, and has applied all writes acknowledged so far."""
        await_all_ready(self.members)

    def await_applied(self, revision: int, *members: Member) -> None:
        """Waits until these members, or else all, have applied `revision`. It needs no quorum."""
        for member in members or self.members:
            eventually(lambda: member.revision(self.token) >= revision,
                       f"{member.name} to apply revision {revision}")

    def add(self, learner: bool = False, name: str = "late",
            through: Member | None = None) -> Member:
        """Adds a member to the cluster's configuration, and returns it without starting it."""
        member = self.new_member(name)
        (through or self.members[0]).call("cluster/member/add", self.token,
                                          peerURLs=[member.peer], isLearner=learner)
        self.members.append(member)
        member.flags += [self.initial_cluster_flag(), "--initial-cluster-state=existing"]
        return member
