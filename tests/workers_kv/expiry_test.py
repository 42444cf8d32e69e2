#!/usr/bin/python3
"""Tests keys with an expiry and metadata on real members, by the rules of docs/internals/expiry.md.

expiry_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent)
"""

import fcntl
import os
import subprocess
import sys
import time

from agent.agents import BUILD, ENVIRONMENT, SOURCE, holdfastctl, main, run
from harness.members import ENTRIES_KEPT
from harness.waiting import eventually
from workers_kv.kv import MIB, KvTest

YEAR = 365 * 24 * 3600


class ExpiryTest(KvTest):
    def ctl(self, *words: str) -> str:
        return holdfastctl("--endpoints", self.member.client, *words)

    def attributes(self, client=None) -> dict:
        records = (client or self.store).get("/config/").body.kvs
        return {kv.key.decode(): (kv.holdfast_expires, kv.holdfast_metadata) for kv in records}


class Clocks(ExpiryTest):
    def test_a_leader_whose_clock_is_a_year_ahead_deletes_nothing(self):
        self.start_store(3)
        leader = next(member for member in self.members if member.status()["leader"] == member.id())
        leader.clock.set_ahead(YEAR)
        self.client(leader.client).put("/config/first", "v", holdfast_ttl=3600)
        eventually(lambda: leader.metrics()["holdfast_clock_offset_seconds"] > YEAR - 60)
        at_leader = self.client(leader.client)
        self.store.put("/config/stays", "v", holdfast_expires=int(time.time()) + 3600)
        self.store.put("/config/goes", "v", holdfast_expires=int(time.time()) + 2)
        eventually(lambda: at_leader.get("/config/goes").value is None)
        self.assertEqual(at_leader.get("/config/stays").value, "v")
        at_leader.put("/config/ttl", "v", holdfast_ttl=3600)
        self.assertLess(self.attributes()["/config/ttl"][0], time.time() + 3700)
        hashes = {self.client(member.client).ask("HashKV", revision=at_leader.get("k").revision).body.hash
                  for member in self.members if self.client(member.client).get("k")}
        self.assertEqual(len(hashes), 1)

    def test_while_two_clocks_disagree_a_key_that_may_have_expired_is_not_served(self):
        self.start_store(3)
        kv = self.namespace()
        kv.put("session", "in", "expiration_ttl=3600")
        kv.put("long", "in", f"expiration_ttl={2 * YEAR}")
        for member in self.members:
            member.kill()
        self.members[1].clock.set_ahead(YEAR)
        for member in self.members[:2]:
            member.start()
        eventually(lambda: "clocks of the members" in kv.get("session").reason)
        eventually(lambda: kv.get("long").status == 200)
        kv.put("large", bytes(2 << 20))
        self.assertEqual(self.member.metrics()["holdfast_clock_offset_seconds"], 0)
        self.assertGreater(self.member.metrics()["holdfast_clock_doubt_seconds"], YEAR - 60)

    def test_keys_that_expired_while_the_store_was_down_are_deleted_with_events(self):
        self.start_store()
        for first in range(0, 2500, 100):
            puts = [{"request_put": {"key": f"/config/{first + n}".encode(), "holdfast_ttl": 3600}}
                    for n in range(100)]
            revision = self.store.ask("Txn", success=puts).revision
        self.store.put("/config/stays", "v")
        agent = self.agent()
        self.kill_store()
        self.member.clock.set_ahead(7200)
        self.restart_store()
        events = self.store.watch("/config/", start_revision=revision + 2).events_by_watch(2500)
        self.assertEqual({value for _, _, value in events[0]}, {None})
        # The mirror's deletion guard does not reject these deletions.
        eventually(lambda: agent.client().local("/config/").values == {"/config/stays": "v"})


