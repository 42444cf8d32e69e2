#!/usr/bin/env python3
"""Runs a few scripts through ctest as the real tests are run, and checks the report."""

import subprocess
import tempfile
import unittest
from pathlib import Path

from ci import results
from ci.checkout import Checkout
from last_release.prepare import PROJECT, configure

SCRIPTS = {
    "passes": "echo $TMPDIR && touch $TMPDIR/data && echo '[  SKIPPED ] Disk.Full (0 ms)'",
    "skips": "echo skipped: it needs root && exit 77",
    "fails": "echo evidence > $TMPDIR/log && echo FAIL: test_put && exit 1",
    "crashes": "kill -KILL $$",
}


class Runner(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (cls.folder / "CMakeLists.txt").write_text(PROJECT.format(root=Checkout().root) + "".join(
            f"holdfast_schedule_test({name} REAL_TIME . sh -c [[{script}]])\n"
            for name, script in SCRIPTS.items()))
        configure(cls.folder, cls.folder)
        subprocess.run(["ctest", "--output-junit", "out.xml"], cwd=cls.folder, capture_output=True)
        cls.results = {result.name: result for result in results.read(cls.folder / "out.xml")}

    def test_the_summary_names_skips_and_failures(self):
        summary = results.summary(list(self.results.values()))
        for words in ("Skipped in passes: Disk.Full", "Skipped: skips: it needs root",
                      "Failed: fails\n  FAIL: test_put", "Failed: crashes"):
            self.assertIn(words, summary)
        self.assertEqual(summary.count("Failed: "), 2)

    def test_only_the_files_of_a_failed_test_are_kept(self):
        self.assertFalse(Path(self.results["passes"].output.splitlines()[0]).exists())
        kept = self.folder / "Testing/failed"
        self.assertEqual(list(kept.glob("*/*")), [kept / "fails/log"])

    def test_weights_are_recorded_for_the_tests_that_passed(self):
        self.assertRegex(self.results["passes"].output, r"(?m)^CPU seconds: \S+ \+ \S+$")
        file = self.folder / "weights"
        file.write_text("fails 5 50\nwaits 1 1\n")
        waits = results.Result("waits", "passed", 20, "CPU seconds: 1.500 + 0,500\n")
        results.record_weights([waits, self.results["fails"]], file)
        self.assertEqual([line.split() for line in file.read_text().splitlines()[1:]],
                         [["fails", "5", "50"], ["waits", "20", "10"]])


if __name__ == "__main__":
    unittest.main(verbosity=2)
