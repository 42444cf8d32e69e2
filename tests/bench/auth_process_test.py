#!/usr/bin/env python3
"""Tests holdfast-bench with auth enabled: its credentials, its `auth` command, and drills 16 to 22.

auth_process_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd, holdfastctl)
"""

import json
import shutil
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.members import FAST_HASHES, Cluster
from harness.seed import SEED

BIN = Path(sys.argv[1]).resolve() / "bin"
RUN_SECONDS_MAX = 200
PASSWORD = "correct horse"
SHORT_RUN = "--warmup 0s --duration 200ms --clients 4"


def bench(words, folder, programs=BIN):
    return subprocess.run([programs / "holdfast-bench", *words.split(), "--seed", str(SEED), "-w", "json"],
                          cwd=folder, capture_output=True, text=True, timeout=RUN_SECONDS_MAX, check=False)


class BenchTest(Cluster):
    base_flags = (FAST_HASHES,)

    def together(self, commands):
        """Runs the commands concurrently, because they mostly wait, and returns their results."""
        with ThreadPoolExecutor(len(commands)) as pool:
            return list(pool.map(lambda words: bench(words, self.folder), commands))

    def report(self, done):
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return json.loads(done.stdout)


class Credentials(BenchTest):
    def setUp(self):
        super().setUp()
        [self.member] = self.start_cluster("a")
        self.endpoint = self.member.client
        self.at = f"--endpoints {self.endpoint} {SHORT_RUN}"
        (self.folder / "password").write_bytes(f"\ufeff{PASSWORD}\r\n".encode())

    def auth(self, call, **request):
        return self.member.call(f"auth/{call}", **request)

    def enable(self):
        self.auth("role/add", name="ann")
        self.auth("role/grant", name="ann",  # from bench/ to bench0
                  perm={"permType": "READWRITE", "key": "YmVuY2gv", "range_end": "YmVuY2gw"})
        for name in ("root", "ann"):
            self.auth("user/add", name=name, password=PASSWORD)
            self.auth("user/grant", user=name, role=name)
        self.auth("enable")

    def test_a_user_limited_to_the_prefix_can_use_either_api(self):
        self.enable()
        token = self.auth("authenticate", name="ann", password=PASSWORD)["token"]
        (self.folder / "token").write_text(token + "\n")
        for api in ("unary", "native"):
            for login in ("--user ann --password-file password", "--token-file token"):
                with self.subTest(api=api, login=login):
                    done = bench(f"mixed --endpoints {self.endpoint} --warmup 0s --total 200 "
                                 f"--load 100 --api {api} {login}", self.folder)
                    self.assertEqual(self.report(done)["runs"][0]["ok"], 200)
                    for secret in (PASSWORD, token):
                        self.assertNotIn(secret, done.stdout + done.stderr)

    def test_the_suites_log_in(self):
        self.enable()
        suites = ["watch --watchers 4 --streams 2",
                  "mirror --keys 1000 --mirrors 2 --large 0 --disk-bytes 0",
                  "lease --leases 20 --expire 2 --expire-ttl 1s --revoke 2"]
        if (BIN / "holdfast-go-load").exists():
            suites.append("go-client --connections 2 --key-space 10 --runs 1")
        for suite in suites:
            with self.subTest(suite):
                self.report(bench(f"{suite} {self.at} --user root --password-file password",
                                  self.folder))

    def test_credentials_are_harmless_if_auth_is_off(self):
        self.report(bench(f"put {self.at} --user ann --password-file password", self.folder))

    def test_errors_are_named_and_show_no_secret(self):
        self.enable()
        (self.folder / "wrong").write_text("hunter2")
        (self.folder / "wide").write_text("hunter2", encoding="utf-16")
        for flags, code, words in (
                (self.at, 1, "give --user and --password-file"),
                (f"{self.at} --user ann --password-file wrong", 1, "authentication failed"),
                (f"{self.at} --user ann --password-file wide", 1, "UTF-16"),
                (f"{self.at} --user ann --password-file missing", 1, "missing"),
                (f"{self.at} --token-file wrong", 1, "invalid auth token"),
                (f"{self.at} --user ann:hunter2", 2, "given together"),
                (f"{self.at} --user ann --password hunter2", 2, "give --password-file"),
                (f"{self.at} --user ann --password-file wrong --token-file wrong", 2, "cannot be combined"),
                ("--local 1 --token-file wrong", 2, "need --endpoints")):
            with self.subTest(flags):
                done = bench("put " + flags, self.folder)
                self.assertEqual(done.returncode, code, done.stderr)
                self.assertIn(words, done.stderr)
                self.assertNotIn("hunter2", done.stdout + done.stderr)


class Measurements(BenchTest):
    def test_every_part_reports_its_measurements(self):
        cost = "auth --parts cost --pairs 2 --slices 2 --slice 5ms --clients 10"
        reports = [self.report(done) for done in self.together([
            cost, cost + " --api native", "auth --parts users --users 300",
            "auth --parts storm --storms 1 --crowd 40 --spread 50ms"])]
        self.assertEqual([sum("value" in goal for goal in report["goals"]) for report in reports],
                         [2, 2, 1, 4])
        unary, native, users, storm = (report["sides"]["holdfast"]["summary"] for report in reports)
        for table in (unary["gets"], unary["puts"], native["gets"], native["puts"]):
            self.assertGreater(table["off_to_off"]["min"], 0)
        for table in (users["users from hashes"], users["plain puts"]):
            self.assertGreaterEqual(table["batches"]["median"], 3)
            self.assertEqual(table["longest_apply_at_most"]["median"],
                             max(1, 2 * table["longest_apply_above"]["median"]))
        self.assertEqual({title: table["hashes"]["median"] for title, table in storm.items()}, {
            "storm, auth off": 0, "one account, tokens": 0, "one account, logins": 1,
            "many users, tokens": 0, "many users, token and login": 0, "many users, logins": 40})


class Drills(BenchTest):
    def test_the_drills_meet_their_goals(self):
        drills = ["logins --duration 2s", "logins-restart --duration 2s", "rights-too-old",
                  "deny-users", "clocks-apart --duration 6s", "people-restart", "repair"]
        # These times are meaningful only on an idle machine, so they are not checked. Other goals
        # show that the watch and the reads do end.
        timed = {("rights-too-old", "time until the user's watch there closes"),
                 ("deny-users", "time until the user's watch there closes"),
                 ("deny-users", "time until the user's reads there fail"),
                 ("people-restart", "time from the start to that login"),
                 ("repair", "holdfastctl rollback: until all 6 serve it"),
                 ("repair", "holdfastctl accept: until all 6 serve it")}
        for done in self.together([f"drill {drill} --out ." for drill in drills]):
            with self.subTest(done.args[2]):
                self.assertTrue(done.stdout, done.stderr)
                drill, = json.loads(done.stdout)["drills"]
                self.assertEqual([goal for goal in drill["goals"] if not goal["met"]
                                  and (drill["name"], goal["what"]) not in timed], [], drill["notes"])
                self.assertTrue((self.folder / f"{drill['name']}.svg").exists())
                if drill["name"] == "logins" and shutil.which("etcdctl"):
                    self.assertIn("etcdctl logins served", done.stdout)


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[2:])
