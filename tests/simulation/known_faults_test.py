#!/usr/bin/env python3
"""Tests that the manual and the simulation agree on which guarantees are known to be broken."""

import re
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent


class KnownFaults(unittest.TestCase):
    def test_the_manual_lists_the_guarantees_that_have_expected_violations(self):
        expected = (HERE / "expected_violations.cc").read_text()
        page = (HERE.parents[1] / "docs/reference/guarantees.md").read_text()
        table = page.split("## Known faults")[1].split("\n#")[0]
        self.assertEqual(set(re.findall(r"(?m)^\| (G\d+) \|", table)), set(re.findall(r'\{"(G\d+)/', expected)))


if __name__ == "__main__":
    unittest.main()
