#!/usr/bin/env python3
"""Tests that clones share the compiler cache, and that none depends on the files of another."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from ci.checkout import Checkout

PROJECT = """cmake_minimum_required(VERSION 4.4)
project(small LANGUAGES CXX)
include(cmake/compiler_cache.cmake)
foreach(library gRPC::grpc++ protobuf::libprotobuf spdlog::spdlog GTest::gmock)
  add_library(${library} INTERFACE IMPORTED)
endforeach()
add_library(small STATIC a.cc)
include(cmake/units.cmake)
include(cmake/precompiled.cmake)
set_property(TARGET holdfast_precompiled PROPERTY PRECOMPILE_HEADERS <cstdint>)
"""


@unittest.skipUnless(shutil.which("ccache"), "it needs ccache")
class Clones(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def run_in(self, clone, *command):
        environment = {"PATH": os.environ["PATH"], "CCACHE_DIR": str(self.folder / "cache")}
        return subprocess.check_output(command, cwd=self.folder / clone, env=environment, text=True)

    def build(self, clone, source):
        """Builds a new clone, and returns the number of files that came from the cache."""
        root = self.folder / clone
        shutil.copytree(Checkout().root / "cmake", root / "cmake")
        (root / "CMakeLists.txt").write_text(PROJECT)
        # ccache ignores files from the current second, and this test does not wait.
        settings = root / "cmake/compiler_cache.cmake"
        settings.write_text(settings.read_text().replace(
            "SLOPPINESS=", "SLOPPINESS=include_file_ctime,include_file_mtime,"))
        (root / "a.cc").write_text(source)
        self.run_in(clone, "cmake", "-B", "build", "-G", "Ninja")
        self.run_in(clone, "ninja", "-C", "build", "holdfast_precompiled")
        self.run_in(clone, "ccache", "--zero-stats")
        self.run_in(clone, "ninja", "-C", "build")
        statistics = self.run_in(clone, "ccache", "--print-stats")
        return int(re.search(r"direct_cache_hit\s+(\d+)", statistics)[1])

    def test_a_clone_outlives_the_one_that_filled_the_cache(self):
        for clone, source, hits in (("a", "int a;", 0), ("b", "int b;", 0), ("c", "int b;", 1)):
            found = self.build(clone, source)
            self.assertIn("no work to do", self.run_in(clone, "ninja", "-C", "build"), clone)
            self.assertEqual(found, hits, clone)
            shutil.rmtree(self.folder / clone)


if __name__ == "__main__":
    unittest.main(verbosity=2)
