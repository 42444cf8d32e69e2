#!/usr/bin/env python3
"""Tests `holdfastctl apply` as a CI job uses it on a staged prefix.

ci_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast_c)
"""

import json

from agent.agents import main
from harness.waiting import PATIENCE, eventually
from server.rollouts.staged import Staged

REFUSED, USAGE = 5, 2


class Job(Staged):
    def write(self, **files):
        for name, text in files.items():
            (path := self.folder / "source" / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)

    def apply(self, *options, code=0, keys="/config/"):
        return self.ctl("apply", keys, "source", "--prune", "--yes", *options, code=code)

    def start_apply(self, *options):
        return self.spawn("apply", "/config/", "source", "--prune", "--yes", *options)


class Waiting(Job):
    def test_it_waits_for_the_watch_also_of_an_earlier_run(self):
        self.stage()
        self.mirror()
        self.write(a="new")
        first = self.start_apply("--wait-for-watch")
        eventually(lambda: self.stored() == "new")
        second = self.start_apply("--wait-for-watch")
        self.assertTrue(any("reverted if" in line for line in iter(second.stdout.readline, "")))
        self.assertEqual((first.poll(), second.poll()), (None, None))
        self.ctl("rollout", "confirm", "/config/")
        self.assertEqual((first.wait(PATIENCE), second.wait(PATIENCE)), (0, 0))
        self.apply("--wait-for-watch", "--no-wait", code=USAGE)

    def test_a_revert_or_an_undo_during_the_watch_fails_it(self):
        self.stage()
        self.mirror()
        for value in "halted", "undone":
            self.write(a=value)
            job = self.start_apply("--wait-for-watch")
            eventually(lambda: self.stored() == value)
            if value == "undone":
                self.ctl("undo", str(self.rollout()["committed_revision"]), "/config/", "--yes")
            self.ctl("rollout", "confirm" if value == "undone" else "halt", "/config/")
            self.assertEqual(job.wait(PATIENCE), REFUSED)

    def test_a_repeated_proposal_joins_the_waiting_one(self):
        self.stage()
        self.propose("first")
        self.write(a="second", b="1")
        ids = [self.apply("--no-wait", "-w", "json") for _ in range(2)]
        self.assertEqual(ids[0], ids[1])
        self.write(b="2")
        self.assertNotEqual(self.apply("--no-wait", "-w", "json"), ids[0])

    def test_a_repetition_replaces_a_proposal_that_is_accepted_or_cannot_start(self):
        self.stage()
        self.propose("first")

        def propose(*options):
            return self.ctl("put", "--staged", "--no-wait", "/config/b", "1", "-w", "json", *options)

        accepted, plain = propose("--accept"), propose()
        self.assertNotEqual(accepted, plain)
        # Unlike holdfastctl, a push through the plain API leaves the waiting proposal alone.
        self.store.ask("Put", key=b"/config/b", value=b"2", holdfast_push=b"now")
        self.assertNotEqual(propose(), plain)


class DryRuns(Job):
    def assert_refused(self, words, *options, keys="/config/"):
        revision = self.store.get("/config/a").revision
        self.assertIn(words, self.apply("--dry-run", *options, code=REFUSED, keys=keys))
        self.assertIn(words, self.ctl("apply", keys, "source", "--prune", "--dry-run", *options, code=REFUSED))
        self.assertEqual(self.store.get("/config/a").revision, revision)
        self.apply(*options, code=REFUSED, keys=keys)

    def test_limits_and_sizes(self):
        self.start_store()
        self.write(**{f"old/{number}": "x" for number in range(12)})
        self.apply()
        self.ctl("rule", "limit", "/config/", "--max-value-bytes=1K", "--max-delete=30%",
                 "--max-growth=2")
        self.write(small="x" * 1000)
        self.apply("--dry-run")
        self.assert_refused("add --accept", "--exclude=old")
        self.apply("--dry-run", "--exclude=old", "--accept")
        self.write(large="x" * 2000)
        self.assert_refused("in one value")
        self.write(large="x" * 1_600_000)
        self.assert_refused("--max-request-bytes", keys="/other/")

    def test_a_proposal_for_an_ordinary_prefix(self):
        self.start_store()
        self.write(a="new")
        self.assert_refused("staged", "--staged")

    def test_what_a_staged_prefix_refuses(self):
        self.stage()
        self.write(a="halted")
        self.apply("--dry-run")
        self.apply("--no-wait")
        self.ctl("rollout", "halt", "/config/")
        self.assert_refused("was stopped in rollout")
        self.apply("--dry-run", "--retry")
        self.apply("--dry-run", "--push=now")
        self.propose("first")
        self.ctl("put", "--staged", "--no-wait", "/config/other/b", "1")
        self.assert_refused("already waiting", keys="/config/web/")

    def test_a_source_that_reaches_into_a_staged_prefix(self):
        self.stage()
        self.write(**{"config/a": "new"})
        self.assertIn("/config/ is staged",
                      self.ctl("apply", "/", "source", "--dry-run", "--yes", code=REFUSED))


