#!/usr/bin/env python3
"""Tests that a packager can configure the build without the libraries of the tests.

presets_test.py [CMAKE OPTION...]
"""

import subprocess
import sys
import tempfile
import unittest

from ci.checkout import Checkout


class WithoutTests(unittest.TestCase):
    def output(self, *command):
        done = subprocess.run(command, cwd=Checkout().root, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def test_the_default_target_has_the_programs_and_nothing_of_the_tests(self):
        build = self.enterContext(tempfile.TemporaryDirectory())
        self.output("cmake", "--preset=no-tests", "-B", build, *sys.argv[1:],
                    "-DCMAKE_DISABLE_FIND_PACKAGE_GTest=ON",
                    "-DCMAKE_DISABLE_FIND_PACKAGE_benchmark=ON")
        commands = self.output("ninja", "-C", build, "-t", "commands")
        for name in ("bin/holdfastd", "bin/holdfastctl", "bin/holdfast-agent", "bin/holdfast-bench",
                     "client/libholdfast.so"):
            self.assertTrue(f" -o {name}" in commands, name)
        self.assertNotRegex(commands, r" -o tests/|-lgtest|libgtest|libbenchmark")


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1], verbosity=2)
