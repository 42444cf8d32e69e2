#!/usr/bin/env python3
"""Tests how release.py finds the last release's server, in a copy that has no git history."""

import lzma
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from ci.checkout import Checkout

SERVER = b"#!/bin/sh\necho holdfastd 1.2.3\n"


class WithoutHistory(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ("tests/ci", "tests/last_release"):
            shutil.copytree(Checkout().root / name, self.folder / name)

    def get(self, named):
        return subprocess.run([sys.executable, "-B", "tests/last_release/release.py", "build"], cwd=self.folder, text=True, capture_output=True,
                              env={"PATH": os.environ["PATH"], "PYTHONPATH": "tests", "HOLDFAST_LAST_RELEASE": str(named)})

    def test_the_variable_names_a_plain_or_a_compressed_program(self):
        for name, content in (("plain", SERVER), ("packed.xz", lzma.compress(SERVER))):
            (self.folder / name).write_bytes(content)
            (self.folder / name).chmod(0o755)
            done = self.get(self.folder / name)
            self.assertEqual((done.returncode, done.stdout.splitlines()[-1:]), (0, ["holdfastd 1.2.3"]), done.stderr)

    def test_without_a_program_it_fails_and_names_the_variable(self):
        for named, advice in (("", "git fetch --unshallow"), (self.folder / "missing", "path of a file"),
                              ("tests/ci/run_test.sh", "absolute")):
            done = self.get(named)
            self.assertEqual(done.returncode, 1, named)
            self.assertIn("HOLDFAST_LAST_RELEASE", done.stderr)
            self.assertIn(advice, done.stderr)


if __name__ == "__main__":
    unittest.main()
