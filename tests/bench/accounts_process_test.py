#!/usr/bin/env python3
"""Tests the example login service, which the drills use.

accounts_process_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import subprocess
import sys
import unittest
from pathlib import Path

from bench.case import BIN, PASSWORD, RUN_SECONDS_MAX
from harness.members import Cluster
from harness.programs import NEW

SOURCES = Path(__file__).resolve().parents[2]
SERVICE = BIN / "holdfast_example_login_service"


class Example(Cluster):
    def run_program(self, *words, stdin_text=""):
        return subprocess.run(words, input=stdin_text, cwd=self.folder, capture_output=True,
                              text=True,
                              timeout=RUN_SECONDS_MAX, check=True)

    def test_the_example_has_at_most_sixty_lines(self):
        self.assertLessEqual((SOURCES / "client/examples/login_service.cc").read_text().count("\n"), 60)

    def test_logins_work_with_and_without_the_store(self):
        member, = self.found(NEW)
        (self.folder / "password").write_text(PASSWORD)
        for command in ("signer", "add ann --new-user-password-file password --scopes read,write --cost 4",
                        "key ann --scopes read"):
            key = self.run_program(BIN / "holdfastctl", "--endpoints", member.client, "accounts",
                                   *command.split(), "--prefix", "/accounts/").stdout.strip()

        def responses(*lines):
            done = self.run_program(SERVICE, member.client, "cache", stdin_text="\r\n".join(lines))
            for secret in (PASSWORD, key.split(".")[1]):
                self.assertNotIn(secret, done.stdout + done.stderr)
            return [line.split() for line in done.stdout.splitlines()]

        session = responses(f"password ann {PASSWORD}")[0][-1]
        right = [f"password ann {PASSWORD}", f"key {key}", f"session {session}"]
        wrong = ["password ann wrong", f"password bob {PASSWORD}", "password ann", "", PASSWORD,
                 f"key {key}x", f"key x{key}", "key", f"session {session[:-4]}", f"session {key}"]
        for store in ("there", "gone"):
            with self.subTest(store):
                self.assertEqual([words[:3] for words in responses(*right, *wrong)],
                                 [["ok", "ann", scopes] for scopes in ("[read,write]", "[read]", "[read,write]")]
                                 + [["no"]] * len(wrong))
            member.kill()


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[2:])
