#!/usr/bin/env python3
"""Tests members of this release together with older ones, under load (docs/run/upgrade.md).

rolling_test.py BUILD_DIR [TEST...]     (built: holdfastd)
HOLDFAST_OLD_RELEASES names the directory of the older servers (see tests/harness/programs.py).
To rehearse an upgrade, HOLDFAST_OLD_SERVER names one holdfastd, which the class Rolling then uses.
"""

import os
import unittest
from pathlib import Path

from harness.programs import (BEFORE_0_13, KEEP_FORMAT, NEW, OLD_RELEASES, RELEASE_0_12,
                              RELEASE_0_5, needs_old_releases, old_program, version_of)
from peers.under_load import LARGE, ClusterUnderLoad, main

OLD_SERVER = os.environ.get("HOLDFAST_OLD_SERVER")


class RollingCluster(ClusterUnderLoad):
    def upgrade_from(self, old: Path) -> None:
        self.old = old
        self.new_flags = (KEEP_FORMAT,) if version_of(old) < (0, 12) else ()

    def one_member_at_a_time_and_back(self) -> None:
        self.writers.start(self.start_with_stable_leader(self.old, self.old, self.old))
        lease = self.grant(self.members[0])
        for program in (NEW, self.old):
            for member in self.rng.sample(self.members, 3):
                member.stop()
                self.writers.await_progress([other for other in self.members if other is not member])
                member.start(program)
                self.settle()
                self.await_peer_connections()
                self.writers.await_progress(self.members, puts=10)
                for through in self.members:
                    self.keep_alive(lease, through)
                self.assert_equal_hashes()
        self.verify_history()


@needs_old_releases
class FromLaterReleases(RollingCluster):
    def test_from_0_12_and_back(self) -> None:
        self.upgrade_from(old_program(RELEASE_0_12))
        self.one_member_at_a_time_and_back()

    def test_from_before_0_13_and_back(self) -> None:
        self.upgrade_from(old_program(BEFORE_0_13))
        self.one_member_at_a_time_and_back()


@unittest.skipUnless(OLD_RELEASES or OLD_SERVER,
                     "HOLDFAST_OLD_RELEASES is not set, and HOLDFAST_OLD_SERVER names no holdfastd")
class Rolling(RollingCluster):
    """Release 0.5.0 differs most, because it speaks gRPC to its peers."""

    def setUp(self) -> None:
        super().setUp()
        self.upgrade_from(Path(OLD_SERVER).resolve() if OLD_SERVER else old_program(RELEASE_0_5))

    def test_one_member_at_a_time_and_back(self) -> None:
        self.one_member_at_a_time_and_back()

    def every_call(self, leading: Path, other: Path) -> None:
        leader, alike, unlike = self.start_with_stable_leader(leading, leading, other)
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
        self.every_call(self.old, NEW)

    def test_every_call_under_a_new_leader(self) -> None:
        self.every_call(NEW, self.old)


if __name__ == "__main__":
    main()
