#!/usr/bin/env python3
"""Tests that two builds with different libraries form one cluster and open each other's data.

mixed_builds_test.py BUILD_DIR [TEST...]     (`./dev mixed` builds both and runs this)
HOLDFAST_OTHER_BUILD names the directory of the second build. Without it, all is skipped.
"""

import os
import subprocess
import threading
import unittest
from pathlib import Path

from harness.members import KEY, Member
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually
from peers.under_load import ClusterUnderLoad, encoded, main

OTHER_BUILD = os.environ.get("HOLDFAST_OTHER_BUILD")
OTHER = Path(OTHER_BUILD or "").resolve() / "bin/holdfastd"
KILLS = int(os.environ.get("HOLDFAST_KILLS", "8"))
BULK = {"key": encoded(b"bulk/"), "range_end": encoded(b"bulk0")}


def opposite(program: Path) -> Path:
    return OTHER if program == NEW else NEW


@unittest.skipUnless(OTHER_BUILD, "HOLDFAST_OTHER_BUILD names no second build")
class MixedBuilds(ClusterUnderLoad):
    def await_peer_connections(self) -> None:
        for member in self.members:
            eventually(lambda: member.links() == {"frames": len(self.members) - 1})

    def fill_tables(self) -> None:
        """Leaves compressed tables with deleted keys and a compacted history on every member."""
        through = self.members[0]
        for _ in range(20):
            keys = self.rng.sample(range(5000), 100)
            puts = [{"request_put": {"key": encoded(b"bulk/%04d" % key),
                                     "value": encoded(self.rng.randbytes(8) * 40)}} for key in keys]
            through.call("kv/txn", success=puts)
        deleted = through.call("kv/deleterange", key=encoded(b"bulk/1"), range_end=encoded(b"bulk/2"))
        through.call("kv/compaction", revision=deleted["header"]["revision"], physical=True)
        for member in self.members:
            member.call("kv/range", key=KEY)  # After this read, it has applied the compaction.
            member.call("maintenance/defragment")
            self.assertTrue(list(member.data.glob("db/*/*.sst")))
        # The hashes are compared at the last write, which must not be compacted.
        self.writers.put(through)

    def assert_bulk_is(self, expected: list[dict], member: Member) -> None:
        self.assertTrue(member.call("kv/range", **BULK)["kvs"] == expected, member.name)

    def test_data_directories_move(self) -> None:
        self.writers.start(self.found(NEW, OTHER, NEW))
        ids = [member.id() for member in self.members]
        for end in (Member.stop, Member.kill, Member.stop):
            self.fill_tables()
            expected = self.members[0].call("kv/range", **BULK)["kvs"]
            for member in self.members:
                end(member)
            for member in self.members:
                # A member that could not read its data would otherwise get it from the others.
                member.start(opposite(member.program), "--repair=manual")
            self.settle()
            for member in self.members:
                self.assert_bulk_is(expected, member)
        self.assertEqual([member.id() for member in self.members], ids)
        self.verify_history()

    def catch_up_and_kill(self, leading: Path) -> None:
        leader, _, behind = self.start_with_stable_leader(leading, leading, opposite(leading))
        self.writers.start(self.members)
        self.fill_tables()
        expected = leader.call("kv/range", **BULK)["kvs"]
        term = leader.status()["raftTerm"]
        self.force_log_truncation(leader, away=behind)
        behind.start(behind.program)
        self.settle()
        behind.await_log("receiving a snapshot")
        self.assertEqual(leader.status()["raftTerm"], term, "another has led meanwhile")
        self.assert_bulk_is(expected, behind)

        for _ in range(KILLS):
            victim = self.rng.choice(self.members)
            victim.kill()
            self.writers.await_progress([member for member in self.members if member is not victim])
            victim.start(victim.program, "--repair=manual")
            self.settle()
        self.verify_history()

    def test_a_snapshot_from_this_build_and_kills(self) -> None:
        self.catch_up_and_kill(NEW)

    def test_a_snapshot_from_the_other_build_and_kills(self) -> None:
        self.catch_up_and_kill(OTHER)

    def ctl(self, server: Path, *arguments: str | Path) -> None:
        """Runs the holdfastctl of the build that has this server."""
        done = subprocess.run([server.with_name("holdfastctl"), *arguments], capture_output=True,
                              text=True, timeout=PATIENCE)
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_backups_move(self) -> None:
        for number, writer in enumerate((NEW, OTHER)):
            backups = self.folder / f"backups-{number}"
            source = self.new_member(f"source-{number}")
            source.start(writer)
            self.members = [source]
            self.settle()
            self.fill_tables()
            self.ctl(writer, "--endpoints", source.client, "backup", backups)
            source.put("in the increment")
            self.ctl(writer, "--endpoints", source.client, "backup", backups)

            reader = opposite(writer)
            restored = self.new_member(f"restored-{number}")
            self.ctl(reader, "backup", "verify", backups)
            self.ctl(reader, "snapshot", "restore", "--copy", backups, "--name", restored.name,
                     "--data-dir", restored.data, "--initial-advertise-peer-urls", restored.peer,
                     "--initial-cluster", f"{restored.name}={restored.peer}")
            restored.start(reader)
            restored.await_ready()
            self.assertEqual(restored.get(), "in the increment")
            self.assert_bulk_is(source.call("kv/range", **BULK)["kvs"], restored)
        self.members = []

    def start_service(self, server: Path, member: Member, cache: Path) -> subprocess.Popen:
        service = self.enterContext(subprocess.Popen(
            [server.with_name("holdfast_example_edge_service"), member.client, cache],
            stdout=subprocess.PIPE, text=True))
        timer = threading.Timer(PATIENCE, service.kill)
        timer.start()
        self.addCleanup(timer.cancel)
        self.addCleanup(service.kill)
        return service

    def test_disk_caches_move(self) -> None:
        member, = self.found(NEW)
        member.call("kv/put", key=encoded(b"/config/edge/limits"), value=encoded(b"200"))
        caches = {writer: self.folder / f"cache-{number}" for number, writer in enumerate((NEW, OTHER))}
        for writer, cache in caches.items():
            service = self.start_service(writer, member, cache)
            eventually(lambda: list(cache.glob("config_edge-*.0*")))
            service.kill()
            service.wait()
        member.kill()
        for writer, cache in caches.items():
            line = self.start_service(opposite(writer), member, cache).stdout.readline()
            self.assertRegex(line, "^max_rps=200 .* source=disk$")
        self.members = []


if __name__ == "__main__":
    main()
