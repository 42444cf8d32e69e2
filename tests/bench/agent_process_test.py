#!/usr/bin/env python3
"""Tests what `holdfast-bench agent` and the agent rows of june-12 report, but not the speed.

agent_process_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd, holdfastctl, holdfast-agent)
"""

import json
import os
import shutil
import sys
import unittest
from unittest import mock

from bench.auth_process_test import BenchTest, bench

BRIEFLY = "agent --slices 2 --slice 10ms --rate 100 --warmup 0s --duration 300ms --copy-bytes 280K"
GETS = ["serializable get", "linearizable get", "linearizable, amid puts", "linearizable, behind a put"]
# Only the setup with apt installs nginx.
NGINX = bool(shutil.which("nginx") or shutil.which("/usr/sbin/nginx"))
PUTS = ["put outside the prefix", "put inside the prefix"]


class Suite(BenchTest):
    def test_every_part_reports_its_measurements_and_goals(self):
        parts = "--files 3" if NGINX else "--parts calls,memory,watches,http"
        report = self.report(bench(f"{BRIEFLY} --runs 2 --watches 7,1000 --http-rate 200 {parts}", self.folder))
        self.assertEqual([(goal["metric"], goal["goal"]["at_most"]) for goal in report["goals"]],
                         [("ratio", 0.6), ("ratio", 1.7), ("ratio", 1.7), ("added", 0.2),
                          ("agent_store_watches", 1), ("agent_store_watches", 1),
                          ("rss", 20), ("anon", 20), ("rss_less_data", 20), ("anon_less_data", 20),
                          ("agent_p99", 1)] + [("served_max", 1000)] * NGINX)
        self.assertNotIn("not measured", [goal["verdict"] for goal in report["goals"]])
        runs = report["sides"]["holdfast"]["runs"]
        self.assertEqual(len(runs), 2)
        for one_run in runs:
            tables = {title: {name: metric["value"] for name, metric in table.items()}
                      for title, table in one_run["tables"].items()}
            for title in GETS + PUTS:
                calls = tables[title]
                self.assertGreaterEqual(calls["agent_calls"], 2)
                self.assertEqual(calls["ratio"], calls["agent_p50"] / calls["member_p50"])
                self.assertEqual(calls["added"], calls["agent_p50"] - calls["member_p50"])
                self.assertEqual("from_copy" in calls, title in GETS)
            self.assertEqual(tables[GETS[0]]["from_copy"], tables[GETS[0]]["agent_calls"])
            for count in (7, 1000):
                watches = tables[f"{count} watches"]
                self.assertEqual((watches["agent_store_watches"], watches["member_store_watches"]), (1, count))
                for route in ("agent", "member"):
                    self.assertEqual(watches[f"{route}_events"], count * watches[f"{route}_puts"])
            if NGINX:
                nginx = tables["nginx, 3 files"]
                self.assertTrue(0 < nginx["on_disk"] < nginx["served"] <= nginx["served_max"])
                self.assertGreater(nginx["by_hand"], 0)
            for title, keys in (("memory, one key", 1), ("memory, a large copy", 1024)):
                self.assertEqual(tables[title]["keys"], keys)
                self.assertTrue(0 < tables[title]["anon"] < tables[title]["rss"])

    def test_keys_with_a_ttl_are_measured(self):
        report = self.report(bench("lease --local 1 --ttl-keys 3000 --rate 100 --warmup 0s --duration 300ms "
                                   "--expire-ttl 20s --runs 1", self.folder))
        self.assertEqual([goal["metric"] for goal in report["goals"]], ["ratio", "ratio", "gone_after", "expiring_max"])
        self.assertNotIn("not measured", [goal["verdict"] for goal in report["goals"]])

    def test_usage_errors_are_named(self):
        ends = self.folder / "ends"
        ends.write_text("#!/bin/sh\necho no room >&2\n")
        ends.chmod(0o700)
        for words, code, cause in (("--parts all", 2, "calls,memory,watches"), ("--slices 0", 2, "--slices"),
                                   ("--watches 0", 2, "--watches"), ("--watches 5,5", 2, "--watches"),
                                   ("--rate 0", 2, "--rate"), ("--copy-bytes 1G", 2, "--copy-bytes"),
                                   ("--files 1", 2, "--files"), ("--files 5,5", 2, "--files"),
                                   ("--tls", 2, "--tls"), ("--agent ./none", 1, "no program ./none"),
                                   ("--runs 1 --agent ./ends", 1, "the agent exited; its log ends with: no room")):
            done = bench("agent " + words, self.folder)
            self.assertEqual(done.returncode, code, words)
            self.assertIn(cause, done.stdout + done.stderr)


class June12(BenchTest):
    """Checks that the agent rows can fail. drill_process_test shows that they pass."""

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
        self.assertEqual([goal["what"] for goal in drill["goals"] if "agent" in goal["what"] and not goal["met"]],
                         ["Node through the agent: ages too small",
                          "Node through the agent: ages missing or shorter than the outage"])
        self.assertIn("the row of Go is skipped", str(drill["notes"]))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