class FullStore(ExpiryTest):
    def test_rewriting_a_large_key_never_fills_the_quota(self):
        self.start_store(1, "--quota-backend-bytes=200000000")
        kv = self.namespace()
        for _ in range(150):
            value = os.urandom(2 << 20)
            kv.put("page", value, "expiration_ttl=3600")
        self.assertTrue(kv.get("page").body == value)
        self.assertNotIn("NOSPACE", self.ctl("alarm", "list"))

    def begin_slow_undo(self) -> tuple:
        """Deletes a quarter of the quota, and starts an undo that blocks after a batch or two.

        It blocks because the pipe for its progress messages is full, and continues when the pipe is read.
        """
        self.start_store(1, "--quota-backend-bytes=100000000")
        for number in range(24):
            self.store.ask("Put", key=f"/config/{number}".encode(), value=os.urandom(MIB))
        self.ctl("del", "--prefix", "/config/")
        deletion = self.store.get("k").revision
        self.store.put("/other", "v")
        eventually(lambda: self.member.metrics()["holdfast_history_bytes"] > 23 * MIB)
        read_end, write_end = os.pipe()
        os.write(write_end, b" " * (fcntl.fcntl(write_end, fcntl.F_SETPIPE_SZ, 4096) - 160))
        undo = self.enterContext(subprocess.Popen(
            ["holdfastctl", "--endpoints", self.member.client, "--timeout=10m", "undo", str(deletion), "--yes"],
            env=ENVIRONMENT, stdout=subprocess.DEVNULL, stderr=write_end))
        self.addCleanup(undo.kill)
        os.close(write_end)
        eventually(lambda: self.stored("/config/"))
        return undo, self.enterContext(open(read_end))

    def rewrite(self, times: int) -> None:
        for _ in range(times):
            self.store.ask("Put", key=b"/other", value=os.urandom(MIB))

    def test_the_history_that_a_slow_undo_needs_does_not_fill_the_quota(self):
        undo, progress = self.begin_slow_undo()
        self.rewrite(60)
        eventually(lambda: self.member.metrics()["holdfast_history_bytes"] > 90 * MIB)
        self.rewrite(40)
        messages = progress.read()
        self.assertEqual(undo.wait(), 0, messages)
        self.assertEqual(len(self.stored("/config/")), 24)

    def test_an_undo_that_never_ends_cannot_make_the_history_grow_without_limit(self):
        self.begin_slow_undo()
        with self.refused("RESOURCE_EXHAUSTED"):
            self.rewrite(2000)

    def test_keys_expire_while_writes_are_refused_for_lack_of_space(self):
        self.start_store()
        self.store.put("/config/k", "v", holdfast_ttl=3600)
        self.store.ask("Alarm", action="ACTIVATE", alarm="NOSPACE", memberID=int(self.member.id()))
        with self.refused("RESOURCE_EXHAUSTED"):
            self.store.put("/config/other", "v", holdfast_ttl=3600)
        self.member.clock.set_ahead(7200)
        eventually(lambda: not self.attributes())


