#!/usr/bin/env python3
"""Takes each etcd client that the manual names through an outage, behind an agent.

The programs in etcd_clients/ are the same service in three languages. Each uses one client with its
default settings, does all of the following at once, and prints a line for each result:

- It reads /config/limit, which is mirrored, and /unmirrored: `read KEY VALUE`.
- It writes a growing number to /status: `wrote KEY NUMBER`.
- It lists /config/ once, and then watches it: `event REVISION KEY VALUE`. A deletion has no value.
  The program exits if the watch is canceled.
- It keeps /leased/long under a lease that outlasts the outage, and /leased/short under one that
  does not: `renewed KEY`, or `lost KEY`, after which it asks for a new lease.

A call that ends with FAILED_PRECONDITION prints `refused KEY`, and with any other error
`failed KEY TEXT`.

etcd_clients_test.py BUILD_DIR SOURCE_DIR [TEST...]
(built: holdfastd, holdfastctl, holdfast-agent)
"""

import importlib.util
import os
import shutil
import subprocess
import sys
import threading
from pathlib import Path

from agent.agents import BUILD, ENVIRONMENT, SOURCE, AgentTest, main
from harness.scratch import open_log
from harness.waiting import WaitTimeout, eventually

PROGRAMS = SOURCE / "tests/agent/etcd_clients"
GOPATH = "/usr/share/gocode"
LIMIT, LONG, SHORT = "/config/limit", "/leased/long", "/leased/short"


class Service:
    """A running program of etcd_clients/, and the words of each line that it has printed."""

    def __init__(self, test, command):
        self.lines, self._errors = [], test.folder / "service.log"
        with open(self._errors, "w") as errors:
            self._process = test.enterContext(subprocess.Popen(
                command, env=ENVIRONMENT, stdout=subprocess.PIPE, stderr=errors, text=True))
        reader = threading.Thread(target=self._read, daemon=True)
        reader.start()
        test.addCleanup(reader.join)
        test.addCleanup(self._process.kill)

    def _read(self):
        with open_log("service") as log:
            for line in self._process.stdout:
                log.write(line)
                self.lines.append(line.split())

    def found(self, *words, since=0):
        return [line for line in self.lines[since:] if line[:len(words)] == list(words)]

    def until(self, condition, what):
        def holds():
            assert self._process.poll() is None, self._errors.read_text()[-2000:]
            return condition()

        try:
            eventually(holds, what)
        except WaitTimeout as timeout:
            raise WaitTimeout(f"{timeout}. The last lines: {self.lines[-20:]}") from None

    def await_lines(self, *words, count=1, since=None):
        """Waits for lines that begin with `words`. By default, only new lines count."""
        since = len(self.lines) if since is None else since
        self.until(lambda: len(self.found(*words, since=since)) >= count, " ".join(words))

    def watched(self):
        """Returns the keys and values that result from the watch's events."""
        last = {key: value for _, _, key, *value in self.found("event")}
        return {key: value[0] for key, value in last.items() if value}

    def failed_reads(self, since):
        return [line for kind in ("failed", "refused")
                for line in self.found(kind, LIMIT, since=since)]


