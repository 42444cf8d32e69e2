#!/usr/bin/env python3
"""Tests end-user accounts: the example login service, its drills, and `holdfast-bench accounts`.

accounts_process_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd, holdfastctl)
"""

import json
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.auth_process_test import BIN, PASSWORD, RUN_SECONDS_MAX, BenchTest, bench
from harness.members import Cluster
from harness.programs import NEW

SOURCES = Path(__file__).resolve().parents[2]
SERVICE = BIN / "holdfast_example_login_service"
BAD_LOGINS_GOAL = "bad logins accepted (disabled, unknown, wrong password)"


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


class BadServices(BenchTest):
    """Checks that the drills fail a bad service. Other tests show that a good one passes."""

    def missed(self, drill, script):
        """Runs a drill with `script` as the service, and returns the missed goals and the report.

        The bench and the script are placed where the package installs them.
        """
        usr = self.folder / drill.split()[0]
        (usr / "bin").mkdir(parents=True)
        # Another process writes the files, because a fork of this one would hold them open for
        # writing.
        subprocess.run(["cp", BIN / "holdfast-bench", usr / "bin"], check=True)
        if script:
            subprocess.run(["install", "-D", "/dev/stdin", usr / "libexec/holdfast" / SERVICE.name],
                           input=f"#!/bin/bash\n{script}\n", text=True, check=True)
        done = bench(f"drill {drill} --without-etcd --holdfastd {BIN}/holdfastd", usr, usr / "bin")
        self.assertEqual(done.returncode, 1, done.stdout + done.stderr)
        report, = json.loads(done.stdout)["drills"]
        return {goal["what"]: goal["measured"] for goal in report["goals"] if not goal["met"]}, report

    def test_bad_services_fail_the_drills(self):
        lax = f"exec '{SERVICE}' \"$1\" \"$2\" > >(sed -u 's/^no$/ok somebody [] token/')"
        # This service rejects sessions from its second start on.
        rejects_sessions = (f"test -d \"$2\" && exec < <(sed -u 's/^session /session x/')\n"
                            f"exec '{SERVICE}' \"$@\"")
        with ThreadPoolExecutor() as pool:
            (restart, _), (june, report) = pool.map(
                self.missed, ["people-restart --duration 10s", "june-12 --duration 4s"], [lax, rejects_sessions])
        for goal in (BAD_LOGINS_GOAL, "restarted: password", "restarted: new session",
                     "too old: API key",
                     "restarted: bad logins are rejected",
                     "admin granted after its age limit", "logins accepted after their age limit"):
            self.assertIn(goal, restart)
        for goal in ("people log in, over the whole drill", "people log in after kill -9 of their service"):
            self.assertIn(goal, june)
        self.assertNotIn(BAD_LOGINS_GOAL, june)
        self.assertEqual(report["tables"][0]["rows"][-1][0], "people log in")

    def test_a_missing_service_is_named(self):
        missed, _ = self.missed("21", None)
        self.assertIn(SERVICE.name, missed["the drill ran to completion"])


class Measurements(BenchTest):
    def test_each_size_has_all_measurements(self):
        report = self.report(bench("accounts --accounts 500,300,300 --cost 4 --runs 2", self.folder))
        tables = report["sides"]["holdfast"]["summary"]
        for size in (300, 500):
            for title, count in (("passwords", 6), ("keys and sessions", 8), ("a change", 3)):
                self.assertEqual([row["min"] > 0 for row in tables[f"{size}: {title}"].values()], [True] * count)

    def test_invalid_flags_are_named(self):
        for flag in ("--accounts 299", "--accounts 300,many", "--accounts ,", "--runs 0", "--runs 26", "--cost 3"):
            with self.subTest(flag):
                done = bench("accounts " + flag, self.folder)
                self.assertEqual(done.returncode, 2, done.stderr)
                self.assertIn(flag.split()[0], done.stderr)


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[2:])
