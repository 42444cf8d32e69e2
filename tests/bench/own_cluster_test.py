#!/usr/bin/env python3
"""Tests holdfast-bench on an existing cluster, and its fleets and large stores at a small size.

own_cluster_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd, holdfastctl)
"""

import base64
import os
import pty
import subprocess
import sys
import unittest
from unittest import mock

from bench.auth_process_test import BIN, SHORT_RUN, BenchTest, bench


def values(report, side, title):
    table = report["sides"][side]["runs"][0]["tables"][title]
    return {name: cell["value"] for name, cell in table.items()}


class ExistingCluster(BenchTest):
    def setUp(self):
        super().setUp()
        [self.member] = self.start_cluster("a")
        self.at = f"--endpoints {self.member.client} {SHORT_RUN}"

    def keys(self):
        found = self.member.call("kv/range", key="AA==", range_end="AA==", keys_only=True)
        return {base64.b64decode(kv["key"]) for kv in found.get("kvs", [])}

    def test_commands_follow_each_other_and_remove_only_their_keys(self):
        for key in (b"bench/123", b"bench/202701020000000001", b"bench/00000000000000000x"):
            self.member.call("kv/put", key=base64.b64encode(key).decode())
        own = self.keys()
        self.report(bench(f"put --load 3000 {self.at}", self.folder))
        self.report(bench(f"mirror --fleet 20 --mirrors 1 {self.at}", self.folder))
        self.assertEqual(len(self.keys() - own), 3000)
        self.report(bench(f"lease --leases 20 --expire 0 --revoke 2 --clean-up {self.at}",
                          self.folder))
        self.assertEqual(self.keys(), own)
        self.assertNotIn("leases", self.member.call("lease/leases"))

    def test_mirror_cleans_up_after_a_run_that_could_not(self):
        others = {b"bench/m0123abcd", b"bench/m0123abcde/m/1", b"bench/mirrors/1"}
        for key in others | {b"bench/m0123abcd/m/1"}:
            self.member.call("kv/put", key=base64.b64encode(key).decode())
        self.report(bench(f"mirror --fleet 2 --mirrors 1 --clean-up {self.at}", self.folder))
        self.assertEqual(self.keys(), others)

    def test_changes_of_one_key_that_arrive_together_are_not_missed(self):
        self.report(bench(f"mirror --keys 1 --mirrors 2 --large 0 --disk-bytes 0 {self.at}",
                          self.folder))

    def test_credentials_in_the_environment_go_only_to_their_cluster(self):
        login = {"HOLDFAST_USER": "ann", "HOLDFAST_PASSWORD_FILE": "absent"}
        with mock.patch.dict(os.environ, login, HOLDFAST_ENDPOINTS=self.member.client):
            self.assertIn("absent", bench(f"put {SHORT_RUN}", self.folder).stderr)
        with mock.patch.dict(os.environ, login, HOLDFAST_ENDPOINTS=self.address()):
            self.report(bench(f"put {self.at}", self.folder))

    def test_a_command_that_starts_a_cluster_leaves_that_of_the_environment_alone(self):
        before = self.member.revision()
        with mock.patch.dict(os.environ, HOLDFAST_ENDPOINTS=self.member.client):
            self.report(bench(f"watch --watchers 2 --streams 1 {SHORT_RUN}", self.folder))
        self.assertEqual(self.member.revision(), before)

    def test_a_run_without_a_successful_put_fails(self):
        self.member.call("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", memberID="0")
        done = bench(f"watch --watchers 2 --streams 1 {self.at}", self.folder)
        self.assertEqual(done.returncode, 1, done.stdout)
        self.assertIn("RESOURCE_EXHAUSTED", done.stdout)

    def run_on_terminal_until(self, command, text):
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=theirs) as process:
            os.close(theirs)
            shown = b""
            while text not in shown:
                shown += os.read(ours, 4096)
            process.terminate()
        return shown

    def test_a_compaction_can_be_stopped_after_its_warning(self):
        before = self.member.revision()
        command = [BIN / "holdfast-bench", "compaction", *self.at.split()]
        self.assertIn(b"ALL keys", self.run_on_terminal_until(command, b"Ctrl-C"))
        self.assertEqual(self.member.revision(), before)

    def test_a_slow_step_shows_its_progress(self):
        command = [BIN / "holdfastctl", "snapshot", "status", "-"]
        self.assertIn(b"receiving the backup: 2 s", self.run_on_terminal_until(command, b" s"))


class LocalCluster(BenchTest):
    def test_a_fleet_goes_through_every_phase(self):
        words = "mirror --fleet 98 --mirrors 2 --tls --local 1 --local-etcd 1 " + SHORT_RUN
        report = self.report(bench(words, self.folder))
        fleet = values(report, "holdfast", "fleet of 98")
        self.assertEqual(fleet["rollout_mirrors"], 100)
        self.assertEqual(fleet["return_full_syncs"], 0)
        self.assertGreaterEqual(fleet["rollout_trials"], 8)
        self.assertGreater(values(report, "etcd", "fleet of 98")["p99"], 0)

    def test_a_store_goes_through_every_recovery(self):
        words = "scale --keys 2000 --parts rebuild,restore,check --tls --peer-tls"
        store = values(self.report(bench(words, self.folder)), "holdfast", "2000 keys")
        self.assertLessEqual({"backup", "rebuild", "hashing", "restore", "check"}, store.keys())

    def test_apply_gets_the_certificates(self):
        self.report(bench("changes --tls --runs 1 --files 20 --parts apply", self.folder))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
