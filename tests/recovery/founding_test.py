#!/usr/bin/env python3
"""Tests that only all of its members start an empty store (docs/internals/recovery.md, "Bootstrap")."""

import re
import shutil

from agent.agents import holdfastctl, main
from harness.members import UNAVAILABLE, Member, Refusal
from harness.programs import NEW
from harness.waiting import eventually
from recovery.operators import OperatorTest, health


class FoundingTest(OperatorTest):
    def assert_waits(self, member: Member, *absent: Member) -> None:
        reason = "waiting for " + " .* and ".join(f"{one.name} at {one.peer}" for one in absent) + r" \([^()]*\): .* Start them"
        eventually(lambda: re.search(reason, member.request("GET", "/health")[1].decode()), reason)
        for path in ("/readyz", "/readyz?exclude=linearizable_read", "/health", "/health?serializable=true"):
            status, body = member.request("GET", path)
            self.assertEqual(status, 503)
            self.assertRegex(body.decode(), reason)
        self.assertEqual(health(member, "/livez"), 200)
        self.assertEqual(member.metrics()["etcd_server_has_leader"], 0)
        for call in (lambda: member.get(serializable=True), lambda: member.put("lost")):
            with self.assertRaises(Refusal) as refused:
                call()
            self.assertEqual(refused.exception.args, (UNAVAILABLE, "etcdserver: no leader"))
        self.assertFalse((member.data / "member.json").exists())


class NewCluster(FoundingTest):
    def test_it_starts_with_its_last_member_although_others_were_killed_meanwhile(self):
        a, b, c = self.new_cluster("abc")
        b.start()
        b.await_log(f"waiting for a at {a.peer}")
        a.start()
        self.assert_waits(b, c)
        a.kill()
        c.start()
        self.assert_waits(c, a)
        a.start()
        self.settle()
        self.await_applied(a.put("first"))
        self.assertEqual([member.get(serializable=True) for member in self.members], ["first"] * 3)
        # Later starts wait for nobody.
        for member in self.members:
            member.stop()
        c.start()
        self.assertEqual(c.get(serializable=True), "first")

    def test_a_wrong_list_can_be_corrected(self):
        a, b = self.new_cluster("ab")
        a.start(NEW, f"--initial-cluster=a={a.peer},b=http://{self.address()}")
        a.stop()
        self.start_members()
        self.assertEqual(a.identity()["cluster_id"], b.identity()["cluster_id"])

    def test_a_member_without_data_cannot_be_forced(self):
        a, _, _ = self.new_cluster("abc")
        a.launch(NEW, "--force-new-cluster")
        self.assertEqual(a.exit_code(), 1)
        self.assertIn("needs a member that has data", a.log)


class LostDisks(FoundingTest):
    def setUp(self):
        super().setUp()
        self.await_applied(self.start_cluster("abc")[0].put("kept"))

    def wipe(self, *members: Member) -> None:
        for member in members:
            member.kill()
            shutil.rmtree(member.data)

    def test_two_wiped_members_serve_nothing_and_rejoin_the_forced_third(self):
        a, b, c = self.members
        c.stop()
        self.wipe(a, b)
        a.start()
        b.start()
        self.assert_waits(a, c)
        self.assert_waits(b, c)
        c.start()
        for member in (a, b):
            member.await_log("its state is lost")
        self.assertEqual(c.get(serializable=True), "kept")
        for member in self.members:
            member.kill()
        c.start(NEW, "--force-new-cluster")
        c.await_ready()
        for member in (a, b):
            holdfastctl(self.endpoints(c), "member", "add", member.name, "--peer-urls", member.peer)
        self.start_and_read(a, b)

    def start_and_read(self, *members: Member) -> None:
        for member in members:
            member.start()
        self.settle()
        self.assertEqual([member.get() for member in members], ["kept"] * len(members))

    def test_a_wiped_member_that_starts_first_rebuilds_itself_when_the_others_return(self):
        a, b, c = self.members
        old_id = a.identity()["member_id"]
        b.stop()
        c.stop()
        self.wipe(a)
        a.start()
        self.assert_waits(a, b, c)
        b.start()
        c.start()
        self.settle()
        self.assertEqual(a.get(), "kept")
        self.assertNotEqual(a.identity()["member_id"], old_id)

    def test_a_wiped_member_with_an_updated_list_rebuilds_itself(self):
        late = self.add()
        self.start_and_read(late)
        a = self.members[0]
        self.wipe(a)
        a.flags.append(self.initial_cluster_flag())
        self.start_and_read(a)


if __name__ == "__main__":
    main()