class Scenario:
    """A subclass has `command`, which returns the program and its arguments before the address."""

    def await_config(self, **values):
        """Waits until both the service's watch and its reads show exactly these keys."""
        expected = {f"/config/{name}": value for name, value in values.items()}
        self.service.until(lambda: self.service.watched() == expected, f"a watch with {expected}")
        self.service.await_lines("read", LIMIT, values["limit"])
        self.assertEqual(self.subject.client().get("/config/").values, expected)

    def await_refusals(self):
        """Waits until the service has had more refusals than a circuit breaker would tolerate."""
        since = len(self.service.lines)
        for key in ("/status", "/unmirrored"):
            self.service.await_lines("refused", key, count=5, since=since)
        self.service.await_lines("read", LIMIT, count=5)

    def test_an_outage_an_override_a_crash_and_the_recovery(self):
        command = self.command()
        self.start_store(3)
        self.store.put_all({LIMIT: "1", "/config/a": "a", "/config/b": "b", "/config/old": "old",
                            "/unmirrored": "there"})
        agent = self.subject = self.agent()
        service = self.service = Service(self, [*command, agent.address])
        self.await_config(limit="1", a="a", b="b", old="old")
        for words in ("wrote", "/status"), ("renewed", LONG), ("renewed", SHORT):
            service.await_lines(*words, since=0)
        lease = eventually(lambda: self.store.get(LONG).body.kvs)[0].lease
        self.store.delete("/config/old")
        agent.await_disk(self.store.put(LIMIT, "2"))
        self.await_config(limit="2", a="a", b="b")

        # The cluster loses its quorum, and then its last member.
        for member in self.members[:2]:
            member.kill()
        self.await_refusals()
        self.members[2].kill()
        service.await_lines("lost", SHORT, since=0)
        service.await_lines("refused", SHORT)
        self.await_refusals()
        agent.override(f"--put={LIMIT}=3", "--delete=/config/a", "--note=incident")
        self.await_config(limit="3", b="b")
        self.assertEqual(service.failed_reads(since=0), [])

        # Reads may fail until the client has connected to the next agent, but not after that.
        agent.kill()
        agent.override(f"--put={LIMIT}=4", "--delete=/config/b", "--note=incident")
        agent.start()
        self.await_config(limit="4")
        reconnected = len(service.lines)
        self.await_refusals()

        recovery = len(service.lines)
        self.restart_store()
        for words in ("wrote", "/status"), ("read", "/unmirrored"), ("renewed", SHORT):
            service.await_lines(*words)
        agent.override("--clear")
        self.await_config(limit="2", a="a", b="b")
        self.store.put(LIMIT, "5")
        self.await_config(limit="5", a="a", b="b")
        service.await_lines("renewed", LONG, since=recovery)

        self.assertEqual(service.failed_reads(since=reconnected), [])
        self.assertEqual(service.found("lost", LONG), [])
        self.assertEqual(self.store.get(LONG).body.kvs[0].lease, lease)
        written = int(service.found("wrote")[-1][2])
        self.assertGreaterEqual(int(self.store.get("/status").value), written)
        revisions = [int(line[1]) for line in service.found("event")]
        self.assertEqual(revisions, sorted(revisions))


class Go(Scenario, AgentTest):
    def command(self):
        if not shutil.which("go") or not Path(GOPATH, "src/go.etcd.io/etcd/clientv3").exists():
            self.skipTest("Go or its clientv3 is not there: ./dev setup")
        variables = {"GO111MODULE": "off", "GOPATH": GOPATH, "GOFLAGS": "", "CGO_ENABLED": "0"}
        subprocess.run(["go", "build", "-trimpath", PROGRAMS / "service.go"], cwd=self.folder,
                       env=os.environ | variables, check=True)
        return [self.folder / "service"]


class Node(Scenario, AgentTest):
    def command(self):
        module = BUILD / "tools/node/node_modules/etcd3"
        if not module.exists():
            self.skipTest("Node's etcd3 is not there: ./dev setup")
        return ["node", PROGRAMS / "service.js", module]

    def test_writes_that_are_in_flight_when_an_outage_begins_stop_no_read(self):
        command, writes = self.command(), 8
        self.start_store()
        self.store.put(LIMIT, "1")
        relay = self.relay()
        agent = self.agent(through=relay)
        relay.hold("Put")
        service = Service(self, ["node", PROGRAMS / "writes_in_flight.js", command[-1], agent.address, str(writes)])
        service.until(lambda: len(relay.requests("Put")) == writes, "all writes to be in flight")
        relay.simulate_crash()
        service.await_lines("read", "1", since=0)
        self.assertEqual(service.lines[:writes + 1], [["GRPCDataLossError"]] * writes + [["read", "1"]])


class Python(Scenario, AgentTest):
    def command(self):
        if not importlib.util.find_spec("etcd3"):
            self.skipTest("Python's etcd3 is not there: ./dev setup")
        return [sys.executable, "-B", PROGRAMS / "service.py"]


if __name__ == "__main__":
    main()
