#!/usr/bin/env python3
"""Tests the outcomes of the drills that use a staged prefix, but not their speed.

staged_drills_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd)
"""

import sys
import unittest

from bench.auth_process_test import BenchTest


class StagedDrills(BenchTest):
    def drill(self, done):
        """Returns the drill's report, and the value that it measured for each goal."""
        drill = self.report(done)["drills"][0]
        return drill, {goal["what"]: goal["measured"] for goal in drill["goals"]}

    def test_bad_changes_stop_and_good_ones_arrive(self):
        rollout = "drill rollout --correctness-only --mirrors 4 --step-time 2s --parts"
        rejected, crashed, good, november = self.together(
            [f"{rollout} rejected", f"{rollout} crash-restart", f"{rollout} good",
             "drill november-18 --correctness-only --without-etcd --bad-files 1"])

        drill, measured = self.drill(rejected)
        self.assertEqual(measured["rejected: processes that served the change"], "0 of 4")
        self.assertIn("300 features, at most 200", drill["notes"][0])

        drill, measured = self.drill(crashed)
        self.assertIn(measured["crash-restart: processes that crashed"], ("1 of 4", "2 of 4"))

        drill, measured = self.drill(good)
        self.assertIn("good: time until all serve the change", measured)

        drill, measured = self.drill(november)
        self.assertEqual(measured["staged: restarts of plain etcd consumers"], "0")
        self.assertEqual(measured["staged: good files that reached plain etcd consumers"], "1 of 1")
        self.assertIn("staged prefix: plain etcd client",
                      [row[0] for row in drill["tables"][1]["rows"]])
        self.assertEqual(measured["limit: oversized files whose writer got an error"], "1 of 1")
        self.assertEqual(measured["limit: restarts of all consumers"], "0")

    def test_a_flood_fails_no_other_write(self):
        drill, measured = self.drill(*self.together(["drill flood --correctness-only --duration 4s"]))
        self.assertEqual(measured["failed puts beside a limited prefix"], "0")
        self.assertEqual(len(drill["tables"][0]["rows"]), 4)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
