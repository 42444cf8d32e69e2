#!/usr/bin/env python3
"""Tests that a rollout which members of the last release have begun ends rightly after an upgrade.

upgrade_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast_c)
"""

from agent.agents import await_result, main
from harness.programs import NEW, last_release
from harness.waiting import eventually
from server.rollouts.staged import Staged


class Upgrade(Staged):
    def setUp(self):
        super().setUp()
        self.new_cluster("abc")
        self.member = self.start_members(*[last_release()] * 3)[0]
        self.store = self.client(self.member.client)
        self.store.put("/config/a", "old")
        # The approval keeps the trial open for as long as the upgrade takes.
        self.ctl("rule", "set", "/config/", "--staged", "--steps=1, approval, 2", "--step-time=200ms",
                 "--watch-time=1h")

    def begin_trial(self):
        """Returns the mirror that has the change, and one that lacks it."""
        mirrors = [self.mirror(name="web"), self.mirror(name="web")]
        self.propose("new")
        await_result(lambda: self.status()["progress"]["awaits_approval"])
        return sorted(mirrors, key=lambda one: one.get("/config/a").value != b"new")

    def upgrade(self):
        for member in self.members:
            member.stop()
            member.start(NEW)
        self.store = self.client(self.member.client)

    def test_a_good_change_is_committed(self):
        self.begin_trial()
        self.upgrade()
        self.ctl("rollout", "next", "/config/", "--yes")
        self.await_state("watching")
        self.assertEqual(self.stored(), "new")

    def test_an_objection_halts_the_trial(self):
        chosen, other = self.begin_trial()
        self.upgrade()
        chosen.mark_bad("errors rose")
        self.assertIn("errors rose", self.await_state("halted")["outcome"])
        self.assertEqual((self.stored(), other.get("/config/a").value), ("old", b"old"))

    def test_an_objection_reverts_the_commit(self):
        _, other = self.begin_trial()
        self.ctl("rollout", "next", "/config/", "--yes")
        self.await_state("watching")
        eventually(lambda: not other.get("/config/a").trial)
        self.upgrade()
        other.mark_bad("errors rose")
        self.assertIn("errors rose", self.await_state("reverted")["outcome"])
        self.assertEqual(self.stored(), "old")


if __name__ == "__main__":
    main()
