#!/usr/bin/python3
"""Checks that the mirror's core sources use no thread, clock, file or application code."""

import re
import unittest
from pathlib import Path

CLIENT = Path(__file__).resolve().parents[2] / "client"
IMPURE = re.compile(r"\b(thread|mutex|Mutex|atomic|[Nn]ow\(|Sample\(|Random\w*|Scheduler|LastGood|"
                    r"DiskKeeper|Judge|Observer|MirrorImpl|AnyInvocable|fstream|LOG_\w+)(?!\w)")


def impure_words(source):
    return IMPURE.findall(re.sub(r"//.*", "", source.read_text()))


class PureCore(unittest.TestCase):
    def test_the_core_is_pure_and_the_shell_is_not(self):
        for source in (CLIENT / "core").iterdir():
            with self.subTest(source.name):
                self.assertEqual(impure_words(source), [])
        self.assertTrue(impure_words(CLIENT / "mirror/mirror_impl.cc"))


if __name__ == "__main__":
    unittest.main()
