#!/usr/bin/env python3
"""Tests which files lint checks, and what clang-tidy and its cache report, in a small project."""

import contextlib
import io
import json
import shutil
import tempfile
import unittest
from pathlib import Path

from ci.checkout import Checkout
from lint import tidy
from lint.files import newer_files

USE_AFTER_MOVE = """
#include <utility>
struct NAME { NAME(); NAME(NAME&&); void Use(); };
inline void Move(NAME from) { NAME to = std::move(from); from.Use(); }
"""
UNGUARDED_WRITE = """
struct __attribute__((capability("mutex"))) Mutex {} mutex;
int count __attribute__((guarded_by(mutex)));
void Write() { count = 1; }
"""


class Project(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.root = self.folder / "clone"

    def write(self, name, text):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)


class NewerFiles(Project):
    def commit(self):
        checkout = Checkout(self.root)
        checkout.git("add", "--all")
        checkout.git("-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "--quiet",
                     "--no-gpg-sign", "--no-verify", "--message=change")
        return checkout.git("rev-parse", "HEAD").strip()

    def test_an_older_file_stays_so_after_a_move_and_its_name_does_not(self):
        checkout = Checkout(self.root)
        self.write("old.cc", "int old;\n")
        checkout.git("init", "--quiet")
        first = self.commit()
        checkout.git("mv", "old.cc", "moved.cc")
        self.commit()
        self.write("moved.cc", "// Nothing of it is left.\n")
        self.write("old.cc", "char another;\n")
        self.commit()
        self.write("not_added.h", "")
        self.assertEqual(newer_files(checkout, first), {"old.cc", "not_added.h"})


@unittest.skipUnless(shutil.which(tidy.CLANG_TIDY), f"{tidy.CLANG_TIDY} is not installed")
class Tidy(Project):
    def setUp(self):
        super().setUp()
        self.newer = {"new.cc", "new.h"}
        self.write(".clang-tidy", (Checkout().root / ".clang-tidy").read_text())
        self.write("build/units/both_0.cc", '#include "old.cc"\n#include "new.cc"\n')
        self.write("old.cc", USE_AFTER_MOVE.replace("NAME", "Old"))
        self.write("new.cc", "")
        self.write("new.h", "")
        self.write("alone.cc", '#include "new.h"\n')

    def lint(self, passes=True):
        self.write("build/compile_commands.json", json.dumps([
            {"file": f"{self.root}/{name}", "command": f"g++ -I{self.root} -fpch-deps -std=c++20"}
            for name in ("build/units/both_0.cc", "alone.cc")]))
        with contextlib.redirect_stdout(io.StringIO()) as out:
            passed = tidy.lint(self.root, self.root / "build", self.newer, self.folder / "cache")
        self.assertEqual(passed, passes, out.getvalue())
        return out.getvalue()

    def test_it_finds_a_bug_in_a_newer_source_or_header_although_the_unit_has_passed(self):
        self.lint()
        for name, text, check in (("new.cc", USE_AFTER_MOVE, "use-after-move"),
                                  ("new.h", USE_AFTER_MOVE, "use-after-move"),
                                  ("new.cc", UNGUARDED_WRITE, "thread-safety")):
            self.write(name, text)
            for _ in range(2):  # A failure is not cached.
                self.assertRegex(self.lint(passes=False), f"{name}:.*{check}")
            self.write(name, "")

    def test_another_clone_uses_the_cache_until_more_files_count_as_newer(self):
        self.assertIn("2 units, of which 0 have passed", self.lint())
        self.root = self.root.rename(self.folder / "other")
        self.assertIn("2 units, of which 2 have passed", self.lint())
        self.newer.add("old.cc")
        self.assertRegex(self.lint(passes=False), "old.cc:.*use-after-move")

    def test_a_newer_file_that_no_unit_reads_is_an_error(self):
        self.newer.add("forgotten.cc")
        self.assertRaisesRegex(SystemExit, "no target .* uses .*forgotten.cc", self.lint)


if __name__ == "__main__":
    unittest.main(verbosity=2)
