"""Runs real agents in front of real members.

A test that imports this module takes the build and the source directory as its first arguments.
"""

import contextlib
import ctypes
import itertools
import json
import os
import random
import re
import signal
import subprocess
import sys
import threading
import unittest
from pathlib import Path

BUILD, SOURCE = (Path(argument).resolve() for argument in sys.argv[1:3])
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"  # Child processes only call exec.

from agent.calls import NOT_SENT, Client, Refusal, fetch, load_api  # noqa: E402
from agent.stand_ins import CuttableProxy, Relay  # noqa: E402
from harness.flags import with_defaults  # noqa: E402
from harness.members import Cluster  # noqa: E402
from harness.scratch import open_log  # noqa: E402
from harness.seed import SEED  # noqa: E402
from harness.waiting import PATIENCE, eventually  # noqa: E402

AGENT = BUILD / "bin/holdfast-agent"
ENVIRONMENT = {"PATH": f"{BUILD}/bin:{os.environ['PATH']}", "ETCDCTL_API": "3",
               "ETCDCTL_DIAL_TIMEOUT": f"{PATIENCE}s", "ETCDCTL_COMMAND_TIMEOUT": f"{PATIENCE}s",
               **{name: value for name, value in os.environ.items() if name.endswith("SAN_OPTIONS")}}
PR_SET_CHILD_SUBREAPER = 36
NO_GUARDS = {"hold_if_deletes": 1, "hold_if_grows": 1e9}
GUARDS = {"policy": "fail-static"}


def prefix(name: str = "/config/", **fields) -> dict:
    return {"prefix": name, **fields}


def run(*command, cwd: Path | None = None) -> subprocess.CompletedProcess:
    return subprocess.run(command, cwd=cwd, env=ENVIRONMENT, stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, errors="replace", timeout=PATIENCE, check=False)


def output(*command, cwd: Path | None = None) -> str:
    done = run(*command, cwd=cwd)
    assert done.returncode == 0, done
    return done.stdout


def holdfastctl(*words) -> str:
    return output("holdfastctl", *with_defaults([f"--timeout={PATIENCE}s"], words))


def await_result(attempt):
    """Retries `attempt` until it returns a true value without a Refusal, and returns that value."""
    return eventually(attempt, tolerate=Refusal)


def refusal_of(attempt) -> Refusal | None:
    """Calls `attempt`, and returns the Refusal that it raises, or None if it succeeds."""
    try:
        attempt()
    except Refusal as refusal:
        return refusal
    return None


def reaches_a_member(client: Client) -> bool:
    refusal = refusal_of(lambda: client.ask("Status"))
    return not refusal or refusal.code not in ("UNAVAILABLE", "FAILED_PRECONDITION")


class Loops(contextlib.ExitStack):
    """Repeats each step in its own thread until the `with` block ends.

    An exception in any of the threads fails the test.
    """

    def __init__(self, *steps, pace: float = 0.002) -> None:
        super().__init__()
        # The pause between steps leaves CPU time for the programs under test.
        self._steps, self._pace = steps, pace
        self._rounds, self._errors, self._stopped = [0] * len(steps), [], threading.Event()

    def __enter__(self) -> "Loops":
        self.callback(self._raise)
        for index in range(len(self._steps)):
            thread = threading.Thread(target=self._repeat, args=[index], daemon=True)
            thread.start()
            self.callback(thread.join)
        self.callback(self._stopped.set)
        return self

    def _repeat(self, index: int) -> None:
        try:
            while not self._stopped.wait(self._pace):
                self._steps[index]()
                self._rounds[index] += 1
        except Exception as error:
            self._errors.append(error)

    def _raise(self) -> None:
        if self._errors:
            raise self._errors.pop(0)

    def until(self, condition) -> None:
        eventually(lambda: self._errors or condition())
        self._raise()

    def await_progress(self, rounds: int) -> None:
        """Waits until each thread has run its step `rounds` more times."""
        before = self._rounds[:]
        self.until(lambda: all(now >= then + rounds for now, then in zip(self._rounds, before)))


