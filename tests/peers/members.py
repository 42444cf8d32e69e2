"""Runs real members as processes, and calls them with JSON over HTTP.

A test that imports this module takes the build directory as its first argument.
"""

import base64
import contextlib
import functools
import hashlib
import http.client
import json
import lzma
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from pathlib import Path

from ports import reserved_address

NEW = Path(sys.argv[1]).resolve() / "bin/holdfastd"
OLD_RELEASES = os.environ.get("HOLDFAST_OLD_RELEASES")
# These are the commits of the server binaries in that directory.
RELEASE_0_5 = "b6d1670"  # Cluster version 0: no users, store format 2, gRPC between members.
RELEASE_0_12 = "69091ea"  # Cluster version 4: no expiry and no staged rollouts.
BEFORE_0_13 = "ab356657"  # Cluster version 7, although it reports 0.12.0.
KEEP_FORMAT = "--store-format=2"  # This format lets older releases be members.
PATIENCE = 60  # The timeout of every wait, in seconds.
ENTRIES_KEPT = 5000  # The number of entries that a truncation of the log keeps.
FAILED_PRECONDITION, UNAVAILABLE = 9, 14
KEY = "aw=="
ROOT = {"name": "root", "password": "open sesame"}


class Refusal(Exception):
    """A failed call. Its arguments are the status code and the error message."""


def eventually(condition) -> None:
    """Polls until `condition` is true. Use it for a state that no line of a process's log reports."""
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.01)


@functools.cache
def version_of(program: Path) -> tuple[int, ...]:
    """Fails with the loader's message if the program cannot run, as when a library is missing."""
    done = subprocess.run([program, "--version"], env={}, capture_output=True, text=True,
                          timeout=PATIENCE, check=False)
    found = re.match(r"holdfastd (\d+)\.(\d+)\.(\d+)", done.stdout)
    assert done.returncode == 0 and found, f"{program} --version: {done.stdout}{done.stderr}"
    return tuple(map(int, found.groups()))


def _decompress(compressed: Path) -> Path:
    """Unpacks into the build directory. Parallel tests see either no file or the whole program."""
    content = compressed.read_bytes()
    digest = hashlib.sha256(content).hexdigest()[:16]
    program = NEW.parents[1] / "old-releases" / digest / compressed.stem
    if not program.exists():
        program.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=program.parent) as scratch:
            draft = Path(scratch) / program.name
            draft.write_bytes(lzma.decompress(content))
            draft.chmod(0o755)
            with contextlib.suppress(FileExistsError):  # Another test was faster.
                os.link(draft, program)
    return program


def old_program(commit: str) -> Path:
    """Returns the server holdfastd.COMMIT or holdfastd.COMMIT.xz from HOLDFAST_OLD_RELEASES.

    If it is missing or cannot run, the test fails, so that CI never skips an upgrade unnoticed.
    """
    program = Path(OLD_RELEASES).resolve() / f"holdfastd.{commit}"
    if not program.exists():
        compressed = program.with_name(f"{program.name}.xz")
        assert compressed.exists(), f"HOLDFAST_OLD_RELEASES: there is neither {program} nor {compressed}"
        program = _decompress(compressed)
    version_of(program)
    return program


needs_old_releases = unittest.skipUnless(OLD_RELEASES, "HOLDFAST_OLD_RELEASES is not set")


class Server:
    """The process of a server and its log, for tests that write the command line themselves.

    The owner has to call kill() at the end.
    """

    def __init__(self) -> None:
        self.log = ""
        self.process = self._reader = None
        self._written = threading.Condition()

    def run(self, command: list, env: dict[str, str] | None = None,
            cwd: Path | None = None, stdout: int | None = None) -> None:
        """Starts the process with a new log and does not wait. It inherits no environment variables."""
        self.log = ""
        self.process = subprocess.Popen(command, env=env or {}, cwd=cwd, stdout=stdout,
                                        stderr=subprocess.PIPE, text=True)
        self._reader = threading.Thread(target=self._read_log, args=[self.process.stderr])
        self._reader.start()

    def _read_log(self, lines) -> None:
        for line in lines:
            with self._written:
                self.log += line
                self._written.notify_all()
        with self._written:
            lines.close()
            self._written.notify_all()

    def logs(self, pattern: str) -> re.Match:
        """Waits until the log matches. Fails at once if the process ends without a match."""
        with self._written:
            self._written.wait_for(
                lambda: self.process.stderr.closed or re.search(pattern, self.log), PATIENCE)
            found = re.search(pattern, self.log)
            assert found, f"no '{pattern}' in:\n{self.log}"
            return found

    def await_log(self, words: str) -> list[str]:
        """Waits for a line of the log with these words, and returns the words that follow them."""
        return self.logs(re.escape(words) + "(.*)")[1].split()

    def urls(self) -> list[str]:
        """Waits until the member serves and has published itself, and returns its client URLs."""
        self.await_log("published")
        return self.await_log("ready to serve client requests on")

    def exit_code(self, patience: float = PATIENCE) -> int:
        code = self.process.wait(patience)
        self._reader.join()
        return code

    def stop(self, patience: float = PATIENCE) -> None:
        self.process.terminate()
        assert self.exit_code(patience) == 0, self.log

    def signal(self, number: int) -> None:
        self.process.send_signal(number)
        if number == signal.SIGSTOP and self.process.returncode is None:
            # On a busy machine, some threads can serve another request before they all have stopped.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.exit_code()


