#!/usr/bin/env python3
"""Tests that the example service, built in another project, reads through an outage and a restart.

outage_test.py BUILD_DIR [TEST...]     (of the project in this folder)
"""

import subprocess
import sys
import threading
import unittest
from pathlib import Path

from harness.scratch import scratch_folder
from harness.waiting import PATIENCE

BUILD = Path(sys.argv[1]).resolve()


class Outage(unittest.TestCase):
    def start(self, program, *arguments):
        process = self.enterContext(subprocess.Popen(
            [BUILD / program, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            bufsize=1))
        timer = threading.Timer(2 * PATIENCE, process.kill)
        timer.start()
        self.addCleanup(timer.cancel)
        self.addCleanup(process.kill)
        return process

    def send(self, store, command):
        print(command, file=store.stdin)
        self.assertRegex(store.stdout.readline(), "^ok")

    def await_line(self, service, matches):
        self.assertTrue(any(map(matches, service.stdout)), "the service has ended")

    def test_the_service_keeps_reading(self):
        cache = scratch_folder(self)
        store = self.start("holdfast-fake-store")
        endpoints = store.stdout.readline().split()[1]
        self.send(store, "put /config/edge/limits 100")
        service = self.start("edge_service", endpoints, cache)
        self.await_line(service, lambda line: "max_rps=100" in line
                        and any(cache.glob("config_edge-*.0*")))

        self.send(store, "stop")
        for _ in range(10):
            self.assertIn("max_rps=100", service.stdout.readline())
        service.kill()
        service.wait()
        service = self.start("edge_service", endpoints, cache)
        self.assertRegex(service.stdout.readline(), "^max_rps=100 .* source=disk$")

        self.send(store, "put /config/edge/limits 200")
        self.send(store, "resume")
        self.await_line(service, lambda line: "max_rps=200" in line and "source=mirror" in line)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]], verbosity=2)
