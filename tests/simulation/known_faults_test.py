#!/usr/bin/env python3
"""Tests that the manual describes each violation that the simulation expects."""

import re
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent

# Each expected violation, with the words that describe it under "Known faults" in the manual.
WORDS = {
    "G9/harmful-change-is-committed/mirror-holds-updates": "cannot try it at that time",
    "G9/harmful-change-is-committed/read-at-start": "reads it only at its start",
    "G9/harmful-change-stays/few-failures": "one crash or hang does not revert it",
    "G9/harmful-change-stays/mirror-holds-updates": "cannot try it at that time",
    "G9/harmful-change-stays/read-at-start": "reads it only at its start",
    "G10/harmless-change-fails/after-hang": "the lack of a working reader",
    "G10/harmless-change-fails/after-three-harmful-changes": "after three harmful changes",
    "G10/harmless-change-fails/failing-job": "a job that fails at random",
    "G10/harmless-change-fails/no-reader": "the lack of a working reader",
    "G10/harmless-change-fails/repeated-restarts": "repeated restarts",
    "G10/harmless-change-fails/repeats-stopped-change": "then refused as failed",
    "G10/harmless-change-fails/stored-data-harms": "the lack of a working reader",
}


class KnownFaults(unittest.TestCase):
    def test_every_expected_violation_has_its_words(self):
        expected = (HERE / "expected_violations.cc").read_text()
        self.assertEqual(set(re.findall(r'\{"(G\d+/[^"]*)"', expected)), WORDS.keys())

    def test_the_manual_has_these_words_and_no_other_guarantee(self):
        page = (HERE.parents[1] / "docs/reference/guarantees.md").read_text()
        table = page.split("## Known faults")[1].split("\n#")[0]
        self.assertEqual(set(re.findall(r"(?m)^\| (G\d+) \|", table)),
                         {name.split("/")[0] for name in WORDS})
        for name, words in WORDS.items():
            self.assertRegex(table, rf"(?m)^\| {name.split('/')[0]} \| .*{words}", name)


if __name__ == "__main__":
    unittest.main()
