#!/usr/bin/env python3
"""Tests on a small project that each kind of growth exceeds the compile budget.

budget_test.py COMPILER
"""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

PROJECT = """cmake_minimum_required(VERSION 3.25)
project(small CXX)
add_library(holdfastd STATIC server.cc)
add_library(demo_start STATIC start.cc)
add_library(demo STATIC demo.cc)
add_dependencies(demo_start holdfastd)
add_dependencies(demo demo_start)
"""


def declarations(first, count):
    return "".join(f"int Declared{number}();\n" for number in range(first, first + count))


class Budget(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / "grpcpp").mkdir()
        self.append("grpcpp/grpcpp.h", "")
        self.append("CMakeLists.txt", PROJECT)
        self.append("common.h", declarations(1000, 1000))
        for name in ("server", "start", "demo"):
            self.append(f"{name}.cc", f'#include "common.h"\nint {name}() {{ return 1; }}\n')
        subprocess.run(["cmake", "-GNinja", "-Bbuild", f"-DCMAKE_CXX_COMPILER={sys.argv[1]}"],
                       cwd=self.root, capture_output=True, check=True)
        self.assertEqual(self.budget("--record").returncode, 0)

    def append(self, name, text):
        with (self.root / name).open("a") as file:
            file.write(text)

    def budget(self, *options):
        # Without cleaning, an edit within the clock's resolution might not be compiled.
        for arguments in (["-t", "clean"], ["demo"]):
            subprocess.run(["ninja", *arguments], cwd=self.root / "build", capture_output=True,
                           check=True)
        return subprocess.run(
            [sys.executable, Path(__file__).with_name("budget.py"), self.root / "build",
             "--file", self.root / "recorded.json", *options], capture_output=True, text=True)

    def assert_over(self, measure, *targets):
        done = self.budget()
        self.assertEqual(done.returncode, 1, done.stdout + done.stderr)
        over = [line for line in done.stdout.splitlines() if "OVER BUDGET" in line]
        self.assertEqual([line.split()[0] for line in over], list(targets), done.stdout)
        self.assertTrue(all(measure in line for line in over), done.stdout)

    def test_headers_may_grow_by_a_tenth(self):
        self.append("common.h", declarations(2000, 99))
        self.assertEqual(self.budget().returncode, 0)
        self.append("common.h", declarations(3000, 2))
        self.assert_over("preprocessed bytes", "holdfastd", "demo_start", "demo")

    def test_a_costly_header_counts_however_short_it_is(self):
        self.append("start.cc", '#include "grpcpp/grpcpp.h"\n')
        self.assert_over("units with grpcpp.h", "demo_start", "demo")

    def test_more_code_counts_and_can_be_recorded(self):
        self.append("demo.cc", "int More(int n) { return n * n + demo(); }\n")
        self.assert_over("machine code", "demo")
        self.budget("--record")
        self.assertEqual(self.budget().returncode, 0)


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
