#!/usr/bin/env python3
"""Tests what short processes read, cache and log, with a real member.

python_start_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfast_c)
"""

import subprocess
import sys
import unittest
from pathlib import Path

from harness.members import Cluster
from harness.programs import NEW
from harness.waiting import PATIENCE

BUILD, SOURCE = (Path(argument).resolve() for argument in sys.argv[1:3])
ENVIRONMENT = {"HOLDFAST_LIBRARY": str(BUILD / "client/libholdfast.so"),
               "PYTHONPATH": str(SOURCE / "client/python")}
READ = "print(client.mirror('/c/').get('/c/k').as_str(), flush=True)"
REFUSING = "127.0.0.1:1"


class ShortProcesses(Cluster):
    def setUp(self):
        super().setUp()
        [self.member] = self.found(NEW)

    def job(self, code, endpoint=None, cache="cache", validator="lambda records: True"):
        config = {"endpoints": (endpoint or self.member.client).split(","),
                  "disk_dir": cache and str(self.folder / cache),
                  "prefixes": [{"prefix": "/c/", "cluster_wait": "1h",
                                "validator_timeout": "1h"}]}
        program = ("import holdfast, logging, os, sys\n"
                   "logging.basicConfig(format='%(name)s %(levelname)s %(message)s')\n"
                   f"client = holdfast.Client(validators={{'/c/': {validator}}}, **{config})\n")
        return subprocess.run([sys.executable, "-B", "-c", program + code], env=ENVIRONMENT,
                              capture_output=True, text=True, timeout=PATIENCE, check=False)

    def put(self, value):
        self.job(f"client.put('/c/k', {value!r})", cache="writer").check_returncode()

    def test_a_job_reads_and_caches_the_newest_value_however_it_exits(self):
        # The cache serves only clients that have an endpoint of its cluster.
        self.job("", f"{self.member.client},{REFUSING}").check_returncode()
        for end in ("", "client.close()", "pass", "sys.exit(3)", "os._exit(0)", "1 / 0"):
            self.put(end)
            healthy = self.job(f"{READ}\n{end}")
            self.assertEqual(healthy.stdout, end + "\n")
            self.assertNotIn("WARNING", healthy.stderr)
            in_outage = self.job(READ, REFUSING)
            self.assertEqual(in_outage.stdout, end + "\n")
            self.assertRegex(in_outage.stderr, r"^holdfast WARNING .* is stale \(source disk.*\n$")

    def test_a_cache_that_cannot_be_created_is_logged(self):
        (self.folder / "file").touch()
        self.assertRegex(self.job("", cache="file/cache").stderr, "no usable disk cache")

    def test_a_damaged_cache_is_not_called_missing(self):
        self.put("1")
        self.job(READ)
        for file in (self.folder / "cache").iterdir():
            if file.suffix in (".good", ".unproven"):
                file.write_bytes(b"damaged")
        said = self.job(READ, REFUSING).stderr
        self.assertIn("no usable disk cache of", said)
        self.assertNotIn("none was found", said)

    def test_a_held_update_is_logged(self):
        self.put("1")
        self.job("")
        self.put("typo")
        job = self.job(READ, validator="lambda records: int(records[b'/c/k'])")
        self.assertEqual(job.stdout, "1\n")
        self.assertRegex(job.stderr, r"holds revision \d back until the data is corrected.*typo")

    def test_a_line_reaches_the_logger_while_the_program_runs(self):
        self.put("1")
        job = self.job("import threading\n"
                       "logged = threading.Event()\n"
                       "logging.getLogger('holdfast').addFilter(\n"
                       "    lambda line: 'typo' in line.getMessage() and logged.set())\n"
                       "client.put('/c/k', 'typo')\n"
                       "print(logged.wait())", validator="lambda records: int(records[b'/c/k'])")
        self.assertEqual(job.stdout, "True\n")


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[3:])
