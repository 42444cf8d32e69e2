#!/usr/bin/env python3
"""Tests that the checks of holdfast-bench notice programs that give wrong answers.

wrong_answers_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd, holdfast-agent)
"""

import json
import os
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from bench.case import BIN, BenchTest, bench

SERVICE = BIN / "holdfast_example_login_service"
BAD_LOGINS_GOAL = "bad logins accepted (disabled, unknown, wrong password)"


class BadServices(BenchTest):
    """Checks that the drills fail a bad service."""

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
        missed = {goal["what"]: goal["measured"] for goal in report["goals"] if not goal["met"]}
        return missed, report

    def test_bad_services_fail_the_drills(self):
        lax = f"exec '{SERVICE}' \"$1\" \"$2\" > >(sed -u 's/^no$/ok somebody [] token/')"
        # This service rejects sessions from its second start on.
        rejects_sessions = (f"test -d \"$2\" && exec < <(sed -u 's/^session /session x/')\n"
                            f"exec '{SERVICE}' \"$@\"")
        with ThreadPoolExecutor() as pool:
            (restart, _), (june, report) = pool.map(
                self.missed, ["people-restart --duration 10s", "june-12 --duration 4s"],
                [lax, rejects_sessions])
        for goal in (BAD_LOGINS_GOAL, "restarted: password", "restarted: new session",
                     "too old: API key",
                     "restarted: bad logins are rejected",
                     "admin granted after its age limit", "logins accepted after their age limit"):
            self.assertIn(goal, restart)
        for goal in ("people log in, over the whole drill",
                     "people log in after kill -9 of their service"):
            self.assertIn(goal, june)
        self.assertNotIn(BAD_LOGINS_GOAL, june)
        self.assertEqual(report["tables"][0]["rows"][-1][0], "people log in")

    def test_a_missing_service_is_named(self):
        missed, _ = self.missed("21", None)
        self.assertIn(SERVICE.name, missed["the drill ran to completion"])


class June12(BenchTest):
    """Checks that the agent rows can fail. commands_test.py shows that they pass."""

    def test_a_client_that_lies_fails_and_one_that_is_missing_is_named(self):
        # This script replaces Node, and etcdctl is missing. The script always returns the first
        # revision and claims that it is fresh.
        node = self.folder / "node"
        node.write_text("#!/bin/sh\nwhile read -r key; do echo ok 1 0 proven stale; done\n")
        node.chmod(0o700)
        (self.folder / "etcd3").mkdir()
        with mock.patch.dict(os.environ, PATH=str(self.folder), NODE_PATH=str(self.folder)):
            done = bench("drill june-12 --duration 4s --without-etcd", self.folder)
        self.assertEqual(done.returncode, 1, done.stderr)
        drill, = json.loads(done.stdout)["drills"]
        self.assertEqual([goal["what"] for goal in drill["goals"]
                          if "agent" in goal["what"] and not goal["met"]],
                         ["Node through the agent: ages too small",
                          "Node through the agent: ages missing or shorter than the outage"])
        self.assertIn("the row of Go is skipped", str(drill["notes"]))

    def test_a_new_machine_without_site_agents_fails(self):
        agent = self.folder / "agent"
        agent.write_text(f"""#!/bin/sh
grep -q site_agents "$2" || exec '{BIN}/holdfast-agent' "$@"
sed -i 's/,"site_agents":[^]]*]//' "$2"
exec timeout -s KILL 3 '{BIN}/holdfast-agent' "$@"
""")
        agent.chmod(0o700)
        done = bench(f"drill june-12 --duration 8s --without-etcd --agent {agent}", self.folder)
        self.assertEqual(done.returncode, 1, done.stderr)
        drill, = json.loads(done.stdout)["drills"]
        self.assertEqual([goal["met"] for goal in drill["goals"] if "new machine" in goal["what"]],
                         [False, False])


class Commands(BenchTest):
    def test_an_apply_that_changes_nothing_is_not_timed(self):
        done = bench("changes --parts apply --files 5 --holdfastctl /bin/true", self.folder)
        self.assertEqual(done.returncode, 1)
        self.assertIn("did not print ': 5 keys added'", done.stdout)

    def test_a_drill_that_cannot_run_fails(self):
        done = bench("drill 1 --holdfastd /no/such/server", self.folder)
        self.assertEqual(done.returncode, 1)
        self.assertIn("/no/such/server", done.stdout)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
