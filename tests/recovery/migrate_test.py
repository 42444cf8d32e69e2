#!/usr/bin/env python3
"""Tests how `holdfastctl migrate` handles revisions (docs/run/from-etcd.md).

The fixture's store is the source of each migration.
"""

from agent.agents import holdfastctl, main, run
from harness.programs import NEW
from recovery.operators import REFUSED, OperatorTest

FINISH = ("--until-caught-up", "--verify", "--finish")
REQUEST_BYTES_MAX = 1536 * 1024


class Migrate(OperatorTest):
    def begin(self, *target_flags: str) -> None:
        self.start_store(1)
        self.target = self.new_member("target")
        self.target.start(NEW, *target_flags)
        self.target.await_ready()
        self.moved = self.client(self.target.client)

    def migrate(self, *words: str, code: int = 0) -> str:
        done = run("holdfastctl", self.endpoints(self.target), "migrate", "--from",
                   self.member.client, *words)
        self.assertEqual(done.returncode, code, done)
        return done.stderr

    def test_a_watch_from_a_revision_of_the_source_is_canceled_as_compacted(self):
        self.begin()
        last = [self.store.put("/config/a", str(i)) for i in range(50)][-1]
        self.migrate(*FINISH)
        for _ in range(2):
            self.assertGreater(self.moved.put("/config/b", "1"), last)
            stream = self.moved.watches()
            stream.ask("/config/", start_revision=last + 1)
            self.assertGreater(stream.canceled().compact_revision, last + 1)
            self.target.kill()
            self.target.start()
            self.target.await_ready()
            self.moved = self.client(self.target.client)
        self.assertEqual(self.contents(self.target), {"/config/a": "49", "/config/b": "1"})

    def test_a_store_that_is_ahead_keeps_its_history_when_it_takes_a_prefix(self):
        self.begin()
        self.store.put("/config/a", "1")
        first = [self.moved.put("/other", str(i)) for i in range(5)][0]
        self.migrate("--prefix", "/config/", *FINISH)
        self.assertEqual(self.moved.get("/other", revision=first).value, "0")

    def test_an_unreachable_member_does_not_hold_up_the_migration(self):
        self.begin()
        self.store.put("/config/a", "1")
        self.target.call("cluster/member/add", peerURLs=["http://" + self.address()], isLearner=True)
        self.migrate(*FINISH)
        self.assertGreater(self.moved.get("/config/a").revision, 100)

    def test_a_user_without_the_role_root_must_keep_the_revision(self):
        self.begin()
        for words in (("user", "add", "root:sesame-r"), ("user", "add", "mover:sesame-m"),
                      ("role", "add", "all"), ("user", "grant-role", "mover", "all"),
                      ("role", "grant-permission", "all", "readwrite", "", "--prefix"),
                      ("auth", "enable")):
            holdfastctl(self.endpoints(self.target), *words)
        token = self.target.call("auth/authenticate", name="mover", password="sesame-m")["token"]
        self.moved = self.client(self.target.client, token)
        self.store.put("/config/a", "1")
        words = ("--user=mover:sesame-m", *FINISH)
        self.assertIn("permission denied", self.migrate(*words, code=REFUSED))
        self.assertIn("resuming", self.migrate(*words, "--bump-revision=0"))
        self.assertIn("already has 1 keys", self.migrate(*words, code=REFUSED))
        self.assertLess(self.moved.get("/config/a").revision, 100)

    def test_a_value_just_under_the_limit_is_moved(self):
        self.begin()
        self.store.put("/config/a", "1")
        self.store.put("/config/large", "x" * (REQUEST_BYTES_MAX - 40))
        self.store.put("/config/z", "1")
        self.assertIn("3 keys equal", self.migrate(*FINISH))

    def test_a_value_above_the_limit_is_named(self):
        self.begin("--max-request-bytes=100000")
        self.store.put("/config/large", "x" * 200_000)
        self.assertRegex(self.migrate(*FINISH, code=REFUSED), '"/config/large".*--max-request-bytes')

    def test_a_source_that_was_rolled_back_is_refused(self):
        self.begin()
        self.store.put("/config/a", "1")
        images = self.snapshot_disks()
        self.store.put("/config/lost", "1")
        self.migrate("--until-caught-up")
        self.snapshot_disks()
        self.store.put("/config/lost", "2")
        self.migrate("--until-caught-up")
        self.put_disks_back(images)
        for i in range(5):
            self.assertIn("no longer has the history",
                          self.migrate("--until-caught-up", "--finish", code=REFUSED))
            self.store.put("/config/new", str(i))


if __name__ == "__main__":
    main()
