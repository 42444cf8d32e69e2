#!/usr/bin/env python3
"""Tests how the levels of checks run their steps and report on them."""

import contextlib
import io
import os
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from ci.steps import Step, main

SKIPS_A_TEST = """mkdir -p build/Testing; echo '<testcase name="ui" status="notrun" time="1">
<skipped message="SKIP_RETURN_CODE=77"/></testcase>' > build/Testing/results.xml"""


class Steps(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ, HOLDFAST_BUILD_DIR="build"))

    def run_ci(self, steps, *arguments, code=0):
        with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(out):
            self.assertEqual(main({"push": steps, "release": steps}, self.root, list(arguments)),
                             code, out.getvalue())
        return " ".join(out.getvalue().split())

    def test_it_goes_on_after_a_failure_and_names_the_skipped_tests(self):
        self.assertRegex(self.run_ci([Step("a", "false"), Step("b", SKIPS_A_TEST)], code=1),
                         r"Skipped: b/ui .* a FAILED \d+ false b passed .* 1 passed, 1 failed$")

    def test_it_runs_only_the_named_steps_and_a_list_runs_none(self):
        steps = [Step("a", "touch a"), Step("b", "touch b")]
        self.assertEqual(self.run_ci(steps, "--list"), "a touch a b touch b")
        self.run_ci(steps, "b")
        self.assertEqual(os.listdir(self.root), ["b"])

    def test_a_skipped_test_fails_the_release_check(self):
        self.assertIn("every test must run, but ui was skipped",
                      self.run_ci([Step("a", SKIPS_A_TEST)], "--level", "release", code=1))

    def test_an_unknown_step_is_refused(self):
        for name in ("fuz", ""):
            self.assertIn("is not one of the steps: fuzz",
                          self.run_ci([Step("fuzz", "true")], name, code=2))


if __name__ == "__main__":
    unittest.main(verbosity=2)
