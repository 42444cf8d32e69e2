#!/usr/bin/env python3
"""Tests a store whose disks are reverted to older images (docs/internals/recovery.md).

Its agents and backups have seen writes that the images lack.
"""

import signal

from agent.agents import NO_GUARDS, await_result, main, prefix, run
from harness.waiting import eventually
from recovery.operators import OperatorTest

LOST_WRITES = 4


class RolledBack(OperatorTest):
    def begin(self, size: int = 1) -> None:
        self.start_store(size)
        self.store.put("/config/kept", "1")
        self.images = self.snapshot_disks()

    def write_what_is_lost(self) -> int:
        return [self.store.put(f"/config/lost{i}", "x") for i in range(LOST_WRITES)][-1]

    def write_new_keys(self, count: int) -> None:
        for i in range(count):
            self.store.put(f"/config/new{i}", "y")


class Agents(RolledBack):
    def assert_follows(self, agent) -> None:
        """Checks that linearizable reads match the store, and eventually come from the mirror."""
        wanted, client = self.contents(self.member), agent.client()

        def current() -> bool:
            response = client.get("/config/")
            if response.consistency == "linearizable":
                self.assertEqual(response.values, wanted)
            return response.from_mirror and response.consistency == "linearizable"

        await_result(current)
        self.assertEqual(client.local("/config/").values, wanted)

    def connected_again(self, new_writes: int, size: int = 1) -> None:
        self.begin(size)
        agent = self.agent(prefix(**NO_GUARDS))
        last = self.write_what_is_lost()
        eventually(lambda: len(agent.client().local("/config/").values) == 1 + LOST_WRITES)
        watch = agent.library().watch("/config/", start_revision=last + 1)
        # The agent must reconnect only after the new writes.
        agent._process.send_signal(signal.SIGSTOP)
        self.put_disks_back(self.images)
        self.write_new_keys(new_writes)
        agent._process.send_signal(signal.SIGCONT)
        self.assert_follows(agent)
        watch.canceled()

    def test_the_store_is_behind_the_mirror(self):
        self.connected_again(new_writes=1)

    def test_the_store_is_at_the_revision_of_the_mirror(self):
        self.connected_again(new_writes=LOST_WRITES)

    def test_three_members_are_ahead_of_the_mirror(self):
        self.connected_again(new_writes=2 * LOST_WRITES, size=3)

    def from_disk(self, new_writes: int, *override: str) -> None:
        self.begin()
        agent = self.agent(prefix(**NO_GUARDS))
        agent.await_disk(self.write_what_is_lost())
        agent.stop()
        if override:
            agent.override(*override)
        self.put_disks_back(self.images)
        self.write_new_keys(new_writes)
        agent.start()
        if override:
            await_result(lambda: agent.client().local("/config/new0").value == "y")
            agent.override("--clear")
        self.assert_follows(agent)

    def test_the_store_is_behind_the_disk_cache(self):
        self.from_disk(new_writes=0)

    def test_the_store_is_ahead_of_the_disk_cache(self):
        self.from_disk(new_writes=2 * LOST_WRITES)

    def test_a_disk_cache_under_an_override(self):
        self.from_disk(2 * LOST_WRITES, "--put", "/config/own=1", "--note", "test")

    def test_a_restart_of_all_members_is_no_rollback(self):
        self.begin(size=3)
        agent = self.agent()
        watch = agent.client().watch("/config/")
        self.write_what_is_lost()
        self.kill_store()
        self.restart_store()
        last = self.store.put("/config/after", "1")
        self.assertEqual(len(watch.events(last)), LOST_WRITES + 1)
        self.assertNotIn("has diverged", agent.log)


class Epochs(RolledBack):
    def epoch(self, member, revision: int) -> int:
        client = self.client(member.client)
        return client.get("k", revision=revision, holdfast_epoch=True).body.holdfast_epoch

    def test_all_members_agree_also_after_a_restart(self):
        self.begin(size=3)
        first = self.store.put("/config/a", "1")
        before = self.epoch(self.member, first)
        self.kill_store()
        self.restart_store()
        second = self.store.put("/config/a", "2")
        self.assertEqual({self.epoch(one, first) for one in self.members}, {before})
        later = {self.epoch(one, second) for one in self.members}
        self.assertEqual(len(later - {0, before}), 1)
        self.assertEqual(len(later), 1)

    def test_the_same_write_in_the_same_term_has_a_new_epoch_after_a_rollback(self):
        self.begin()
        revision = self.store.put("/config/a", "1")
        before, term = self.epoch(self.member, revision), self.member.status()["raftTerm"]
        self.put_disks_back(self.images)
        self.assertEqual(self.store.put("/config/a", "1"), revision)
        self.assertEqual(self.member.status()["raftTerm"], term)
        self.assertNotIn(self.epoch(self.member, revision), (0, before))


class Backups(RolledBack):
    def backup(self) -> str:
        done = run("holdfastctl", self.endpoints(), "backup", self.folder / "backups")
        self.assertEqual(done.returncode, 0, done)
        return done.stdout + done.stderr

    def test_a_new_generation_begins_wherever_the_store_is(self):
        self.begin()
        for new_writes, why in ((1, "went back"), (LOST_WRITES, "rolled back"),
                                (2 * LOST_WRITES, "rolled back")):
            with self.subTest(new_writes):
                self.put_disks_back(self.images)
                self.write_what_is_lost()
                self.backup()
                self.put_disks_back(self.images)
                self.write_new_keys(new_writes)
                self.assertRegex(self.backup(), f"a new full backup: .*{why}")
                self.assertEqual(self.restored_contents(self.folder / "backups"),
                                 self.contents(self.member))
        done = run("holdfastctl", "snapshot", "restore", "--copy", self.folder / "backups", "--revision",
                   str(2 + LOST_WRITES), "--data-dir", self.folder / "ambiguous")
        self.assertIn("possibly from different histories", done.stderr)
        self.assertFalse((self.folder / "ambiguous").exists())

    def test_a_restart_is_continued_by_an_increment(self):
        self.begin()
        self.backup()
        self.snapshot_disks()
        self.write_new_keys(2)
        self.assertIn("-inc-", self.backup())

    def test_other_users_at_the_same_auth_revision_are_saved(self):
        self.begin()
        self.ctl("role", "add", "lost")
        self.backup()
        self.assertIn("nothing new", self.backup())
        self.put_disks_back(self.images)
        self.ctl("role", "add", "new")
        self.assertIn("-inc-", self.backup())
        self.put_disks_back(self.images)
        self.assertIn("no longer has the users", self.backup())


if __name__ == "__main__":
    main()
