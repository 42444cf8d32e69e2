#!/usr/bin/env python3
"""Tests that a cluster has the newest version unasked, so no feature waits for a member (Auth G1).

features_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

from harness.members import Member
from harness.programs import NEW, last_release
from harness.waiting import eventually
from peers.under_load import main
from upgrade.ctl_cluster import CtlCluster

REFUSED = 5


class Features(CtlCluster):
    def use_each_feature(self, member: Member) -> None:
        self.ctl(member, "put", "/expiring", "v", "--ttl=1h")
        self.ctl(member, "rule", "limit", "/limited/", "--max-keys=1", "--max-byte-rate=1M")
        self.ctl(member, "rule", "set", "/staged/", "--staged")
        self.ctl(member, "user", "add", "ann", "--no-password")
        self.assertEqual(member.metrics()["holdfast_expiring_keys"], 1)
        self.ctl(member, "put", "/limited/a", "v")
        self.assertIn("prefix limit", self.ctl(member, "put", "/limited/b", "v", code=REFUSED))
        self.assertIn("is staged", self.ctl(member, "put", "/staged/a", "v", code=REFUSED))
        self.assertEqual(member.call("auth/user/list")["users"], ["ann"])

    def test_a_new_cluster_with_a_member_down(self) -> None:
        a, b, c = self.start_cluster("abc")
        c.kill()
        a.await_ready()
        self.use_each_feature(a)
        self.assertIn(self.version_and_format(b), [(10, 4), (11, 4)])  # 11 needs a reply of c.

    def test_a_restored_cluster_whose_third_member_never_starts(self) -> None:
        source, = self.found(last_release())
        backup = self.folder / "backup.hfb"
        self.ctl(source, "snapshot", "save", backup)
        source.stop()
        x, y, _ = self.new_cluster("xyz")
        for member in x, y:
            self.restore(backup, member)
            member.start()
        x.await_ready()
        self.use_each_feature(x)
        self.assertEqual(y.get(), "secret")

    def test_an_upgrade_while_a_member_of_the_last_release_is_down(self) -> None:
        a, b, c = self.found(*[last_release()] * 3)
        for member in self.members:
            member.kill()
        for member in a, b:
            member.start()
        a.await_ready()
        self.use_each_feature(a)
        c.start(last_release())
        eventually(lambda: self.version_and_format(c) == (10, 4))
        c.stop()
        c.start(NEW)
        self.await_newest(c)

    def test_keys_under_a_reserved_prefix_stay_writable_until_they_are_deleted(self) -> None:
        a, = self.found(last_release())
        self.ctl(a, "put", "holdfast/sets/mine", "first")
        a.stop()
        a.start(NEW)
        a.await_log("the cluster version stays below 10")
        self.ctl(a, "put", "holdfast/sets/mine", "second", "--ttl=1h")
        self.assertEqual(self.version_and_format(a), (3, 4))
        for rule in ("set", "/staged/", "--staged"), ("limit", "/limited/", "--max-keys=1"):
            self.assertIn("holdfast/sets/mine", self.ctl(a, "rule", *rule, code=REFUSED))
        self.ctl(a, "del", "holdfast/sets/mine")
        self.await_newest(a)
        self.use_each_feature(a)


if __name__ == "__main__":
    main()
