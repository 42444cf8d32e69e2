#!/usr/bin/env python3
"""Checks that the last release's examples are changed only as the changelog tells users to."""

import re
import unittest

from ci.checkout import Checkout
from last_release.upgrade_steps import STEPS


class UpgradeSteps(unittest.TestCase):
    def test_each_is_in_the_newest_upgrade_notes(self):
        newest = (Checkout().root / "CHANGELOG.md").read_text("utf-8").split("\n## ")[1]
        notes = " ".join("".join(re.findall(r"(?ms)^### Upgrade notes\n(.*?)(?=^### |\Z)", newest)).split())
        self.assertEqual([step for step in STEPS if not step.note or step.note not in notes], [])


if __name__ == "__main__":
    unittest.main()
