#!/usr/bin/python3
"""Checks that the mirror's core sources use no thread, clock, file or application code."""

import re
import unittest
from pathlib import Path

MIRROR = Path(__file__).resolve().parents[2] / "client/mirror"
PARTS = ["approval_tracker", "guards", "override_layer", "probation", "quarantine",
         "rollout_participant", "snapshot_history"]
IMPURE = re.compile(r"\b(thread|mutex|Mutex|atomic|[Nn]ow\(|Sample\(|Random\w*|Scheduler|LastGood|"
                    r"DiskKeeper|Judge|Observer|MirrorImpl|AnyInvocable|fstream|LOG_\w+)(?!\w)")


def impure_words(source):
    return IMPURE.findall(re.sub(r"//.*", "", source.read_text()))


class PureCore(unittest.TestCase):
    def test_the_core_is_pure_and_the_shell_is_not(self):
        sources = [MIRROR / f"{part}.{suffix}" for part in PARTS for suffix in ("h", "cc")]
        for source in sources + list((MIRROR / "core").iterdir()):
            with self.subTest(source.name):
                self.assertEqual(impure_words(source), [])
        self.assertTrue(impure_words(MIRROR / "mirror_impl.cc"))


if __name__ == "__main__":
    unittest.main()
