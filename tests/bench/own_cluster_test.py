#!/usr/bin/env python3
"""Tests holdfast-bench on an existing cluster, also with auth enabled.

own_cluster_test.py BUILD_DIR [TEST...]     (built: holdfast-bench, holdfastd, holdfastctl)
"""

import base64
import os
import pty
import subprocess
import sys
import unittest
from unittest import mock

from bench.case import BIN, PASSWORD, SHORT_RUN, BenchTest, bench
from harness.server import Server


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

    def test_a_million_leases_can_be_stopped_after_their_notice(self):
        command = [BIN / "holdfast-bench", "lease", *self.at.split()]
        self.assertIn(b"1010000 leases", self.run_on_terminal_until(command, b"Ctrl-C"))
        self.assertNotIn("leases", self.member.call("lease/leases"))

    def test_a_command_says_what_it_will_write(self):
        said = bench(f"put --load 2048 --value-size 1000 --rate 50 {self.at}", self.folder).stderr
        self.assertIn("  2048 keys (2.0 MiB)\n", said)
        self.assertIn("puts of 1000 bytes to at most 2048 keys (2.0 MiB), up to 50 a second", said)
        self.assertNotIn("this writes", bench(f"get {self.at}", self.folder).stderr)

    def test_a_slow_step_shows_its_progress(self):
        command = [BIN / "holdfastctl", "snapshot", "status", "-"]
        self.assertIn(b"receiving the backup: 2 s", self.run_on_terminal_until(command, b" s"))


class SecuredCluster(BenchTest):
    def test_a_command_without_tls_is_told_about_it(self):
        member = Server(self.address())
        member.scheme = "https"
        self.addCleanup(member.kill)
        member.run([BIN / "holdfastd", "--data-dir", self.folder / "member", "--auto-tls",
                    f"--listen-client-urls={member.url}", f"--advertise-client-urls={member.url}",
                    f"--listen-peer-urls=http://{self.address()}"])
        member.urls()
        (self.folder / "password").write_text(PASSWORD)
        for command in ("put", "lease", "mirror", "get --user ann --password-file password"):
            with self.subTest(command):
                done = bench(f"{command} --endpoints {member.client}", self.folder)
                self.assertEqual(done.returncode, 1)
                self.assertIn("if the port speaks TLS", done.stdout + done.stderr)
                self.assertIn("--service-dir", done.stdout + done.stderr)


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


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
