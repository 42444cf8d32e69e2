#!/usr/bin/env python3
"""Tests that `holdfast-bench compare --rtt` delays the right connections and rejects bad values.

sites_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd)
"""

import sys
import unittest

from bench.auth_process_test import BenchTest, bench

SHORT_RUN = ("--runs 1 --warmup 0s --total 4 --clients 4 --native-callers 4 --load-keys 10 "
             "--holdfastd-arg=--election-timeout=3000 --etcd-arg=--election-timeout=3000")


class Sites(BenchTest):
    def test_a_put_takes_at_least_the_round_trips_of_its_site(self):
        report = self.report(bench(f"compare --rtt 40,100,160 --workloads put {SHORT_RUN}",
                                   self.folder))
        # A busy machine only adds time. A put needs a majority, and must reach the leader at A.
        min_ms = {"put at A": 40, "put at B": 40, "put at C": 100}
        for side in ("holdfast", "etcd"):
            tables = report["sides"][side]["runs"][0]["tables"]
            self.assertEqual(tables.keys(), min_ms.keys())
            for title, table in tables.items():
                with self.subTest(side=side, table=title):
                    self.assertGreaterEqual(table["single_p50"]["value"], min_ms[title])
                    self.assertGreater(table["throughput"]["value"], 0)
                    self.assertEqual("native_throughput" in table, side == "holdfast")

    def test_gets_and_puts_are_the_default_and_sides_are_chosen(self):
        report = self.report(bench(f"compare --rtt 0,0.5,1 --sides native {SHORT_RUN}",
                                   self.folder))
        self.assertEqual(list(report["sides"]), ["holdfast"])
        tables = report["sides"]["holdfast"]["runs"][0]["tables"]
        self.assertEqual(tables.keys(),
                         {f"{name} at {site}" for name in ("get", "put") for site in "ABC"})
        self.assertEqual(tables["get at C"].keys(), {"native_throughput", "native_p50"})

    def test_bad_values_are_explained(self):
        cases = {f"--rtt={value}": "is not three numbers from 0 to 900" for value in (
            "10", "10,70", "10,70,80,90", "10,,80", "10,70,-1", "10,70,901", "10ms,70ms,80ms",
            "nan,1,1", "inf,1,1")}
        cases |= {"--rtt 1,1,1 --local 5": "--local and --local-etcd must be 3",
                  "--rtt 1,1,1 --goals": "cannot be combined with --goals",
                  "--rtt 1,1,1 --rate 5": "cannot be combined with --goals, --rate",
                  "--rtt 1,1,1 --html report.html": "excludes"}
        for words, message in cases.items():
            with self.subTest(words):
                done = bench(f"compare {words}", self.folder)
                self.assertEqual(done.returncode, 2)
                self.assertIn(message, done.stderr)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