class Member(Server):
    """A member of a test's Cluster, which keeps its addresses and data directory across restarts."""

    def __init__(self, test: "Cluster", name: str) -> None:
        super().__init__()
        self.name, self.data = name, test.folder / name
        self.client, self.peer = test.address(), "http://" + test.address()
        self.listen = None  # The URLs on which it listens for peers, if they differ from `peer`.
        self.flags, self.program = [], None
        self._new_flags = test.new_flags
        test.addCleanup(self.kill)

    def launch(self, program: Path, *flags: str) -> None:
        self.program = program
        self.run(
            [program, "--name", self.name, "--data-dir", self.data, "--bcrypt-cost=4", "--snapshot-count=100",
             f"--listen-client-urls=http://{self.client}", f"--advertise-client-urls=http://{self.client}",
             "--listen-peer-urls", self.listen or self.peer, "--initial-advertise-peer-urls", self.peer,
             *self.flags, *(self._new_flags if program == NEW else ()), *flags])

    def start(self, program: Path = NEW, *flags: str) -> None:
        self.launch(program, *flags)
        self.await_log("ready to serve client requests")

    def stop(self, patience: float = PATIENCE) -> None:
        self.process.terminate()
        code = self.exit_code(patience)
        # Release 0.5.0 can crash if a JSON request arrives while it stops. It loses no data.
        known_crash = (code == -signal.SIGSEGV and self.program not in (None, NEW)
                       and version_of(self.program) == (0, 5, 0))
        assert code == 0 or known_crash, self.log

    def _request(self, *request, patience: float = PATIENCE) -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection(self.client, timeout=patience)) as connection:
            connection.request(*request)
            response = connection.getresponse()
            return response.status, response.read()

    def await_ready(self) -> None:
        """Waits until the member has published itself and /readyz succeeds."""
        self.await_log("published")
        eventually(lambda: self._request("GET", "/readyz")[0] == 200)

    def call(self, path: str, token: str = "", patience: float = PATIENCE, **fields) -> dict:
        status, body = self._request("POST", "/v3/" + path, json.dumps(fields),
                                     {"Authorization": token} if token else {}, patience=patience)
        result = json.loads(body)
        if status != 200:
            raise Refusal(result["code"], result["message"])
        return result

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
        """Returns the number of members to which this one is connected, for each peer protocol."""
        return {name.split('"')[1]: count for name, count in self.metrics().items()
                if name.startswith("holdfast_peer_links{") and count}

    def identity(self) -> dict:
        return json.loads((self.data / "member.json").read_text())


class Cluster(unittest.TestCase):
    """A base class for tests that run a cluster in a temporary directory."""

    new_flags: tuple[str, ...] = ()  # Extra flags for the members that run the current build.

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.members, self.token = [], ""

    def address(self) -> str:
        """Returns an address that stays reserved until the test ends, also while its member is down."""
        return self.enterContext(reserved_address())

    def new_member(self, name: str) -> Member:
        return Member(self, name)

    def initial_cluster_flag(self) -> str:
        return "--initial-cluster=" + ",".join(f"{member.name}={member.peer}" for member in self.members)

    def found(self, *programs: Path) -> list[Member]:
        """Bootstraps a cluster with one member for each binary, and writes "secret" to KEY."""
        self.members = [self.new_member(name) for name in "abc"[:len(programs)]]
        for member, program in zip(self.members, programs):
            member.flags.append(self.initial_cluster_flag())
            member.start(program)
        self.settle()
        self.members[0].put("secret")
        return self.members[:]

    def settle(self) -> None:
        """Waits until every member is ready."""
        for member in self.members:
            member.await_ready()

    def add(self, learner: bool = False, name: str = "late", through: Member | None = None) -> Member:
        """Adds a member to the cluster's configuration, and returns it without starting it."""
        member = self.new_member(name)
        (through or self.members[0]).call("cluster/member/add", self.token, peerURLs=[member.peer], isLearner=learner)
        self.members.append(member)
        member.flags += [self.initial_cluster_flag(), "--initial-cluster-state=existing"]
        return member