class Agent:
    """An agent with a fixed address and directory, across all restarts and reloads of its process."""

    def __init__(self, test: "AgentTest", name: str, **settings) -> None:
        self.address, self._program = test.address(), AGENT
        self.file, self.disk = test.folder / f"{name}.json", test.folder / name
        self.settings = {"name": name, "listen": [{"address": self.address, "readers": "anybody"}],
                         "disk_dir": str(self.disk), **settings}
        self.log, self.pid, self.environment = "", None, ENVIRONMENT | {"TMPDIR": str(test.folder)}
        self._test, self._process, self._reader = test, None, None
        self._exiting = []  # The pids of replaced processes whose exit has not been awaited yet.
        self._written = threading.Condition()
        self.write()
        test.addCleanup(self.kill)

    first = property(lambda self: self._process, doc="The process that was started.")

    def write(self) -> None:
        self.file.write_text(json.dumps(self.settings, indent=1))

    def listen(self, **fields) -> str:
        """Adds a listener to the configuration file, and returns its address."""
        self.settings["listen"].append({"address": self._test.address(), "readers": "anybody", **fields})
        self.write()
        return self.settings["listen"][-1]["address"]

    def install(self, program: str | Path) -> None:
        """Installs `program` at the path from which the agent is started, as a package upgrade does."""
        self._program = self.file.with_suffix(".program")
        self._program.unlink(missing_ok=True)
        self._program.symlink_to(program)

    def start(self) -> "Agent":
        since = self._started_at = len(self.log)
        self._process = subprocess.Popen([self._program, "--config", self.file], cwd=self.file.parent,
                                         env=self.environment, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
                                         errors="replace", process_group=0)
        self.pid = self._process.pid
        self._reader = threading.Thread(target=self._read_log, args=[self._process.stderr], daemon=True)
        self._reader.start()
        line = self.await_log(r".*ready to serve.*", since)[0]
        assert re.search(rf"pid {self.pid}\b", line), line
        return self

    def _read_log(self, lines) -> None:
        with lines, open_log(self.file.stem) as copy:
            for line in lines:
                copy.write(line)
                with self._written:
                    self.log += line
                    self._written.notify_all()
        with self._written:
            self._written.notify_all()

    def await_log(self, pattern: str, since: int = 0) -> re.Match:
        """Waits until the log matches `pattern` after offset `since`, and returns the match."""
        def found() -> re.Match | None:
            return re.compile(pattern).search(self.log, since)

        with self._written:
            self._written.wait_for(lambda: found() or self._process.stderr.closed, PATIENCE)
            assert found(), f"no '{pattern}' in the agent's log"
            return found()

    def warnings(self) -> list[str]:
        return re.findall(r"(?m)^\S+ [WE] (.*)", self.log)

    def try_reload(self) -> str | None:
        """Requests a graceful reload. Returns the reason if it fails, and otherwise None."""
        since = len(self.log)
        os.kill(self.pid, signal.SIGHUP)
        successor, reason = self.await_log(r"handed over to pid (\d+)|reload failed: (.*)", since).groups()
        if successor:
            predecessor, self.pid = self.pid, int(successor)
            self._exiting.append(predecessor)
        return reason

    def reload(self) -> None:
        """Reloads the agent. The old process may still be finishing calls: see `await_predecessors`."""
        reason = self.try_reload()
        assert reason is None, reason

    def exit_code(self) -> int:
        """Waits for the first process to exit, and returns its exit code.

        The process is not reaped, so that the id of its process group cannot be reused.
        """
        ended = await_result(lambda: os.waitid(os.P_PID, self._process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))
        return ended.si_status if ended.si_code == os.CLD_EXITED else -ended.si_status

    def await_predecessors(self) -> None:
        while self._exiting:
            self.await_log(f"pid {self._exiting.pop(0)} has stopped", self._started_at)

    def stop(self) -> None:
        self.await_predecessors()
        os.kill(self._process.pid, signal.SIGTERM)
        code = self.exit_code()
        assert code == 0, f"an agent that was told to stop ended with {code}"
        self.kill()

    def kill(self) -> None:
        """Kills every process of the agent, including those before and after a reload."""
        if not self._process:
            return
        first, self._process = self._process, None
        os.killpg(first.pid, signal.SIGKILL)
        first.wait()
        with contextlib.suppress(ChildProcessError):
            while True:
                os.waitpid(-first.pid, 0)
        self._exiting.clear()
        self._reader.join(PATIENCE)

    def client(self, token: str = "", address: str = "") -> Client:
        return self._test.client(address or self.address, token)

    def library(self) -> Client:
        """Returns a client that the agent takes for the client library."""
        return self._test.enterContext(contextlib.closing(Client(self.address, as_library=True)))

    def await_store(self) -> "Agent":
        """Waits until the cluster has confirmed every mirror and the agent forwards calls."""
        with contextlib.closing(Client(self.address)) as client:
            for one in self.settings["prefixes"]:
                if one.get("policy") != "never-stale":
                    await_result(lambda: client.get(one["prefix"]).consistency == "linearizable")
            eventually(lambda: reaches_a_member(client))
        return self

    def await_rejected_or_denied(self) -> None:
        """Waits until the agent has met a cluster whose data it rejects, or that denies it access."""
        eventually(lambda: re.search(r"mirror_(superseded|denied)\S* 1\n", fetch(self.address, "/metrics").text))

    def await_watches(self, count: int) -> None:
        eventually(lambda: f"\nholdfast_agent_watches {count}\n" in fetch(self.address, "/metrics").text)

    def revision_on_disk(self, name: str = "/config/") -> int:
        shown = run("holdfastctl", "cache", "show", self.disk, "--prefix", name, "-w", "json").stdout
        cache_files = json.loads(shown or "{}").get("generations", [])
        return max((int(cache_file.get("revision", 0)) for cache_file in cache_files), default=0)

    def await_disk(self, revision: int, name: str = "/config/") -> None:
        eventually(lambda: self.revision_on_disk(name) >= revision)

    def override(self, *words: str) -> None:
        holdfastctl("cache", "override", self.disk, "--prefix", "/config/", *words)


