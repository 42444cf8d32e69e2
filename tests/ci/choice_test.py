#!/usr/bin/env python3
"""Tests which steps CI runs and which files lint checks, in a small git repository."""

import contextlib
import io
import os
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from ci.checkout import PASSED, Checkout
from ci.steps import Step, all_steps, function_text, is_due, parse, run_steps
from lint.files import choose

FUZZ = Step("fuzz", "true", "wire", "cmd_fuzz")
SKIPS_A_TEST = """mkdir -p build/Testing; echo '<testcase name="ui" status="notrun" time="1">
<skipped message="SKIP_RETURN_CODE=77"/></testcase>' > build/Testing/results.xml"""


class Repository(unittest.TestCase):
    def setUp(self):
        self.checkout = Checkout(Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.enterContext(mock.patch.dict(os.environ, HOLDFAST_BUILD_DIR="build"))
        self.checkout.git("init", "--quiet")
        self.write(PASSED, "")
        self.write(".gitignore", "build")
        self.write("dev", "cmd_fuzz() {\n  one\n}\ncmd_up() {\n  two\n}\n")
        self.write("wire/old.cc", "int old;\n")
        self.first = self.commit()

    def write(self, name, text):
        (self.checkout.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.checkout.root / name).write_text(text)

    def commit(self):
        self.checkout.git("add", "--all")
        self.checkout.git("-c", "user.name=test", "-c", "user.email=test@localhost", "commit",
                          "--quiet", "--no-gpg-sign", "--no-verify", "--message=change")
        return self.checkout.git("rev-parse", "HEAD").strip()


class Steps(Repository):
    def run_ci(self, steps, *arguments, code=0):
        with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(out):
            self.assertEqual(run_steps(steps, self.checkout, parse(list(arguments))), code,
                             out.getvalue())
        return " ".join(out.getvalue().split())

    def test_it_goes_on_after_a_failure_and_names_what_it_skipped(self):
        steps = [Step("a", "false"), Step("b", SKIPS_A_TEST), Step("c", "true", release_only=True)]
        self.assertRegex(self.run_ci(steps, code=1), r"Skipped: b/ui .* a FAILED \d+ false "
                         r"b passed \d+ c skipped \d+ only in the release check")

    def test_a_long_step_is_due_until_it_has_passed_with_its_inputs(self):
        self.assertIn("fuzz passed", self.run_ci([FUZZ], "--record"))
        self.write("server/new.cc", "")
        self.write("wire/README.md", "")
        self.write("dev", "cmd_fuzz() {\n  one\n}\ncmd_up() {\n  three\n}\n")
        self.assertIn("fuzz skipped", self.run_ci([FUZZ]))
        self.assertIn("fuzz passed", self.run_ci([FUZZ], "fuzz"))
        self.assertIn("fuzz passed", self.run_ci([FUZZ], "--release"))
        self.write("dev", "cmd_fuzz() {\n  four\n}\n")
        self.assertEqual(is_due(FUZZ, self.checkout), (True, "cmd_fuzz in ./dev has changed"))
        self.write("wire/new.cc", "")
        self.assertEqual(is_due(FUZZ, self.checkout), (True, "wire/new.cc has changed"))
        self.commit()
        self.assertEqual(is_due(FUZZ, self.checkout), (True, "wire/new.cc has changed"))

    def test_a_step_is_due_if_its_commit_is_unknown(self):
        self.checkout.record_pass("fuzz", "f" * 40)
        self.assertTrue(is_due(FUZZ, self.checkout)[0])

    def test_only_a_whole_pass_of_committed_files_is_recorded(self):
        self.run_ci([FUZZ], "--record", "--list")
        for command in ("false", SKIPS_A_TEST, "echo >> wire/old.cc"):
            self.run_ci([Step("fuzz", command, "wire")], "--record", code=1)
        self.assertIn("first commit wire/old.cc", self.run_ci([FUZZ], "--record", code=2))
        self.assertEqual(self.checkout.passed(), {})

    def test_the_release_check_fails_where_ci_skips(self):
        for step in (Step("a", SKIPS_A_TEST), Step("a", "true", needs_one_of=("no-such-program",))):
            self.run_ci([step])
            self.run_ci([step], "--release", code=1)

    def test_an_unknown_step_is_refused(self):
        for name in ("fuz", ""):
            self.assertIn("is not one of the steps: fuzz", self.run_ci([FUZZ], name, code=2))

    def test_the_inputs_of_the_real_steps_exist(self):
        root = Checkout().root
        for step in all_steps(release=False):
            for path in step.inputs.split():
                self.assertTrue(path.startswith(":!") or (root / path).exists(), path)
            if step.function:
                self.assertTrue(function_text((root / "dev").read_text(), step.function), step)


class Lint(Repository):
    def chosen(self, kind):
        return choose(self.checkout, kind, self.first) - {PASSED}

    def test_a_newer_file_is_checked_again_after_each_edit(self):
        self.write("new.cc", "float first;\n")
        self.checkout.record_pass("lint", self.commit())
        self.assertEqual(self.chosen("newer-changed"), set())
        for name in ("new.cc", "wire/old.cc", "not_added.h"):
            self.write(name, f"// {name}\n")
        self.assertEqual(self.chosen("newer-changed"), {"new.cc", "not_added.h"})

    def test_an_older_file_stays_so_after_a_move_and_its_name_does_not(self):
        self.checkout.git("mv", "wire/old.cc", "moved.cc")
        self.commit()
        self.write("moved.cc", "// Nothing of it is left.\n")
        self.write("wire/old.cc", "char another;\n")
        self.commit()
        self.assertEqual(self.chosen("newer"), {"wire/old.cc"})

    def test_a_change_affects_the_files_that_include_it(self):
        self.write("client/include/holdfast/a.h", '#include "etcd/rpc.grpc.pb.h"\n')
        self.write("tests/b.h", '#include "holdfast/a.h"\n')
        self.write("tests/c.cc", '#include "b.h"\n')
        self.checkout.record_pass("lint", self.commit())
        self.write("api/etcd/rpc.proto", "")
        self.assertEqual(self.chosen("affected"), {
            "api/etcd/rpc.proto", "client/include/holdfast/a.h", "tests/b.h", "tests/c.cc"})


if __name__ == "__main__":
    unittest.main(verbosity=2)