class Tools(ExpiryTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()

    def test_a_bad_expiry_or_metadata_writes_nothing(self):
        for bad in ["--ttl", "0"], ["--ttl", ""], ["--expires", "3600"], ["--expires", "2020-01-01T00:00:00Z"],\
                ["--metadata", "m" * 1025]:
            self.assertNotEqual(run("holdfastctl", "--endpoints", self.member.client, "put", "k", "v", *bad).returncode, 0)
        self.assertIsNone(self.store.get("k").value)

    def test_backups_keep_attributes(self):
        self.ctl("put", "/config/plain", "v")
        self.ctl("backup", str(self.folder / "backups"))
        for name in "first", "second":
            self.ctl("put", f"/config/{name}", "v", "--ttl", "1h", "--metadata", name)
            self.ctl("backup", str(self.folder / "backups"))
        self.ctl("snapshot", "save", str(self.folder / "snapshot"))
        wanted = self.attributes()
        for backup in "backups", "snapshot":
            member = self.new_member(f"from-{backup}")
            member.flags.append(f"--initial-cluster={member.name}={member.peer}")
            holdfastctl("snapshot", "restore", "--copy", self.folder / backup, "--data-dir", member.data, "--name", member.name,
                        "--initial-advertise-peer-urls", member.peer, "--initial-cluster-token", backup, *member.flags)
            member.start()
            member.await_ready()
            restored = self.client(member.client)
            self.assertEqual(self.attributes(restored), wanted)
            member.clock.set_ahead(7200)
            eventually(lambda: list(self.attributes(restored)) == ["/config/plain"])

    def test_a_rollback_restores_attributes_but_no_key_that_has_expired(self):
        self.ctl("put", "/config/long", "v", "--ttl", "10h", "--metadata", "m")
        self.ctl("put", "/config/short", "v", "--ttl", "1h")
        self.ctl("put", "/config/renewed", "v", "--ttl", "1h")
        self.ctl("put", "/config/extended", "v", "--ttl", "5h")
        self.ctl("put", "/config/made-permanent", "v", "--ttl", "1h")
        before, revision = self.attributes(), self.store.get("k").revision
        self.ctl("put", "/config/long", "v")
        self.ctl("put", "/config/renewed", "v", "--ttl", "10h")
        self.ctl("put", "/config/made-permanent", "v")
        self.ctl("put", "/config/extended", "v", "--ttl", "10h")
        self.member.clock.set_ahead(7200)
        eventually(lambda: "/config/short" not in self.attributes())
        self.assertIn("expir", self.ctl("history", "/config/short"))
        wanted = {**self.attributes(), "/config/long": before["/config/long"]}
        del wanted["/config/made-permanent"]
        self.assertIn("Skipped: 2 keys", self.ctl("rollback", "/config/", "--to", str(revision), "--yes"))
        self.assertEqual(self.attributes(), wanted)

    def test_migrate_copies_attributes(self):
        self.ctl("put", "/config/k", "v", "--ttl", "1h", "--metadata", "m")
        target = self.new_member("target")
        target.flags.append(f"--initial-cluster=target={target.peer}")
        target.start()
        target.await_ready()
        holdfastctl("--endpoints", target.client, "migrate", "--from", self.member.client, "--until-caught-up", "--verify")
        self.assertEqual(self.attributes(self.client(target.client)), self.attributes())

    def test_migrate_copies_a_renewed_value_whose_parts_the_target_has_removed(self):
        kv, value = self.namespace(), os.urandom(2 << 20)
        kv.put("k", value, "expiration_ttl=3600")
        target = self.new_member("target")
        target.flags.append(f"--initial-cluster=target={target.peer}")
        target.start()
        target.await_ready()
        migrate = ("--endpoints", target.client, "migrate", "--from", self.member.client, "--until-caught-up")
        holdfastctl(*migrate)
        target.clock.set_ahead(7200)
        eventually(lambda: not self.client(target.client).get(kv.prefix, keys_only=True).body.kvs)
        self.store.ask("Put", key=(kv.prefix + "k").encode(), ignore_value=True, holdfast_ttl=YEAR)
        holdfastctl(*migrate, "--verify")
        self.assertTrue(kv.at(target.client).get("k").body == value)

    def test_a_mirror_follows_attributes_and_keeps_them_on_disk(self):
        self.store.put("/config/k", "v")
        agent = self.agent()
        for fields in {"holdfast_ttl": 3600}, {"holdfast_metadata": b"m"}, {"holdfast_ttl": 99, "holdfast_metadata": b"n"}:
            revision = self.store.put("/config/k", "v", **fields)
            self.assertEqual(self.attributes(agent.client()), self.attributes())
        wanted = self.attributes()
        agent.await_disk(revision)
        self.kill_store()
        agent.kill()
        self.assertEqual(self.attributes(agent.start().client()), wanted)

    def test_python_and_c_write_and_read_attributes(self):
        script = f"""if True:
            import holdfast
            with holdfast.Client(endpoints=["{self.member.client}"]) as client:
                client.put("/config/a", "v", ttl=3600, metadata="m")
                assert client.put_if("/config/b", "v", 0, expires=4102444800).applied
                assert not client.put_if("/config/b", "v", 0, ttl=1).applied
                for entry in client.get("/config/a").entries + client.get("/config/b").entries:
                    print((entry.expires, entry.metadata))"""
        environment = {**ENVIRONMENT, "PYTHONPATH": f"{SOURCE}/client/python",
                       "HOLDFAST_LIBRARY": str(next(BUILD.glob("*/libholdfast.so")))}
        printed = subprocess.check_output([sys.executable, "-B", "-c", script], env=environment, text=True)
        self.assertEqual(printed.splitlines(), list(map(str, self.attributes().values())))
        self.assertEqual(self.attributes()["/config/b"], (4102444800, b""))


class Members(ExpiryTest):
    def test_a_member_that_joins_by_snapshot_can_expire_the_keys(self):
        self.start_store()
        self.store.put("/config/k", "v", holdfast_ttl=3600, holdfast_metadata=b"m")
        for _ in range(ENTRIES_KEPT // 100 + 3):
            for response in [self.store.begin("Put", key=b"filler") for _ in range(100)]:
                response()
        late = self.add(learner=True)
        late.start()
        eventually(lambda: late.metrics().get("holdfast_expiring_keys") == 1)
        self.member.clock.set_ahead(7200)
        eventually(lambda: late.metrics()["holdfast_expiring_keys"] == 0)
        self.assertIsNone(self.client(late.client).local("/config/k").value)


if __name__ == "__main__":
    main()