class AgentTest(Cluster):
    """A base class for tests that start a cluster and one or more agents."""

    def setUp(self) -> None:
        super().setUp()
        self.random = random.Random(f"{SEED} {self.id()}")
        self._agents = []
        self._names = (f"agent-{number}" for number in itertools.count(1))

    def run(self, result=None):
        """Runs the test, and appends the agents' logs to the report of a failure or an error."""
        lists = (result.failures, result.errors)
        before = [len(one) for one in lists]
        super().run(result)
        for one, length in zip(lists, before):
            if len(one) > length:
                logs = "".join(f"\n{agent.settings['name']}:\n{agent.log[-4000:]}" for agent in self._agents)
                one[-1] = (one[-1][0], one[-1][1] + logs)

    def start_store(self, size: int = 1, *flags: str) -> None:
        """Starts a new cluster. Sets `member` to its first member, and `store` to a client of that."""
        self.member = self.start_cluster("abc"[:size], *flags)[0]
        self.store = self.client(self.member.client)

    def kill_store(self) -> None:
        for member in self.members:
            member.kill()

    def restart_store(self) -> None:
        self.start_members()
        self.store = self.client(self.member.client, self.store.token)

    def await_no_member(self, client: Client) -> None:
        """Waits until the agent of `client` has noticed that it can reach no member.

        Until then, the agent may still send a call on a dead connection.
        """
        eventually(lambda: (refusal := refusal_of(lambda: client.ask("Status"))) and refusal.text.startswith(NOT_SENT))

    def client(self, address: str, token: str = "") -> Client:
        return self.enterContext(contextlib.closing(Client(address, token)))

    def line(self) -> CuttableProxy:
        return self.enterContext(CuttableProxy(self.address(), self.member.client))

    def relay(self) -> Relay:
        return self.enterContext(contextlib.closing(Relay(self.member.client)))

    def new_agent(self, *prefixes: dict, through: CuttableProxy | Relay | None = None, **settings) -> Agent:
        endpoints = [through.address] if through else [member.client for member in self.members]
        settings = {"endpoints": endpoints, "prefixes": list(prefixes or [prefix()]), **settings}
        self._agents.append(Agent(self, next(self._names), **settings))
        return self._agents[-1]

    def agent(self, *prefixes: dict, **settings) -> Agent:
        """Starts a new agent, and waits until it is connected to the cluster."""
        return self.new_agent(*prefixes, **settings).start().await_store()

    def script(self, name: str, text: str) -> str:
        path = self.folder / name
        path.write_text("#!/bin/sh\n" + text + "\n")
        path.chmod(0o700)
        return str(path)

    def rejecting_check(self) -> list[str]:
        """Returns a check command that rejects a snapshot in which any key has the value `bad`."""
        return [self.script("check", """if grep -q '"YmFk"'; then
                                          printf 'no bad values in %s\\nsecond line\\n' "$HOLDFAST_CHECK_PREFIX" >&2
                                          exit 3
                                        fi""")]

    @contextlib.contextmanager
    def refused(self, code: str, text: str = ""):
        """Expects a Refusal with this status code and a message that starts with `text`."""
        with self.assertRaises(Refusal) as caught:
            yield caught
        self.assertEqual((caught.exception.code, caught.exception.text[:len(text)]), (code, text), caught.exception)


def main() -> None:
    # When the old process of a reload exits, the new one becomes our child and not that of init.
    assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    load_api(SOURCE / "api")
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]], verbosity=2)
