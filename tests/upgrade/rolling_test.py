#!/usr/bin/env python3
"""Tests members of this release together with the last one, under load (docs/run/upgrade.md).

rolling_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
To rehearse an upgrade, let HOLDFAST_LAST_RELEASE name the holdfastd that you use today.
"""

import functools
from pathlib import Path

from harness.members import ROOT, Member
from harness.programs import NEW, last_release
from harness.waiting import eventually
from peers.under_load import LARGE, ClusterUnderLoad, encoded, main
from tls.peers_test import Peers

NEWEST_VERSION = 11


def stored_version(member: Member) -> int:
    return member.identity().get("level", 0)


class Rolling(Peers):
    """Clients and peers use TLS. A cluster of version 0 gets auth once one member is upgraded."""

    def setUp(self) -> None:
        super().setUp()
        self.old_flags = []

    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        member.scheme = "https"
        member.flags += [f"--cert-file={self.folder}/{name}.crt",
                         f"--key-file={self.folder}/{name}.key"]
        member.call = functools.partial(self.call_as_root, member)
        return member

    def call_as_root(self, member: Member, path: str, _token: str = "", **fields) -> dict:
        return Member.call(member, path, self.token, **fields)

    def enable_auth(self, through: Member) -> None:
        through.call("auth/user/add", **ROOT)
        through.call("auth/user/grant", user="root", role="root")
        through.call("auth/enable")
        self.token = through.login()

    def start_at(self, version: int) -> None:
        for member in self.new_cluster("abc"):
            member.start(last_release(), *self.old_flags)
        self.settle()
        if version >= 3:
            self.enable_auth(self.members[0])
        if version == 10:
            self.members[0].call("holdfast/rollout/set-limits", limits={
                "prefix": encoded(b"load/"), "max_bytes_per_second": 1 << 30})
        self.settle()
        self.assertEqual({stored_version(member) for member in self.members}, {version})
        self.writers.start(self.members)
        self.writers.await_progress(self.members)
        self.lease = self.grant(self.members[0])

    def switch(self, member: Member, program: Path) -> None:
        member.stop()
        self.writers.await_progress([other for other in self.members if other is not member])
        member.start(program, *(() if program == NEW else self.old_flags))
        self.settle()
        if not self.token:
            self.enable_auth(member)
        self.await_peer_connections()
        self.writers.await_progress(self.members, puts=10)
        for through in self.members:
            self.keep_alive(self.lease, through)
        self.assert_equal_hashes()

    def upgrade(self, version: int) -> None:
        self.start_at(version)
        for member in self.rng.sample(self.members, 3):
            self.switch(member, NEW)
        eventually(lambda: all(stored_version(member) == NEWEST_VERSION for member in self.members))
        self.assertEqual({member.metrics()["holdfast_store_format"] for member in self.members}, {4})
        self.verify_history()

    def abandon(self, version: int) -> None:
        self.start_at(version)
        upgraded = self.rng.sample(self.members, 2)
        for program in (NEW, last_release()):
            for member in upgraded:
                self.switch(member, program)
        self.verify_history()

    def test_from_version_0(self) -> None:
        self.upgrade(0)

    def test_from_version_3(self) -> None:
        self.upgrade(3)

    def test_from_version_10(self) -> None:
        self.upgrade(10)

    def test_abandoned_from_version_0_and_store_format_2(self) -> None:
        self.old_flags = ["--store-format=2"]
        self.abandon(0)

    def test_abandoned_from_version_3(self) -> None:
        self.abandon(3)

    def test_abandoned_from_version_10(self) -> None:
        self.abandon(10)


class Mixed(ClusterUnderLoad):
    def every_call(self, leading: Path, other: Path) -> None:
        # An old member begins, because new ones alone would raise the cluster version.
        old, alike, new = self.start_with_stable_leader(last_release(), leading, NEW)
        leader, unlike = (new, old) if leading == NEW else (old, new)
        if leader is new:
            old.call("maintenance/transfer-leadership", targetID=new.id())
            self.settle()
        term = leader.status()["raftTerm"]
        self.writers.start(self.members)
        self.await_peer_connections()
        for member in self.members:
            self.use_a_lease(member)
            self.writers.put(member, LARGE)
        self.assertNotIn("receiving a snapshot", self.join_and_leave(leading, through=unlike).log)

        self.force_log_truncation(leader, away=unlike)
        unlike.start(other)
        self.settle()
        unlike.await_log("receiving a snapshot")
        self.assertIn("receiving a snapshot", self.join_and_leave(other, through=alike).log)
        self.assertEqual(leader.status()["raftTerm"], term, "another has led meanwhile")

        leader.call("maintenance/transfer-leadership", targetID=unlike.id())
        self.writers.await_progress(self.members)
        self.use_a_lease(leader)
        self.verify_history()

    def test_every_call_under_an_old_leader(self) -> None:
        self.every_call(last_release(), NEW)

    def test_every_call_under_a_new_leader(self) -> None:
        self.every_call(NEW, last_release())


if __name__ == "__main__":
    main()
