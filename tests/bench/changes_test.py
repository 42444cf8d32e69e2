#!/usr/bin/env python3
"""holdfast-bench changes: what is reported, not how fast it was.

changes_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd)
"""

import sys
import unittest

from auth_process_test import BIN, BenchTest, bench


class Changes(BenchTest):
    def test_every_goal_has_its_figure(self):
        words = f"changes --keys 2000 --runs 1 --pairs 1 --slices 1 --before {BIN}/holdfastd"
        report = self.report(bench(words, self.folder))
        self.assertEqual([(goal["table"], goal["metric"]) for goal in report["goals"]],
                         [(when, what) for when in ("at once", "much later")
                          for what in ("history", "rollback", "longest_put")]
                         + [(f"notes, {api} puts", "with_to_without") for api in ("native", "unary")])

    def test_notes_are_not_measured_against_nothing(self):
        done = bench("changes --parts notes", self.folder)
        self.assertNotIn("goals", self.report(done))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
