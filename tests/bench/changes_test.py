#!/usr/bin/env python3
"""Tests what `holdfast-bench changes` and the Python phase of `mirror` report, but not the speed.

changes_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd, holdfastctl)
"""

import os
import sys
import unittest
from pathlib import Path
from unittest import mock

from bench.auth_process_test import BIN, BenchTest, bench


class Changes(BenchTest):
    def test_every_goal_is_measured(self):
        words = f"changes --keys 2000 --files 150,10001 --runs 1 --pairs 1 --slices 1 --before {BIN}/holdfastd"
        report = self.report(bench(words, self.folder))
        self.assertEqual([(goal["table"], goal["metric"]) for goal in report["goals"]],
                         [(when, what) for when in ("at once", "much later")
                          for what in ("history", "rollback", "longest_put")]
                         + [("apply, 150 files", what) for what in ("first", "unchanged")]
                         + [(f"notes, {api} puts", "with_to_without") for api in ("native", "unary")])
        self.assertNotIn("not measured", [goal["verdict"] for goal in report["goals"]])
        self.assertIn("apply, 10001 files", report["sides"]["holdfast"]["runs"][0]["tables"])

    def test_an_apply_that_changes_nothing_is_not_timed(self):
        done = bench("changes --parts apply --files 5 --holdfastctl /bin/true", self.folder)
        self.assertEqual(done.returncode, 1)
        self.assertIn("did not print ': 5 keys added'", done.stdout)

    def test_python_callbacks_are_timed(self):
        words = ("mirror --local 1 --runs 1 --keys 100 --mirrors 1 --large 0 --disk-bytes 0 "
                 "--rate 100 --warmup 0s --duration 250ms --python ")
        with mock.patch.dict(os.environ, PYTHONPATH=str(Path(__file__).parents[2] / "client/python"),
                             HOLDFAST_LIBRARY=str(BIN.parent / "client/libholdfast.so")):
            good, bad = self.together([words + sys.executable, words + "/bin/false"])
        table = self.report(good)["sides"]["holdfast"]["runs"][0]["tables"]["python"]
        self.assertEqual(table["callbacks"]["value"], 5)
        self.assertTrue(0 < table["after_update_p50"]["value"] <= table["p50"]["value"])
        self.assertEqual(bad.returncode, 1)
        self.assertIn("/bin/false failed", bad.stdout)

    def test_revision_metadata_has_no_goals_without_a_baseline(self):
        done = bench("changes --parts notes", self.folder)
        self.assertNotIn("goals", self.report(done))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
