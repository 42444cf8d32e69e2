"""A cluster that is written to all the time, and the account of what it has acknowledged."""

import base64
import contextlib
import http.client
import itertools
import json
import os
import random
import sys
import threading
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from members import ENTRIES_KEPT, NEW, PATIENCE, Cluster, Member, Refusal, eventually, version_of

SEED = os.environ.get("HOLDFAST_SEED") or str(random.randrange(1, 10**9))
PACE = 0.02  # seconds between the puts of a writer: the cores are the members'
LARGE = 1_400_000  # bytes: nearly the largest request
LEASE_TTL = "600"
# Not for speed: a stall of a busy machine shall be no election where a test has chosen the leader.
STEADY = "--election-timeout=5000"


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


class Writers:
    """No key is put twice, whatever became of its put. So one with a version above 1 was applied twice."""

    def __init__(self) -> None:
        self.sent = {}  # values by key
        self.acknowledged = {}  # revisions by key
        self.failures = []
        self._through = Counter()
        self._numbers = itertools.count()
        self._stopped = threading.Event()
        self._threads = []

    def put(self, member: Member, size: int | None = None, patience: float = PATIENCE) -> None:
        number = next(self._numbers)
        rng = random.Random(f"{SEED}/{number}")
        key = encoded(b"load/%d" % number)
        self.sent[key] = encoded(rng.randbytes(size or rng.randrange(1, 600)))
        answer = member.call("kv/put", patience=patience, key=key, value=self.sent[key])
        self.acknowledged[key] = answer["header"]["revision"]

    def start(self, members: list[Member], patience: float = PATIENCE) -> None:
        """One writer for each, which goes on to its next key after `patience` seconds without an answer."""
        for member in members:
            self._threads.append(threading.Thread(target=self._write, args=[member, patience]))
            self._threads[-1].start()

    def _write(self, member: Member, patience: float) -> None:
        while not self._stopped.wait(PACE):
            try:
                self.put(member, patience=patience)
                self._through[member] += 1
            except (Refusal, OSError, http.client.HTTPException) as failure:
                self.failures.append(f"{member.name}: {failure!r}")

    def go_on(self, members: list[Member], puts: int = 3) -> None:
        """Until each has acknowledged so many more."""
        before = self._through.copy()
        eventually(lambda: all(self._through[member] >= before[member] + puts for member in members))

    def stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join()


class ClusterUnderLoad(Cluster):
    def setUp(self) -> None:
        super().setUp()
        self.rng = random.Random(f"{SEED}/{self.id()}")
        self.flags = []  # of every member
        self.writers = Writers()
        self.addCleanup(self.writers.stop)
        self._judged = False

    def tearDown(self) -> None:
        for member in [] if self._judged else self.members:
            print(f"\nThe log of {member.name} ends:\n{member.log[-3000:]}", file=sys.stderr)

    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        member.flags += self.flags
        return member

    def found_steady(self, first, *others) -> list[Member]:
        """Of these programs; the first leads. A member alone waits for no election timeout, so the others join."""
        self.flags.append(STEADY)
        self.found(first)
        for name, program in zip("bc", others):
            self.add(name=name).start(program)
            self.settle()
        return self.members[:]

    def await_links(self) -> None:
        """Until every pair has its stream: in frames, or by gRPC with a release before 0.8.0."""
        def protocol(other: Member) -> str:
            has_frames = other.program == NEW or version_of(other.program) >= (0, 8)
            return "frames" if has_frames else "grpc"

        for member in self.members:
            if member.program == NEW:
                due = Counter(protocol(other) for other in self.members if other is not member)
                with contextlib.suppress(AssertionError):  # the line below says more
                    eventually(lambda: member.links() == due)
                    continue
                self.fail(f"{member.name} has the links {member.links()}, not {dict(due)}")

    def grant(self, through: Member) -> str:
        return through.call("lease/grant", TTL=LEASE_TTL)["ID"]

    def keep_alive(self, lease: str, through: Member) -> None:
        answer = through.call("lease/keepalive", ID=lease)
        self.assertEqual(answer.get("result", {}).get("TTL"), LEASE_TTL, answer)

    def use_a_lease(self, through: Member) -> None:
        lease = self.grant(through)
        self.keep_alive(lease, through)
        self.assertGreater(int(through.call("lease/timetolive", ID=lease)["TTL"]), 0)

    def join_and_leave(self, program, through: Member) -> Member:
        late = self.add(name=f"late-{self.rng.randrange(10**9)}", through=through)
        late.start(program)
        self.settle()
        self.await_links()
        self.writers.put(late)
        self.assert_equal_hashes()
        through.call("cluster/member/remove", ID=late.id())
        self.members.remove(late)
        late.kill()
        self.await_links()
        return late

    def outrun_the_log(self, leader: Member, away: Member | None = None) -> None:
        """Stops `away`. It needs a snapshot afterwards, and so does whoever joins."""
        def fill(puts: int) -> None:
            request = json.dumps({"key": encoded(b"filler")}).encode()
            with contextlib.closing(http.client.HTTPConnection(leader.client, timeout=PATIENCE)) as connection:
                for _ in range(puts):
                    connection.request("POST", "/v3/kv/put", request)
                    response = connection.getresponse()
                    self.assertEqual(response.status, 200, response.read())

        if away:
            active = 'holdfast_peer_active{peer="%x"}' % int(away.id())
            away.stop()
        with ThreadPoolExecutor(20) as pool:
            list(pool.map(fill, [ENTRIES_KEPT // 20] * 20))
            if away:  # the log is kept for a member that has answered lately
                eventually(lambda: not leader.metrics()[active])
            # The cut follows a flush, which takes a few syncs. These take two hundred, one after another.
            list(pool.map(fill, [200] * 4))

    def assert_equal_hashes(self) -> None:
        revision = max(map(int, list(self.writers.acknowledged.values())))
        for member in self.members:
            eventually(lambda: int(member.status()["header"]["revision"]) >= revision)
        hashes = {member.name: member.call("maintenance/hashkv", revision=revision)["hash"] for member in self.members}
        self.assertEqual(len(set(hashes.values())), 1, hashes)

    def judge(self) -> None:
        """The end of every test: the cluster has healed, and each member has every acknowledged write, once."""
        self.settle()
        self.await_links()
        self.writers.go_on(self.members)
        self.writers.stop()
        self.assert_equal_hashes()
        for member in self.members:
            answer = member.call("kv/range", key=encoded(b"load/"), range_end=encoded(b"load0"), serializable=True)
            held = answer["kvs"]
            self.assertFalse([kv["key"] for kv in held if kv["version"] != "1"], f"doubled on {member.name}")
            self.assertFalse([kv["key"] for kv in held if kv["value"] != self.writers.sent.get(kv["key"])],
                             f"changed on {member.name}")
            self.assertFalse(self.writers.acknowledged.items() - {(kv["key"], kv["mod_revision"]) for kv in held},
                             f"lost on {member.name}")
            # One that differed would have repaired itself, and would agree by now.
            self.assertNotRegex(member.log, "CORRUPT|data differs")
        self._judged = True


def main() -> None:
    print(f"HOLDFAST_SEED={SEED}", file=sys.stderr)
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
