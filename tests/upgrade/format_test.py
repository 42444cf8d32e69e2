#!/usr/bin/env python3
"""Tests the upgrade of real members to store format 3, and damaged segments.

See docs/internals/store.md.

format_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
The cases with earlier releases need HOLDFAST_OLD_RELEASES (see tests/harness/programs.py).
"""

import shutil
import subprocess
from pathlib import Path

from harness.members import KEY, Member, Refusal
from harness.programs import (KEEP_FORMAT, NEW, RELEASE_0_5, RELEASE_0_12, RELEASE_0_14,
                              needs_old_releases, old_program)
from harness.waiting import PATIENCE, eventually
from peers.under_load import STEADY, ClusterUnderLoad, main

RAISED = "the store has format 3 from now on"
TOO_OLD = "is too old for this cluster"


def segments(member: Member) -> list[Path]:
    return sorted(member.data.glob("db/*/*.history"))


def holdfastctl(member: Member, *words) -> subprocess.CompletedProcess:
    command = [NEW.with_name("holdfastctl"), f"--endpoints={member.client}",
               f"--timeout={PATIENCE}s", *words]
    return subprocess.run(command, env={}, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          timeout=2 * PATIENCE, check=False)


def store_format(member: Member) -> int:
    return int(member.metrics()["holdfast_store_format"])


class FormatCluster(ClusterUnderLoad):
    def restart(self, member, program=NEW, *flags):
        member.stop()
        member.start(program, *flags)
        self.settle()

    def await_format_3(self):
        eventually(lambda: all(store_format(member) == 3 for member in self.members))

    def await_blocked_by(self, words):
        """Waits until the leader, whichever member that is, logs why the store keeps format 2."""
        eventually(lambda: any(f"agrees to format 3: {words}" in member.log for member in self.members))
        self.assertEqual({store_format(member) for member in self.members if member.program == NEW}, {2})

    def put(self, value):
        return self.members[0].put(value)


class ThisRelease(FormatCluster):
    def test_one_member_blocks_the_format_and_the_history_migrates_once_it_agrees(self):
        self.flags.append(KEEP_FORMAT)
        a, b, c = self.found(NEW, NEW, NEW)
        self.writers.start(self.members)
        revisions = {"before": self.put("before")}
        for member in self.members:
            member.flags.remove(KEEP_FORMAT)
        self.restart(a)
        self.restart(b)
        c.stop()
        a.await_ready()  # From here on, another member is the leader.
        c.start(NEW, KEEP_FORMAT)
        self.await_blocked_by("restart c (")
        self.assertFalse(segments(a))

        self.restart(c)
        self.await_format_3()
        revisions["after"] = self.put("after")
        b.kill()
        b.start(NEW, KEEP_FORMAT)
        self.settle()
        for member in self.members:
            self.assertEqual({value: member.get(revision=revision) for value, revision in revisions.items()},
                             {"before": "before", "after": "after"})
            history = member.call("holdfast/change/history", prefix=KEY)["revisions"]
            self.assertEqual([int(one["revision"]) for one in history[:2]], [revisions["after"], revisions["before"]])
            self.assertTrue(all(one["note"]["at_ms"] for one in history))
            self.assertTrue(segments(member))
            self.assertEqual(member.identity()["format"], 2, "it says nothing of users")
        self.restart(b, NEW, KEEP_FORMAT)
        b.await_log("--store-format 2 has no effect")
        self.verify_history()

    def test_the_flag_of_one_member_blocks_every_feature_on_every_member(self):
        source = self.new_member("source")
        source.start()
        source.await_ready()
        source.put("migrated")
        features = (("put", "/expiring", "v", "--ttl=1h"),
                    ("put", "/labelled", "v", "--metadata=m"),
                    ("migrate", "--from", source.client, "--force", "--until-caught-up", "--finish",
                     "--bump-revision=1000"),
                    ("rule", "set", "/staged/", "--staged"))

        def assert_refused(members, advice):
            for member in members:
                for words in features:
                    done = holdfastctl(member, *words)
                    self.assertEqual(done.returncode, 5, done)
                    self.assertRegex(done.stderr, advice)
            self.assertEqual({store_format(member) for member in members}, {2})

        self.flags += [KEEP_FORMAT, STEADY]
        [a] = self.found(NEW)
        self.flags.remove(KEEP_FORMAT)
        for name in "bc":
            self.add(name=name).start()
            self.settle()
        _, b, c = self.members
        without_flag = r"restart a \(\w+\) without --store-format=2"
        assert_refused(self.members, without_flag)  # Member a is the leader.
        a.call("maintenance/transfer-leadership", targetID=b.id())
        a.stop()
        assert_refused([b, c], r"start or remove a \(")
        self.restart(a)
        assert_refused(self.members, without_flag)  # Member a is a follower.

        a.flags.remove(KEEP_FORMAT)
        self.restart(a)
        for words in features:
            done = holdfastctl(a, *words)
            self.assertEqual(done.returncode, 0, done)
        self.assertEqual(store_format(a), 4)
        self._verified = True

    def test_a_member_with_the_flag_restores_no_backup_of_a_later_format(self):
        [a] = self.found(NEW)
        for name, words, reason in (("expiry", ("put", "/k", "v", "--ttl=1h"), "an expiry"),
                                    ("rule", ("rule", "set", "/s/", "--staged"), "rules")):
            member, backup = self.new_member(name), self.folder / f"{name}.backup"
            member.flags.append(f"--initial-cluster={name}={member.peer}")
            restore = ("snapshot", "restore", "--copy", backup, "--data-dir", member.data, "--name", name,
                       "--initial-advertise-peer-urls", member.peer, *member.flags)
            for step in (words, ("snapshot", "save", backup), restore):
                done = holdfastctl(a, *step)
                self.assertEqual(done.returncode, 0, done)
            member.launch(NEW, KEEP_FORMAT)
            self.assertNotEqual(member.exit_code(), 0)
            self.assertRegex(member.log, f"{reason}.*--store-format=2.*'{name}'")
            member.start()
            member.await_ready()
            self.assertEqual(member.get(), "secret")
        self._verified = True

    def test_an_unreachable_member_blocks_the_format_and_gets_segments_by_snapshot(self):
        self.flags.append(KEEP_FORMAT)
        [a] = self.found(NEW)
        self.flags.clear()
        late = self.add(learner=True)
        a.flags.remove(KEEP_FORMAT)
        a.stop()
        a.start()
        a.await_log(f"agrees to format 3: start or remove {late.peer}")
        first = self.put("first")
        late.start()
        self.await_format_3()
        self.force_log_truncation(a, away=late)
        late.start()
        late.await_log("receiving a snapshot")
        self.await_applied(self.put("last"), late)
        self.assertEqual(late.get(revision=first, serializable=True), "first")
        self.assertEqual(store_format(late), 3)
        self._verified = True

    def test_a_segment_that_is_missing_cut_foreign_or_flipped_is_named_and_repaired(self):
        a, b, c = self.found(NEW, NEW, NEW)
        self.await_format_3()
        first = self.put("first")
        self.put("second")
        self.writers.start([a, b])

        def flip(path):
            damaged = bytearray(path.read_bytes())
            damaged[damaged.index(b"first")] ^= 1
            path.write_bytes(damaged)

        for damage, words in ((Path.unlink, "is missing"),
                              (lambda path: path.write_bytes(path.read_bytes()[:60]), "is cut short"),
                              (lambda path: shutil.copy(segments(a)[0], path), "is of another store"),
                              (flip, "fails its checksum")):
            with self.subTest(words):
                self.assertEqual(c.get(revision=first), "first")
                c.stop()
                path = segments(c)[0]
                damage(path)
                c.start()
                if damage is flip:
                    with self.assertRaises((Refusal, OSError)):
                        c.get(revision=first)
                    self.assertNotEqual(c.exit_code(), 0)
                    self.assertRegex(c.log, f"{path} bytes .*{words}")
                    c.start()
                else:
                    self.assertRegex(c.log, f"{path}.*{words}")
                self.settle()
                self.assertEqual(c.get(revision=first), "first")
        self.writers.start([c])
        self.verify_history()


