#!/usr/bin/env python3
"""Checks that examples_test.py detects a wrong example.

page_test.py BUILD_DIR
"""

import subprocess
import sys
import tempfile
import unittest

import lab
from page import ROOT, PageError, matches, scenes

BUILD = sys.argv.pop(1)


class ReadingTest(unittest.TestCase):
    def test_times_ids_and_sizes_may_differ(self):
        self.assertTrue(matches("8e9e05c52164694d  rev=3 age=4.2s 20 kB",
                                "a1b2c3d4e5f60718 rev=17 age=1m3s 1.5 MB\n"))
        self.assertTrue(matches("first\n...\nlast", "first\none\ntwo\nlast\n"))

    def test_words_values_and_extra_lines_may_not(self):
        self.assertFalse(matches("proof=proven", "proof=unknown"))
        self.assertFalse(matches("/limits\n200", "/limits\n0"))
        self.assertFalse(matches("OK", "warning: something\nOK"))
        self.assertFalse(matches("", "OK"))

    def test_a_command_may_span_lines(self):
        [scene] = scenes("```sh\nfor m in a b; do\n  echo\ndone\ncat <<E\nx\nE\nls \\\n -l\n```\n")
        self.assertEqual([step.line for step in scene.steps], [2, 5, 8])

    def test_a_block_cannot_escape_the_test_by_mistake(self):
        for page in ("```\nls\n```\n", "```bash\nls\n```\n", "<!-- not run -->\n```sh\nls\n```\n",
                     "<!-- gvien: cluster -->\n", "<!-- on: e -->\n```sh\nls\n```\n",
                     "```console\nls\n```\n", "```sh\nif true; then\n```\n", "<!-- exit: 1 -->\n"):
            with self.subTest(page), self.assertRaises(PageError):
                scenes(page)


@unittest.skipIf(lab.why_impossible(), "no lab can be made here")
class RunningTest(unittest.TestCase):
    def run_page(self, text):
        with tempfile.NamedTemporaryFile("w", suffix=".md") as page:
            page.write(text)
            page.flush()
            return subprocess.run([sys.executable, "-B", ROOT / "tests/manual/examples_test.py",
                                   BUILD, page.name], capture_output=True, text=True)

    def test_a_wrong_example_fails_and_names_its_line(self):
        for block in ("sh\nfalse; true", "sh\nfalse | cat", "console\n$ echo 1\n2"):
            with self.subTest(block):
                result = self.run_page(f"```{block}\n```\n")
                self.assertEqual(result.returncode, 1)
                self.assertIn("line 2, on a", result.stdout)

    def test_a_page_that_runs_nothing_fails(self):
        result = self.run_page("<!-- not run: a reason -->\n```sh\ntrue\n```\n")
        self.assertEqual(result.returncode, 1)
        self.assertIn("has no example to run", result.stdout)

    def test_machines_are_separate_and_the_host_is_read_only(self):
        result = self.run_page("```sh\ntouch /etc/only-a\nssh b test ! -e /etc/only-a\n"
                               "test ! -w /\ntest ! -w $SOURCE\n```\n")
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)


if __name__ == "__main__":
    unittest.main()
