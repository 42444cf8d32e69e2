#!/usr/bin/env python3
"""Members of this release beside those of one that speaks gRPC to its peers, under load (docs/run/upgrade.md).

rolling_test.py BUILD_DIR [TEST...]     (built: holdfastd)
HOLDFAST_OLD_SERVER names a holdfastd of 0.5.0 to 0.7.0, plain or .xz; without it, all is skipped.
"""

import sys
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "peers"))
from members import KEEP_FORMAT, NEW, OLD, old_program  # noqa: E402
from under_load import LARGE, ClusterUnderLoad, main  # noqa: E402


@unittest.skipUnless(OLD, "HOLDFAST_OLD_SERVER names no holdfastd of an earlier release")
class Rolling(ClusterUnderLoad):
    new_flags = (KEEP_FORMAT,)

    @classmethod
    def setUpClass(cls) -> None:
        cls.old = old_program(cls)

    def test_one_member_at_a_time_and_back(self) -> None:
        self.writers.start(self.found_steady(self.old, self.old, self.old))
        lease = self.grant(self.members[0])
        for program in (NEW, self.old):
            for member in self.rng.sample(self.members, 3):
                member.stop()
                self.writers.go_on([other for other in self.members if other is not member])
                member.start(program)
                self.settle()
                self.await_links()
                self.writers.go_on(self.members, puts=10)
                for through in self.members:
                    self.keep_alive(lease, through)
                self.assert_equal_hashes()
        self.judge()

    def every_call(self, leading: Path, other: Path) -> None:
        leader, alike, unlike = self.found_steady(leading, leading, other)
        term = leader.status()["raftTerm"]
        self.writers.start(self.members)
        self.await_links()
        for member in self.members:
            self.use_a_lease(member)
            self.writers.put(member, LARGE)
        self.assertNotIn("receiving a snapshot", self.join_and_leave(leading, through=unlike).log)

        self.outrun_the_log(leader, away=unlike)
        unlike.start(other)
        self.settle()
        unlike.says("receiving a snapshot")
        self.assertIn("receiving a snapshot", self.join_and_leave(other, through=alike).log)
        self.assertEqual(leader.status()["raftTerm"], term, "another has led meanwhile")

        leader.call("maintenance/transfer-leadership", targetID=unlike.id())
        self.writers.go_on(self.members)
        self.use_a_lease(leader)
        self.judge()

    def test_every_call_under_an_old_leader(self) -> None:
        self.every_call(self.old, NEW)

    def test_every_call_under_a_new_leader(self) -> None:
        self.every_call(NEW, self.old)


if __name__ == "__main__":
    main()