@needs_old_releases
class WithTheOldRelease(FormatCluster):
    def test_the_old_format_is_written_until_the_last_member_is_upgraded(self):
        old = old_program(RELEASE_0_5)
        a, b, c = self.found(old, old, old)
        self.writers.start(self.members)
        first = self.put("first")
        self.restart(a)
        self.restart(b)
        self.restart(c, old)
        self.await_blocked_by("upgrade c (")
        self.restart(a, old)
        self.restart(a)
        self.restart(c)
        self.await_format_3()
        self.put("later")
        self.assertEqual({member.get(revision=first) for member in self.members}, {"first"})

        c.kill()
        c.launch(old)
        self.assertEqual(c.exit_code(), 1)
        self.assertIn("written by a newer format", c.log)
        c.start()
        late = self.add(learner=True)
        late.launch(old)
        late.await_log("the data has level 4): upgrade it")
        late.kill()
        a.call("cluster/member/remove", ID=self.learner_id(a))
        self.members.remove(late)
        self.verify_history()

    def test_a_backup_that_an_earlier_release_has_written_is_restored(self):
        for release in RELEASE_0_5, RELEASE_0_12, RELEASE_0_14:
            with self.subTest(release):
                old, = self.new_cluster([release])
                self.start_members(old_program(release))
                old.put(release)
                backup = self.folder / f"{release}.hfb"
                saved = holdfastctl(old, "snapshot", "save", backup)
                self.assertEqual(saved.returncode, 0, saved.stderr)
                old.stop()
                new, = self.new_cluster([f"restored-{release}"])
                restored = holdfastctl(new, "snapshot", "restore", backup, "--copy", "--data-dir", new.data,
                                       "--name", new.name, self.initial_cluster_flag(),
                                       "--initial-advertise-peer-urls", new.peer)
                self.assertEqual(restored.returncode, 0, restored.stderr)
                self.start_members()
                self.assertEqual(new.get(), release)
                new.stop()
        self._verified = True

    def learner_id(self, asked):
        return next(one["ID"] for one in asked.call("cluster/member/list")["members"] if one.get("isLearner"))

    def test_a_member_downgraded_after_confirming_the_format_gets_no_data(self):
        self.flags.append(KEEP_FORMAT)
        a, _, c = self.found(NEW, NEW, NEW)
        self.assertEqual(c.get(), "secret")
        c.stop()
        early = shutil.copytree(c.data, self.folder / "early")
        c.start()
        for member in self.members:
            member.flags.remove(KEEP_FORMAT)
            self.restart(member)
        c.await_log(RAISED)
        a.put("later")
        c.stop()
        c.data = early  # As if it had confirmed the new format and then received nothing more.
        c.start(old_program(RELEASE_0_5))
        c.await_log(TOO_OLD)
        self.assertEqual(c.get(serializable=True), "secret")
        self._verified = True


if __name__ == "__main__":
    main()
