#!/usr/bin/env python3
"""Runs each command and each drill of holdfast-bench briefly, and compares the keys of its JSON.

commands_test.py BUILD_DIR [quick | commands | drills | ROW]... [--record]

A row must exit with code 0, so its own checks of the answers must pass. Its speed is not checked.
Its JSON must have all keys that report_keys.txt lists. --record writes the present keys there.
"""

import os
import re
import shutil
import subprocess
import sys
import textwrap
import unittest
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

from bench.case import BIN, SHORT_RUN, BenchTest, bench

KEYS_FILE = Path(__file__).with_name("report_keys.txt")
ONE = f"--local 1 {SHORT_RUN}"
BOTH = f"{ONE} --local-etcd 1"
GO = "--local 1 --runs 1 --key-space 10 --go-load ./go-load --goals"
WORKLOADS = ("put,get,get-serializable,mixed,ycsb-a,ycsb-b,ycsb-c,ycsb-d,ycsb-e,ycsb-f,txn,"
             "large-64k")
MIRROR = "--keys 100 --mirrors 2 --large 200 --disk-bytes 100K --rate 100"
AGENT = "--runs 1 --slices 2 --slice 10ms --rate 100 --warmup 0s --duration 300ms --goals"
COMPARE = "--runs 1 --warmup 0s --clients 4 --native-callers 4 --load-keys 100"

# The first word of a row's name is its command.
COMMANDS = {
    "put": f"{ONE} --tls --runs 2 --html report.html",
    "get": f"{ONE} --load 100 --rate 200 --poisson",
    "mixed": f"{ONE} --load 100 --api native --tls",
    "run": f"--local 1 --warmup 0s --load 200 --total 60 --clients 8 --workload {WORKLOADS}",
    "run native": f"--local 1 --warmup 0s --load 200 --total 60 --clients 8 --api native "
                  f"--workload {WORKLOADS},get-mirror",
    "watch": f"{BOTH} --watchers 40 --streams 4 --fan-out 2 --rate 200",
    "watch prefix": f"{ONE} --watch prefix --streams 5 --rate 100",
    "mirror": f"{ONE} --runs 1 {MIRROR} --python {sys.executable}",
    "mirror cache": f"{ONE} --runs 1 --cache-writes 100",
    "mirror workers": f"{ONE} --runs 1 --cache-workers 1,2 --keys 100",
    "mirror fleet": f"{BOTH} --fleet 98 --mirrors 2 --tls",
    "mirror site agents": f"{ONE} --runs 1 --fleet 30 --site-agents 3 --mirrors 2 --tls --goals",
    "mirror open": f"{ONE} --runs 1 --open 300",
    "lease": f"{BOTH} --leases 300 --expire 100 --expire-ttl 1s --revoke 50 --rate 100",
    "lease ttl": f"{ONE} --ttl-keys 3000 --rate 100 --expire-ttl 20s --runs 1 --goals",
    "compaction": f"{ONE} --revisions 1000 --rate 100 --before {BIN}/holdfastd --goals",
    "go-client": GO,
    "tls": GO,
    "idle": f"{GO} --quiet-for 1ms",
    "compare": f"{COMPARE} --duration 150ms --etcd-clients 4 --memory-keys 1000 --rest 0s "
               "--failover-rounds 1 --goals --html report.html",
    "compare sites": f"{COMPARE} --rtt 10,20,30 --total 4 --holdfastd-arg=--election-timeout=3000 "
                     "--etcd-arg=--election-timeout=3000",
    "failover": "--rounds 1 --clients 3",
    "catchup": "--bytes 1M --duration 300ms --clients 2",
    "members": "--clients 3",
    "scale": f"{BOTH} --keys 500,1000 --range-keys 200 --page 50",
    "scale recovery": "--keys 2000 --parts rebuild,restore,check --tls --peer-tls",
    "write-path": "--local 1 --local-etcd 1 --warmup 0s --duration 400ms --runs 1 --no-counts "
                  "--goals",
    "auth": "--pairs 2 --slices 2 --slice 5ms --clients 10 --users 300 --storms 1 --crowd 40 "
            "--spread 50ms --goals",
    "accounts": "--accounts 300 --cost 4 --runs 1",
    "agent": f"{AGENT} --parts calls,memory,watches,http --copy-bytes 280K --watches 7 "
             "--http-rate 200",
    "agent files": f"{AGENT} --parts files --files 3",
    "changes": f"--keys 2000 --files 150 --runs 1 --pairs 1 --slices 1 --before {BIN}/holdfastd "
               "--goals --tls",
    "stages": "--at 1,10 --load-keys 100 --warmup 0s --duration 200ms",
    "model": "--out .",
}
# The first word of a row's name is its drill.
DRILLS = {
    "leader-killed": "",
    "quorum-lost": "",
    "all-gone": "",
    "cold-start": "",
    "reboot": "",
    "deposed-leader": "",
    "paused": "",
    "bad-config": "",
    "revoked": "",
    "herd": "--duration 4s --simulated-clients 50",
    "half-open": "",
    "unavailable": "--duration 4s",
    "restore": "",
    "disk-damage": "--duration 2s",
    "fork": "",
    "logins": "--duration 2s",
    "logins-restart": "--duration 2s",
    "rights-too-old": "",
    "deny-users": "",
    "clocks-apart": "--duration 6s",
    "people-restart": "",
    "repair": "",
    "rollout": "--mirrors 4 --step-time 2s --parts rejected,crash-restart,good",
    "flood": "--duration 4s",
    "june-12": "--duration 8s",  # One goal needs writes that are made 6 s into the outage.
    "june-12 silent": "--duration 14s --silent",
    "november-18": "--bad-files 1",
}
# Not every drill has a table or phases.
OPTIONAL_DRILL_KEYS = {"tables", "rows", "columns", "phases", "fault", "from_s", "to_s"}
# On a busy machine, a short run with site agents may lack these tables.
OPTIONAL_COMMAND_KEYS = {"relative to direct", *(f"one site agent, {n}" for n in range(121))}
QUICK = ["put", "mixed", "run", "watch prefix", "lease", "failover", "june-12"]

