#!/usr/bin/env python3
"""A service's own users: the example, the drills that run it, and holdfast-bench accounts.

accounts_process_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd, holdfastctl)
"""

import json
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

SOURCES = Path(__file__).resolve().parents[2]
sys.path.append(str(SOURCES / "tests/peers"))
import members  # noqa: E402
from auth_process_test import BIN, PASSWORD, PATIENCE, SEED, BenchTest, bench  # noqa: E402

SERVICE = BIN / "holdfast_example_login_service"
INTRUDERS = "bad logins accepted (disabled, unknown, wrong password)"


class Example(members.Cluster):
    def run_program(self, *words, typed=""):
        return subprocess.run(words, input=typed, cwd=self.folder, capture_output=True, text=True,
                              timeout=PATIENCE, check=True)

    def test_it_has_sixty_lines_at_most(self):
        self.assertLessEqual((SOURCES / "client/examples/login_service.cc").read_text().count("\n"), 60)

    def test_by_hand_with_the_store_and_without(self):
        member, = self.found(members.NEW)
        (self.folder / "password").write_text(PASSWORD)
        for command in ("signer", "add ann --new-user-password-file password --scopes read,write --cost 4",
                        "key ann --scopes read"):
            key = self.run_program(BIN / "holdfastctl", "--endpoints", member.client, "accounts",
                                   *command.split(), "--prefix", "/accounts/").stdout.strip()

        def answers(*lines):
            done = self.run_program(SERVICE, member.client, "cache", typed="\r\n".join(lines))
            for secret in (PASSWORD, key.split(".")[1]):
                self.assertNotIn(secret, done.stdout + done.stderr)
            return [line.split() for line in done.stdout.splitlines()]

        session = answers(f"password ann {PASSWORD}")[0][-1]
        right = [f"password ann {PASSWORD}", f"key {key}", f"session {session}"]
        wrong = ["password ann wrong", f"password bob {PASSWORD}", "password ann", "", PASSWORD,
                 f"key {key}x", f"key x{key}", "key", f"session {session[:-4]}", f"session {key}"]
        for store in ("there", "gone"):
            with self.subTest(store):
                self.assertEqual([words[:3] for words in answers(*right, *wrong)],
                                 [["ok", "ann", scopes] for scopes in ("[read,write]", "[read]", "[read,write]")]
                                 + [["no"]] * len(wrong))
            member.kill()


class Judging(BenchTest):
    """That a good service passes is shown beside the other drills."""

    def missed(self, drill, script):
        """The goals missed by a bench that lies as its package has it, with this for the service."""
        usr = self.folder / drill.split()[0]
        (usr / "bin").mkdir(parents=True)
        # By another process: a fork of this one would hold them open for writing.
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
        # From its second start on.
        deaf_to_sessions = (f"test -d \"$2\" && exec < <(sed -u 's/^session /session x/')\n"
                            f"exec '{SERVICE}' \"$@\"")
        with ThreadPoolExecutor() as pool:
            (restart, _), (june, report) = pool.map(
                self.missed, ["people-restart --duration 10s", "june-12 --duration 4s"], [lax, deaf_to_sessions])
        for goal in (INTRUDERS, "restarted: password", "restarted: new session", "too old: API key",
                     "restarted: bad logins are rejected",
                     "admin granted after its age limit", "logins accepted after their age limit"):
            self.assertIn(goal, restart)
        for goal in ("people log in, over the whole drill", "people log in after kill -9 of their service"):
            self.assertIn(goal, june)
        self.assertNotIn(INTRUDERS, june)
        self.assertEqual(report["tables"][0]["rows"][-1][0], "people log in")

    def test_a_missing_service_is_named(self):
        missed, _ = self.missed("21", None)
        self.assertIn(SERVICE.name, missed["the drill ran to completion"])


class Figures(BenchTest):
    def test_each_size_has_them_all(self):
        report = self.report(bench("accounts --accounts 500,300,300 --cost 4 --runs 2", self.folder))
        tables = report["sides"]["holdfast"]["summary"]
        for size in (300, 500):
            for title, count in (("passwords", 6), ("keys and sessions", 8), ("a change", 3)):
                self.assertEqual([row["min"] > 0 for row in tables[f"{size}: {title}"].values()], [True] * count)

    def test_what_makes_no_sense_is_named(self):
        for flag in ("--accounts 299", "--accounts 300,many", "--accounts ,", "--runs 0", "--runs 26", "--cost 3"):
            with self.subTest(flag):
                done = bench("accounts " + flag, self.folder)
                self.assertEqual(done.returncode, 2, done.stderr)
                self.assertIn(flag.split()[0], done.stderr)


if __name__ == "__main__":
    print(f"HOLDFAST_SEED={SEED}", flush=True)
    unittest.main(argv=sys.argv[:1] + sys.argv[2:])
