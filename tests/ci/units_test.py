#!/usr/bin/env python3
"""Tests that `./dev build` runs CMake after an edit only if two sources of a unit then clash."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from ci.checkout import Checkout

PROJECT = """cmake_minimum_required(VERSION 4.4)
project(small LANGUAGES CXX)
file(APPEND ${PROJECT_SOURCE_DIR}/runs x)
include_directories(.)
add_library(small STATIC a.cc b.cc)
include(cmake/units.cmake)
"""


class Units(unittest.TestCase):
    def test_only_a_clash_runs_cmake_again(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copy(Checkout().root / "dev", folder)
        for name in ("cmake", "deps"):
            shutil.copytree(Checkout().root / name, folder / name)
        (folder / "CMakeLists.txt").write_text(PROJECT)
        (folder / "a.cc").write_text("\nconstexpr int kPoll = 1;\n")
        for definition, code, runs in (("kWait = 1", 0, 1), ("kRetry = 2", 0, 1),
                                       ("kRetry = typo", 1, 1), ("kPoll = 2", 0, 2)):
            (folder / "b.cc").write_text(f"\nconstexpr int {definition};\n")
            done = subprocess.run(["./dev", "--system", "build"], cwd=folder, text=True,
                                  env={"PATH": os.environ["PATH"]}, capture_output=True)
            self.assertEqual((done.returncode, len((folder / "runs").read_text())), (code, runs),
                             f"{definition}\n{done.stdout}{done.stderr}")


if __name__ == "__main__":
    unittest.main(verbosity=2)