class Teams(Job):
    def test_a_job_with_a_part_of_the_prefix_proposes_and_a_reader_may_check(self):
        self.stage()
        for line in ("user add root:r", "user add ci:c", "user add pr:p", "role add ci", "role add pr",
                     "role grant-permission ci readwrite /config/web/ --prefix",
                     "role grant-permission pr read /config/web/ --prefix",
                     "user grant-role ci ci", "user grant-role pr pr", "auth enable"):
            self.ctl(*line.split())
        self.write(a="new")
        self.assertIn("may not write", self.apply("--user=pr:p", "--dry-run", keys="/config/web/"))
        self.assertIn("may not push",
                      self.apply("--user=ci:c", "--dry-run", "--push=now", keys="/config/web/"))
        self.assertNotIn("is staged:", self.ctl("--user=ci:c", "rollout", "status"))
        self.assertIn("Proposed as rollout", self.apply("--user=ci:c", "--no-wait", keys="/config/web/"))


class Sources(Job):
    def test_old_files_do_not_reverse_an_undo_or_a_push(self):
        self.start_store()
        for value in "1", "2":
            self.write(a=value)
            result = json.loads(self.apply("-w", "json"))
        self.ctl("undo", str(result["revision"]), "/config/", "--yes")
        self.write(b="1")
        self.assertIn("reverse the undo of /config/a", self.apply(code=REFUSED))
        self.ctl("put", "--push=incident", "/config/a", "3")
        for value in "1", "2":
            self.write(a=value)
            self.assertIn("reverse the push", self.apply("--dry-run", code=REFUSED))
        self.write(a="4")
        self.apply()
        for words in ("put", "/config/c", "1"), ("del", "/config/b"):
            self.ctl(*words, "--push=incident")
            self.assertIn(words[1], self.apply(code=REFUSED).splitlines()[-1])
            self.apply("--retry")

    def test_one_key_of_a_large_undo_is_not_reversed_either(self):
        self.start_store()
        names = [f"k{number:02}" for number in range(30)]
        for value in "1", "2":
            self.write(**dict.fromkeys(names, value))
            result = json.loads(self.apply("-w", "json"))
        self.ctl("undo", str(result["revision"]), "/config/", "--yes")
        self.write(**dict.fromkeys(names[:-1], "3"))
        self.assertIn("reverse the undo of /config/k29", self.apply(code=REFUSED))
        self.write(k29="1")
        self.apply("--refuse-reversal")

    def test_files_can_be_excluded(self):
        self.start_store()
        self.write(**dict.fromkeys(("a", "README.md", "sub/x.md", "sub/b", "b", "ci/job", "sub/ci"), "1"))
        (self.folder / "source/ci/link").symlink_to("/nowhere")
        self.ctl("apply", "--exclude", "*.md", "--exclude", "/b", "--exclude", "ci/", "/config/",
                 "source", "--yes")
        self.assertEqual(set(self.store.get("/config/").values),
                         {"/config/a", "/config/sub/b", "/config/sub/ci"})
        self.ctl("apply", "/config/", "source/a", "--format=env", "--exclude=a", code=USAGE)


if __name__ == "__main__":
    main()
