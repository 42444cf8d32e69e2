"""A cluster under constant write load, with a record of the writes that it has acknowledged."""

import base64
import contextlib
import http.client
import itertools
import json
import random
import sys
import threading
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from harness.members import ENTRIES_KEPT, Cluster, Member, Refusal
from harness.programs import NEW
from harness.seed import SEED
from harness.waiting import PATIENCE, eventually

PACE = 0.02  # A writer pauses this many seconds between puts, to leave CPU time for the members.
LARGE = 1_400_000  # In bytes. This is close to the maximum size of a request.
LEASE_TTL = "600"
# The long timeout keeps a stall of a busy machine from causing an election in a test that has
# chosen the leader.
STEADY = "--election-timeout=5000"


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


class Writers:
    """Threads that write to the members.

    No key is put twice, even if its put failed, so a version above 1 means that a put was applied
    twice.
    """

    def __init__(self) -> None:
        self.sent = {}  # The value of each key.
        self.acknowledged = {}  # The revision of each key.
        self.failures = []
        self._puts_by_member = Counter()
        self._numbers = itertools.count()
        self._stopped = threading.Event()
        self._threads = []

    def put(self, member: Member, size: int | None = None, patience: float = PATIENCE) -> None:
        number = next(self._numbers)
        rng = random.Random(f"{SEED}/{number}")
        key = encoded(b"load/%d" % number)
        self.sent[key] = encoded(rng.randbytes(size or rng.randrange(1, 600)))
        response = member.call("kv/put", patience=patience, key=key, value=self.sent[key])
        self.acknowledged[key] = response["header"]["revision"]

    def start(self, members: list[Member], patience: float = PATIENCE) -> None:
        """Starts one writer for each member.

        A writer continues with its next key after `patience` seconds without a response.
        """
        for member in members:
            self._threads.append(threading.Thread(target=self._write, args=[member, patience]))
            self._threads[-1].start()

    def _write(self, member: Member, patience: float) -> None:
        while not self._stopped.wait(PACE):
            try:
                self.put(member, patience=patience)
                self._puts_by_member[member] += 1
            except (Refusal, OSError, http.client.HTTPException) as failure:
                self.failures.append(f"{member.name}: {failure!r}")

    def await_progress(self, members: list[Member], puts: int = 3) -> None:
        """Waits until each of the members has acknowledged `puts` more writes."""
        before = self._puts_by_member.copy()
        eventually(lambda: all(self._puts_by_member[member] >= before[member] + puts for member in members))

    def stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join()


class ClusterUnderLoad(Cluster):
    def setUp(self) -> None:
        super().setUp()
        self.rng = random.Random(f"{SEED}/{self.id()}")
        self.flags = []  # Extra flags for every member.
        self.writers = Writers()
        self.addCleanup(self.writers.stop)
        self._verified = False

    def tearDown(self) -> None:
        for member in [] if self._verified else self.members:
            print(f"\nThe log of {member.name} ends:\n{member.log[-3000:]}", file=sys.stderr)

    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        member.flags += self.flags
        return member

    def start_with_stable_leader(self, first, *others) -> list[Member]:
        """Starts a cluster of these binaries, with the first as its leader.

        A single member does not wait for an election timeout, so the first starts alone and the
        others join.
        """
        self.flags.append(STEADY)
        self.found(first)
        for name, program in zip("bc", others):
            self.add(name=name).start(program)
            self.settle()
        return self.members[:]

    def await_peer_connections(self) -> None:
        """Waits until each pair of members is connected."""
        expected = {"frames": len(self.members) - 1}
        for member in self.members:
            if member.program == NEW:
                # The failure below has a more useful message.
                with contextlib.suppress(AssertionError):
                    eventually(lambda: member.links() == expected)
                    continue
                self.fail(f"{member.name} has the links {member.links()}, not {expected}")

    def grant(self, through: Member) -> str:
        return through.call("lease/grant", TTL=LEASE_TTL)["ID"]

    def keep_alive(self, lease: str, through: Member) -> None:
        response = through.call("lease/keepalive", ID=lease)
        self.assertEqual(response.get("result", {}).get("TTL"), LEASE_TTL, response)

    def use_a_lease(self, through: Member) -> None:
        lease = self.grant(through)
        self.keep_alive(lease, through)
        self.assertGreater(int(through.call("lease/timetolive", ID=lease)["TTL"]), 0)

    def join_and_leave(self, program, through: Member) -> Member:
        late = self.add(name=f"late-{self.rng.randrange(10**9)}", through=through)
        late.start(program)
        self.settle()
        self.await_peer_connections()
        self.writers.put(late)
        self.assert_equal_hashes()
        through.call("cluster/member/remove", ID=late.id())
        self.members.remove(late)
        late.kill()
        self.await_peer_connections()
        return late

    def force_log_truncation(self, leader: Member, away: Member | None = None) -> None:
        """Stops `away`, and writes until the leader truncates its log.

        Afterwards `away` needs a snapshot, and so does any member that joins.
        """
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
            if away:  # The leader keeps its log for a member that has responded recently.
                eventually(lambda: not leader.metrics()[active])
            # A truncation follows each flush, and a flush starts only after the last has ended.
            flushes = "holdfast_store_flushes_total"
            wanted = leader.metrics()[flushes] + 2
            list(pool.map(fill, [200] * 4))
            eventually(lambda: leader.metrics()[flushes] >= wanted or fill(50), "two flushes")

    def assert_equal_hashes(self) -> None:
        revision = max(map(int, list(self.writers.acknowledged.values())))
        self.await_applied(revision)
        hashes = {member.name: member.call("maintenance/hashkv", revision=revision)["hash"] for member in self.members}
        self.assertEqual(len(set(hashes.values())), 1, hashes)

    def verify_history(self) -> None:
        """Checks that the cluster has recovered, and that each member has every acknowledged write
        once.

        Every test ends with this call.
        """
        self.settle()
        self.await_peer_connections()
        self.writers.await_progress(self.members)
        self.writers.stop()
        self.assert_equal_hashes()
        for member in self.members:
            response = member.call("kv/range", key=encoded(b"load/"), range_end=encoded(b"load0"), serializable=True)
            stored = response["kvs"]
            self.assertFalse([kv["key"] for kv in stored if kv["version"] != "1"], f"doubled on {member.name}")
            self.assertFalse([kv["key"] for kv in stored if kv["value"] != self.writers.sent.get(kv["key"])],
                             f"changed on {member.name}")
            self.assertFalse(self.writers.acknowledged.items() - {(kv["key"], kv["mod_revision"]) for kv in stored},
                             f"lost on {member.name}")
            # A member whose data differed would have rebuilt itself and would agree by now, so
            # check its log.
            self.assertNotRegex(member.log, "CORRUPT|data differs")
        self._verified = True


def main() -> None:
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
