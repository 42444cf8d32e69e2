#!/usr/bin/env python3
"""Tests what `holdfast-bench write-path`, --before and --peer-tls report, but not the speed.

write_path_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd)
"""

import re
import sys
import unittest

from bench.auth_process_test import BIN, BenchTest, bench

SHORT_RUN = "write-path --warmup 0s --duration 400ms"


class WritePath(BenchTest):
    def recorder(self, name):
        """Returns a wrapper of holdfastd that records its arguments in NAME.args."""
        program = self.folder / name
        program.write_text(f'#!/bin/sh\necho "$@" >> "$0.args"\nexec "{BIN}/holdfastd" "$@"\n')
        program.chmod(0o700)
        return program

    def test_the_goals_are_ratios_and_every_part_reports_its_costs(self):
        report = self.report(bench(f"{SHORT_RUN} --runs 1 --local 1 --local-etcd 1", self.folder))
        self.assertEqual([goal["goal"] for goal in report["goals"]],
                         [{"at_most": 0.7}, {"at_least": 2.2}, {"at_most": 0.6}, {"at_most": 0.125}])
        runs = [report["sides"][side]["runs"][0] for side in ("holdfast", "etcd")]
        for goal in report["goals"]:
            part = goal["table"]
            ours, theirs = (one_run["tables"][part][goal["metric"]]["value"] for one_run in runs)
            self.assertEqual(goal.get("value"), ours / theirs if theirs else None)
            for one_run in runs:
                self.assertLessEqual({"server_cpu", "bench_cpu"}, one_run["tables"][part].keys())
                for count in ("switches", "system calls"):
                    if table := one_run["tables"].get(f"{part}, {count}"):
                        self.assertGreater(table["all_members"]["value"], 0)
                    else:
                        self.assertIn(f"{count} are not counted: ", str(one_run["notes"]))

    def test_a_baseline_binary_alternates_and_runs_without_tls(self):
        done = bench(f"{SHORT_RUN} --runs 2 --local 2 --parts lone --no-counts --peer-tls "
                     f"--holdfastd {self.recorder('new')} --before {self.recorder('old')}",
                     self.folder)
        report = self.report(done)
        self.assertEqual(re.findall(r"(\w+) +single put", done.stderr), ["holdfast", "before", "before", "holdfast"])
        self.assertEqual(list(report["ratio_to_before"]), ["a lone put"])
        self.assertEqual([goal["verdict"] for goal in report["goals"]], ["not measured"])
        self.assertRegex((self.folder / "new.args").read_text(), "listen-peer-urls=https://.*peer-client-cert-auth")
        self.assertNotIn("https://", (self.folder / "old.args").read_text())

    def test_compaction_and_scale_accept_a_baseline_binary(self):
        both = f"--local 1 --warmup 0s --duration 300ms --before {self.recorder('old')}"
        report = self.report(bench(f"compaction --revisions 1000 --rate 100 {both}", self.folder))
        self.assertEqual([(goal["table"], goal["goal"]) for goal in report["goals"]],
                         [("puts", {"at_most": 36}), ("puts, physical", {"at_most": 36})])
        self.assertGreater(report["goals"][0]["before"], 0)
        report = self.report(bench(f"scale --keys 300 {both}", self.folder))
        self.assertEqual(list(report["ratio_to_before"]), ["300 keys"])

    def test_usage_errors_are_named(self):
        for words, code, cause in (("write-path --parts all", 2, "lone,many,watched"),
                                   ("write-path --local-etcd 3 --before x", 2, "give --local too"),
                                   ("write-path --local 1 --holdfastd ./none", 1, "./none: No such file")):
            done = bench(words, self.folder)
            self.assertEqual(done.returncode, code, words)
            self.assertIn(cause, done.stdout + done.stderr)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