# It stands in for holdfast-go-load, so that the test needs no Go.
GO_LOAD = r"""#!/bin/sh
case "$*" in *idle) echo ready; exec tail -f /dev/null;; esac
printf 'ready\ndone\n{"calls":1000,"seconds":2}\n'
"""
PYTHON_CLIENT = {"PYTHONPATH": str(Path(__file__).resolve().parents[2] / "client/python"),
                 "HOLDFAST_LIBRARY": str(BIN.parent / "client/libholdfast.so")}


def keys_of(value) -> set[str]:
    """Returns the keys at all depths."""
    if isinstance(value, dict):
        return set(value) | keys_of(list(value.values()))
    return set().union(*map(keys_of, value)) if isinstance(value, list) else set()


def read_keys() -> dict[str, set[str]]:
    """Returns the recorded keys of each row. All drills share the entry "drill"."""
    paragraphs = [text.split("\n", 1) for text in KEYS_FILE.read_text().split("\n\n")]
    return {row: set(re.findall(r'"([^"]*)"', " ".join(keys.split()))) for row, keys in paragraphs}


def write_keys(recorded: dict[str, set[str]]) -> None:
    paragraphs = [
        textwrap.wrap(" ".join(f'"{key}"' for key in sorted(keys)), 100, break_on_hyphens=False)
        for keys in recorded.values()]
    KEYS_FILE.write_text("\n".join(
        "\n".join([row, *lines, ""]) for row, lines in zip(recorded, paragraphs)))


class Row(BenchTest):
    def __init__(self, row: str) -> None:
        kind = "drill" if row in DRILLS else "model" if row == "model" else "command"
        super().__init__(f"test_{kind}")
        self.row = row

    def __str__(self) -> str:
        return self.row

    def check_report(self, words: str, entry: str) -> dict:
        report = self.report(bench(words, self.folder))
        if "--record" in sys.argv:
            optional = OPTIONAL_DRILL_KEYS if entry == "drill" else OPTIONAL_COMMAND_KEYS
            write_keys(read_keys() | {entry: keys_of(report) - optional})
        self.assertEqual(read_keys()[entry] - keys_of(report), set())
        for plot in self.folder.glob("*.svg"):
            ElementTree.parse(plot)
        return report

    def test_command(self) -> None:
        words = f"{self.row.split()[0]} {COMMANDS[self.row]}"
        if ("etcd" in words or "compare" in words) and not shutil.which("etcd"):
            self.skipTest("etcd is not installed")
        if self.row == "agent files" and not shutil.which("nginx", path="/usr/sbin:/usr/bin"):
            self.skipTest("nginx is not installed")
        (self.folder / "go-load").write_text(GO_LOAD)
        (self.folder / "go-load").chmod(0o700)
        with mock.patch.dict(os.environ, PYTHON_CLIENT):
            self.check_report(words, self.row)
        if "--html" in words:
            self.assertIn("<polyline", (self.folder / "report.html").read_text())

    def test_model(self) -> None:
        # This command has no JSON.
        subprocess.run([BIN / "holdfast-bench", "model", *COMMANDS["model"].split()],
                       cwd=self.folder, stdout=subprocess.DEVNULL, check=True)
        self.assertTrue([ElementTree.parse(plot) for plot in self.folder.glob("*.svg")])

    def test_drill(self) -> None:
        words = (f"drill {self.row.split()[0]} {DRILLS[self.row]} "
                 "--correctness-only --without-etcd --out .")
        [drill] = self.check_report(words, "drill")["drills"]
        self.assertTrue(drill["goals"])


class Table(unittest.TestCase):
    def names(self, arguments: str, line: str) -> set[str]:
        text = subprocess.check_output([BIN / "holdfast-bench", *arguments.split()], text=True)
        return set(re.findall(line, text, re.MULTILINE))

    def test_it_has_every_command_and_drill(self) -> None:
        self.assertEqual(self.names("--help", r"^  ([a-z-]+) +[A-Z]"),
                         {row.split()[0] for row in COMMANDS} | {"drill"})
        self.assertEqual(self.names("drill list", r"^ +\d* +([a-z][\w-]+) "),
                         {row.split()[0] for row in DRILLS})


def load_tests(loader, *_) -> unittest.TestSuite:
    groups = {"quick": QUICK, "commands": [row for row in COMMANDS if row not in QUICK],
              "drills": [row for row in DRILLS if row not in QUICK]}
    names = [name for name in sys.argv[2:] if name != "--record"] or groups
    rows = [Row(row) for name in names for row in groups.get(name, [name])]
    return unittest.TestSuite([loader.loadTestsFromTestCase(Table), *rows])


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v"])
