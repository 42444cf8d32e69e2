#!/usr/bin/env python3
"""Tests the recovery from a NOSPACE alarm with Holdfast's own tools (docs/run/maintain.md)."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

from agent.agents import main, refusal_of, run
from agent.calls import base64_of, fetch
from harness.programs import NEW
from harness.waiting import eventually
from recovery.operators import REFUSED, UNAVAILABLE, OperatorTest, health


class Quota(OperatorTest):
    def fill(self) -> None:
        """Writes until a put is rejected for lack of space."""
        for i in range(1000):
            value = os.urandom(50_000).hex()
            if refusal := refusal_of(lambda: self.store.put(f"/config/big/{i}", value)):
                return self.assertIn("database space exceeded", refusal.text)
        self.fail("the quota was never reached")

    def test_the_alarm_comes_first_and_the_manual_clears_it(self):
        self.start_store(1, "--quota-backend-bytes=4MiB")
        self.store.put("/config/small", "1")
        self.store.put("/config/other", "1")
        self.fill()
        self.assertEqual(health(self.member), 503)
        self.assertRegex(self.ctl("alarm", "list"), "^NOSPACE of member [0-9a-f]+\n$")
        sick = run("holdfastctl", self.endpoints(), "endpoint", "health")
        self.assertEqual((sick.returncode, "ALARM NOSPACE" in sick.stdout), (UNAVAILABLE, True), sick)
        self.assertEqual(run("holdfastctl", self.endpoints(), "put", "k", "v").returncode, REFUSED)

        self.assertEqual(self.ctl("del", "/config/small"), "1\n")
        self.ctl("del", "--prefix", "/config/big/")
        self.assertRegex(self.ctl("compact", "--all"), "^compacted revision")
        self.assertRegex(self.ctl("compact", "--all"), "^compacted revision")
        self.assertEqual(self.ctl("defrag"), f"defragmented {self.member.client}\n")
        eventually(lambda: self.ctl("alarm", "disarm") == "")
        self.assertEqual(json.loads(self.ctl("alarm", "list", "-w", "json")), [])
        self.ctl("put", "/config/again", "1")
        self.store.put("/large", "x" * 1_000_000)  # The deleted values no longer count.
        self.assertIn("is healthy", self.ctl("endpoint", "health"))
        self.assertEqual(self.contents(self.member), {"/config/other": "1", "/config/again": "1"})

    def test_it_holds_90_percent_under_overwrites_and_deletes(self):
        quota, size = 16 << 20, 20_000
        self.start_store(1, f"--quota-backend-bytes={quota}")
        keys = quota * 9 // 10 // size + 1
        for i in range(3 * keys):
            if i >= keys:
                self.store.ask("DeleteRange", key=b"/%d" % (i - keys))
                self.store.ask("Put", key=b"/%d" % (i - keys // 2), value=os.urandom(size))
            self.store.ask("Put", key=b"/%d" % i, value=os.urandom(size))
        self.assertEqual(self.ctl("alarm", "list"), "")

    def test_corrections_pass_a_full_store_while_a_member_is_down(self):
        self.start_store(3, "--quota-backend-bytes=4MiB")
        self.ctl("accounts", "add", "ann", "--no-password")
        good = self.store.put("/app/limit", "200")
        bad = self.store.put("/app/limit", "2")
        self.fill()
        self.members.pop().stop()
        self.settle()
        self.ctl("accounts", "disable", "ann")
        self.ctl("undo", str(bad), "--yes")
        self.assertEqual(self.store.get("/app/limit").value, "200")
        self.ctl("put", "/app/limit", "3", "--push", "an emergency")
        self.ctl("rollback", "/app/", "--to", str(good), "--yes")
        self.assertEqual(self.store.get("/app/limit").value, "200")
        with self.refused("RESOURCE_EXHAUSTED"):
            self.store.put("/app/limit", "4")
        with self.refused("RESOURCE_EXHAUSTED"):
            for i in range(20):
                self.store.ask("Put", key=b"/%d" % i, value=os.urandom(1 << 20), holdfast_push=b"no")
        self.ctl("accounts", "remove", "ann")

    def test_the_deletion_of_nearly_all_of_it_can_be_undone(self):
        self.start_store(1, "--quota-backend-bytes=4MiB")
        for i in range(36):
            self.store.put(f"/config/{i}", os.urandom(50_000).hex())
        deletion = self.store.delete("/config/")
        self.store.put("/heartbeat", "1")
        eventually(lambda: self.member.metrics()["holdfast_history_bytes"] > 5 << 20)
        self.ctl("undo", str(deletion), "--yes")
        self.assertEqual(len(self.contents(self.member)), 36)
        self.assertGreater(self.member.metrics()["holdfast_history_age_seconds"], 0)

    def test_compact_needs_a_revision_or_all(self):
        self.start_store(1)
        revision = [self.store.put("k", str(i)) for i in range(3)][1]
        for words in ([], [str(revision), "--all"], [""]):
            self.assertEqual(run("holdfastctl", self.endpoints(), "compact", *words).returncode, 2)
        self.assertEqual(run("holdfastctl", self.endpoints(), "compact", "99").returncode, REFUSED)
        self.ctl("compact", str(revision))
        self.assertEqual(self.store.get("k", revision=revision).value, "1")
        with self.refused("OUT_OF_RANGE"):
            self.store.get("k", revision=revision - 1)


class Disk(OperatorTest):
    """Runs the member on a small file system that exists only in its own mount namespace."""

    def start_on_small_disk(self, megabytes: int, *flags: str, setup: str = "") -> None:
        if run("unshare", "-rm", "true").returncode != 0:
            self.skipTest("this machine allows no mount namespace")
        self.member = self.new_member("a")
        self.members = [self.member]
        self.member.data.mkdir()
        wrapper = self.script("holdfastd", f"""exec /usr/bin/unshare -rm /bin/sh -c \\
            '/bin/mount -t tmpfs -o size={megabytes}m none {self.member.data} {setup} && exec "$0" "$@"' {NEW} "$@" """)
        self.member.start(wrapper, *flags)
        self.member.await_ready()
        self.store = self.client(self.member.client)

    def check_shortened(self, begin: bytes, end: bytes) -> None:
        """A range with a limit that is too high returns the first keys of its order."""
        for order in "ASCEND", "DESCEND":
            keys = {"key": begin, "range_end": end, "sort_order": order}
            first = self.store.ask("Range", **keys, limit=2).body
            keys["limit"] = 1_000_000
            in_txn = self.store.ask("Txn", success=[{"request_range": keys}]).body
            for page in self.store.ask("Range", **keys).body, in_txn.responses[0].response_range:
                self.assertEqual((page.more, page.count), (True, first.count))
                self.assertEqual([kv.key for kv in page.kvs[:2]], [kv.key for kv in first.kvs])

    def test_a_small_container_refuses_large_lists_and_frees_deleted_values(self):
        cgroup = "/sys/fs/cgroup"
        self.start_on_small_disk(1024, setup=(
            f"&& /bin/mount -t tmpfs none {cgroup} && /bin/mkdir {cgroup}/memory "
            f"&& echo {256 << 20} > {cgroup}/memory/memory.limit_in_bytes"))
        for i in range(40):
            self.store.ask("Put", key=b"a/%d" % i, value=os.urandom(1_000_000))
        for first in range(0, 140_000, 128):
            self.store.ask("Txn", success=[{"request_put": {"key": b"b%d" % i}}
                                           for i in range(first, first + 128)])
        for begin, end in (b"a", b"b"), (b"b", b"c"):
            with self.refused("RESOURCE_EXHAUSTED", "holdfast: the answer is larger than"):
                self.store.ask("Range", key=begin, range_end=end)
            with self.refused("RESOURCE_EXHAUSTED", "holdfast: the answer is larger than"):
                self.store.ask("Txn", success=[{"request_range": {"key": begin, "range_end": end}}])
            self.assertTrue(self.store.ask("Range", key=begin, range_end=end, limit=2).body.more)
            self.check_shortened(begin, end)
        listed = fetch(self.member.client, "/v3/kv/range",
                       {"key": base64_of("a"), "range_end": base64_of("b"), "limit": 20}).json
        self.assertEqual((len(listed["kvs"]), listed["more"], listed["count"]), (16, True, "40"))
        self.assertEqual(len(json.loads(self.ctl("get", "--prefix", "a", "-w", "json"))["kvs"]), 40)
        self.ctl("export", "a/", str(self.folder / "exported"))
        self.assertEqual(len(list((self.folder / "exported").glob("[0-9]*"))), 40)
        self.store.ask("DeleteRange", key=b"a", range_end=b"c")
        self.store.put("/last", "1")
        self.ctl("compact", "--all")
        eventually(lambda: self.store.ask("Status").body.dbSize < 10 << 20)

    def test_overwrites_are_slowed_down_and_never_rejected(self):
        self.start_on_small_disk(400, "--disk-reserve-bytes=50MiB")
        value = os.urandom(1_000_000)
        with ThreadPoolExecutor(max_workers=48) as writers:  # More is in flight than there is room.
            list(writers.map(lambda _: self.store.ask("Put", key=b"/table", value=value), range(600)))
        self.assertEqual(self.ctl("alarm", "list"), "")

    def test_the_end_of_a_lease_does_not_fill_it(self):
        self.start_on_small_disk(640, "--disk-reserve-bytes=200MiB")
        lease, value, count = self.store.lease(), os.urandom(1_000_000), 0

        def put():
            return self.store.ask("Put", key=b"/big/%d" % count, value=value, lease=lease)

        while not refusal_of(put):
            count += 1
        self.assertGreater(count, 50)
        revision = self.store.ask("LeaseRevoke", ID=lease).revision
        self.member.await_log(f"compacting the history to revision {revision}")
        self.ctl("compact", "--all")
        self.ctl("defrag")
        eventually(lambda: self.ctl("alarm", "disarm") == "")
        self.store.put("/config/a", "1")


if __name__ == "__main__":
    main()
