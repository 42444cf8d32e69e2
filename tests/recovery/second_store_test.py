#!/usr/bin/env python3
"""No member serves a second or an empty store next to the real one (docs/internals/recovery.md)."""

import shutil
import signal

from operators import (NEW, NO_GUARDS, REFUSED, OperatorTest, eventually, health, holdfastctl,
                       main, once, prefix, run)

REPLACED = "was replaced by --force-new-cluster"


class Forced(OperatorTest):
    def setUp(self):
        super().setUp()
        self.found_store(3)
        self.store.put("/config/a", "old")
        *self.old, self.survivor = self.members
        self.contents(self.survivor)

    def force(self) -> None:
        self.survivor.kill()
        self.survivor.start(NEW, "--force-new-cluster")
        self.survivor.await_vote()

    def stand_down(self) -> None:
        for member in self.old:
            self.assertEqual(member.exit_code(), 0, member.log)
            self.assertIn(REPLACED, member.log)
        self.assertEqual(health(self.survivor), 200)

    def test_members_that_were_silent_stand_down_and_keep_their_data(self):
        for member in self.old:
            member.signal(signal.SIGSTOP)
        self.force()
        for member in self.old:
            member.signal(signal.SIGCONT)
        self.stand_down()
        self.survivor.kill()
        member = self.old[0]
        member.launch(NEW)
        self.assertEqual(member.exit_code(), 1)
        self.assertIn(REPLACED, member.log)
        (member.data / "replaced").unlink()
        member.start()
        self.assertEqual(self.client(member.client).local("/config/a").value, "old")

    def test_members_that_have_removed_the_survivor_are_told(self):
        survivor_id = f"{int(self.survivor.id()):x}"
        self.survivor.kill()
        once(lambda: run("holdfastctl", self.endpoints(*self.old), "member", "remove",
                         survivor_id).returncode == 0)
        for member in self.old:
            member.signal(signal.SIGSTOP)
        self.force()
        for member in self.old:
            member.signal(signal.SIGCONT)
        self.stand_down()

    def test_a_mirror_does_not_go_back_and_status_fails(self):
        agent = self.agent(prefix(**NO_GUARDS))
        for member in self.old:
            member.kill()
        self.force()
        self.client(self.survivor.client).put("/config/a", "new")
        once(lambda: agent.client().local("/config/a").value == "new")
        # Clients reach both stores, but the stores do not reach each other.
        self.survivor.kill()
        (self.survivor.data / "given-up").unlink()
        for member in self.old:
            member.start()
        for member in self.old:
            member.await_vote()
        eventually(lambda: REPLACED in run("holdfast-agent", "--config", agent.file, "--dump").stdout)
        self.assertEqual(agent.client().local("/config/a").value, "new")
        self.survivor.listen = "http://" + self.address()
        self.survivor.start()
        self.survivor.await_vote()
        status = run("holdfastctl", self.endpoints(), "status")
        self.assertEqual(status.returncode, REFUSED, status)
        self.assertIn("two different stores", status.stderr)


class Founder(OperatorTest):
    """The first member of a cluster that grew from one. Its flags name nobody else."""

    def grow(self) -> None:
        for name in "bc":
            member = self.add(name=name)
            member.start()
            member.await_vote()
        self.await_voters(3)
        self.store.put("/config/a", "1")
        eventually(lambda: (self.member.data / "peer_urls").exists() and
                   len((self.member.data / "peer_urls").read_text().split()) == 2)

    def rejoins(self) -> str:
        old_id = self.member.identity()["member_id"]
        eventually(lambda: self.member.process.poll() is not None)
        logs = self.supervise(self.member)
        self.assertNotEqual(self.member.identity()["member_id"], old_id)
        self.assertEqual(self.contents(self.member), {"/config/a": "1"})
        self.await_voters(3)
        return logs

    def test_on_an_empty_disk_it_serves_nobody_and_rejoins_twice(self):
        self.member = self.new_member("a")
        self.member.peer = self.member.peer.replace("127.0.0.1", "127.0.0.2")
        self.members = [self.member]
        self.member.start()
        self.settle()
        self.store = self.client(self.member.client)
        self.grow()
        for _ in range(2):
            self.member.kill()
            shutil.rmtree(self.member.data)
            self.member.launch(NEW)
            self.assertEqual(self.member.exit_code(), 1)
            self.assertNotIn("ready to serve", self.member.log)
            self.assertIn("second store", self.rejoins())

    def test_on_a_copy_from_when_it_was_alone_it_rejoins(self):
        self.found_store(1)
        [image] = self.snapshot_disks()
        self.grow()
        self.member.kill()
        self.put_disk_back(self.member, image)
        self.member.launch(NEW)
        self.assertIn("second store", self.rejoins())

    def test_with_damaged_data_it_is_repaired(self):
        self.found_store(1)
        self.grow()
        self.member.kill()
        shutil.rmtree(self.member.data / "log")
        self.member.start()
        self.member.await_vote()
        self.assertEqual(self.contents(self.member), {"/config/a": "1"})


class Advice(OperatorTest):
    def setUp(self):
        super().setUp()
        self.found_store(3)
        leader = self.leader()
        self.store = self.client(leader.client)
        self.follower = next(member for member in self.members if member is not leader)

    def test_a_member_on_an_old_copy_repairs_itself(self):
        self.follower.stop()
        image = self.copy_disk(self.follower)
        self.follower.start()
        self.follower.await_vote()
        for i in range(20):
            self.store.put("/config/a", str(i))
        self.contents(self.follower)
        self.follower.kill()
        self.put_disk_back(self.follower, image)
        self.follower.launch(NEW)
        self.assertEqual(self.follower.exit_code(), 1)
        self.assertIn("put back to an earlier copy", self.follower.log)
        self.assertNotIn("the disk failed", self.supervise(self.follower))
        self.assertEqual(self.contents(self.follower), {"/config/a": "19"})

    def test_a_wiped_member_advises_nothing_that_it_does_itself(self):
        self.follower.kill()
        shutil.rmtree(self.follower.data)
        self.follower.launch(NEW)
        self.assertNotIn("member replace", self.supervise(self.follower))


class Directories(OperatorTest):
    def test_no_cluster_is_founded_below_a_restore_or_a_member(self):
        self.found_store(1)
        self.ctl("snapshot", "save", self.folder / "backup")
        restored = self.new_member("restored")
        self.restore(self.folder / "backup", [restored])
        for above, words in ((restored, "a restored backup"), (self.member, "the data of a member")):
            below = self.new_member("below")
            below.data = above.data / "data"
            below.launch(NEW)
            self.assertEqual(below.exit_code(), 1)
            self.assertIn(words, below.log)
            self.assertFalse(below.data.exists())

    def test_status_shows_release_level_and_format(self):
        self.found_store(1, "--store-format=2")
        release = holdfastctl("--version").split()[1]
        self.assertRegex(self.ctl("status"), rf"RELEASE +LEVEL +FORMAT.*\n.* {release} +0 +2\n")
        self.member.stop()
        self.member.flags.remove("--store-format=2")
        self.member.start()
        self.member.logs("(?s)cannot downgrade.*has format 3 from now on")
        self.assertRegex(self.ctl("status"), rf" {release} +4 +3\n")


if __name__ == "__main__":
    main()
