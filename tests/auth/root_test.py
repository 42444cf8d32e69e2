#!/usr/bin/env python3
"""Tests how root's password is set at bootstrap and recovered after a loss (Auth F1, R1 to R3).

root_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import os
import subprocess
import sys
import unittest

from harness.members import ROOT, Cluster, Refusal
from harness.programs import NEW
from harness.server import await_all_ready
from harness.waiting import PATIENCE, eventually
from tls.manual import commands

_, MAKE, VOTE, _ = commands("run/auth.md", "Recover the root password")
NO_NAME, AUTH_PENDING = "user name is empty", "until the cluster has enabled auth"


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


class WithRootPassword(Cluster):
    def plan(self, names):
        self.password = self.folder / "root.password"
        self.password.write_bytes(b"\xef\xbb\xbf" + ROOT["password"].encode() + b" \r\n")
        return self.new_cluster(names, f"--root-password-file={self.password}", "--audit-log=stderr")

    def start(self, members):
        for member in members:
            member.start()
        await_all_ready(members)
        return members

    def refused(self, words):
        return self.assertRaisesRegex(Refusal, words)


class Bootstrap(WithRootPassword):
    def test_nobody_is_served_before_auth_is_on(self):
        a, b, c = self.plan("abc")
        a.start()
        for call in (lambda: a.get(serializable=True), lambda: a.put("x"), lambda: a.call("auth/user/add", name="eve")):
            with self.refused(AUTH_PENDING):
                call()

        def auth_is_on(member):
            with self.refused(f"{AUTH_PENDING}|{NO_NAME}|catching up") as caught:
                member.get(serializable=True)
            return NO_NAME in str(caught.exception)

        b.start()
        c.start()
        for member in (b, c):
            eventually(lambda: auth_is_on(member))
        self.settle()
        a.put("first", c.login())
        self.assertEqual(b.call("auth/user/list", a.login())["users"], ["root"])

    def test_the_file_is_ignored_after_bootstrap(self):
        [a] = self.start(self.plan("a"))
        a.kill()
        self.password.unlink()
        self.start([a])
        a.call("auth/disable", a.login())
        a.stop()
        self.password.write_text("another")
        self.start([a])
        a.await_log("auth is OFF")
        a.call("auth/enable")
        a.put("as before", a.login())

    def test_a_member_that_joins_with_another_password_or_none_changes_nothing(self):
        [a] = self.start(self.plan("a"))
        self.token = a.login()
        self.password.write_text("another")
        for name, file in (("b", self.password), ("c", self.folder / "long gone")):
            late = self.add(learner=True, name=name)
            late.start(NEW, f"--root-password-file={file}")
            late.await_log("published")
            a.put("as before", late.login())

    def test_a_cluster_with_keys_waits_for_no_absent_member(self):
        a, b, c = self.found(NEW, NEW, NEW)
        (self.folder / "password").write_text(ROOT["password"])
        c.stop()
        a.stop()
        a.start(NEW, f"--root-password-file={self.folder}/password")
        a.await_log("auth is on")
        c.start()
        self.settle()
        for member in b, c:
            self.assertEqual(member.get(member.login()), "secret")
            self.assertEqual(member.request("POST", "/v3/kv/range", '{"key": "aw=="}')[0], 400)

    def test_a_bad_file_keeps_it_from_starting(self):
        [a] = self.plan("a")
        for content, words in ((b" \n", "is empty"), (b"hush\nhush", "several lines"), ("hush".encode("utf-16"), "UTF-16"),
                               (b"hush\xe4", "not UTF-8"), (b"hush" * 19, "72 bytes"), (b"hush", "5 characters"), (None, "no such file")):
            self.password.write_bytes(content) if content else self.password.unlink()
            a.launch(NEW, "--password-min-length=5")
            self.assertEqual(a.exit_code(), 1)
            self.assertRegex(a.log, f"--root-password-file=.*{words}")
            self.assertNotRegex(a.log, "hush|ready to serve")


class Recovery(WithRootPassword):
    def shell(self, line, member, code=0):
        environment = {"PATH": f"{NEW.parent}:{os.environ['PATH']}", "HOLDFAST_ENDPOINTS": member.client}
        done = subprocess.run(line, shell=True, cwd=self.folder, env=environment, text=True, timeout=PATIENCE, capture_output=True)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def make_request(self, member):
        (self.folder / "new.password").write_text("found again\n")
        self.request = self.folder / "recovery.request"
        self.shell(MAKE, member)

    def vote(self, member, code=0):
        return self.shell(VOTE.replace("sudo ", "").replace("/var/lib/holdfast/data", str(member.data)), member, code)

    def login(self, member):
        return member.call("auth/authenticate", name="root", password="found again")["token"]

    def test_two_of_three_members_recover_root_as_in_the_manual(self):
        a, b, c = self.start(self.plan("abc"))
        before = a.login()
        self.make_request(a)
        for _ in range(2):
            self.assertIn("1 of 2 votes", self.vote(a))
        with self.refused("authentication failed"):
            self.login(a)
        a.stop()  # Its vote is already in the log.
        b.await_ready()
        self.request.write_bytes(b"\xef\xbb\xbf  " + self.request.read_bytes().replace(b"\n", b"\r\n\r\n"))
        self.assertIn("root has the new password", self.vote(b))
        self.assertIn("nothing was changed", self.vote(c))
        c.stop()
        c.await_log('"event":"root-recovered"')
        self.start([a])
        for member in (a, b):
            member.await_log('"event":"root-recovered"')
            self.assertEqual(member.metrics()["holdfast_auth_root_recoveries_total"], 1)
            member.put("mine", self.login(member))
            with self.refused("invalid auth token"):
                member.get(before)
            with self.refused("authentication failed"):
                member.login()
            self.assertNotRegex(member.log, r"found again|\$2b")

        a.call("auth/user/changepw", self.login(a), **ROOT)
        for member in (a, b):
            self.assertIn("out of date", self.vote(member, code=5))
        b.login()

    def test_a_foreign_an_old_and_a_changed_request(self):
        [a] = self.start(self.plan("a"))
        self.make_request(a)
        intact = self.request.read_text()
        made = int(intact.split()[3])
        for index, word, message in ((1, "bad", "is for cluster bad"), (3, made - 25 * 3600, "holds for 24h"), (3, 2**63 - 1, "holds for 24h")):
            words = intact.split()[:-1]
            words[index] = str(word)
            self.request.write_text(f"{' '.join(words)} {crc32c(' '.join(words).encode()):08x}")
            self.assertIn(message, self.vote(a, code=5))
        (a.data / "by-hand").write_text(intact.replace("$2b$10", "$2b$04"))
        (a.data / "by-hand").rename(a.data / "recover-root")
        a.await_log("refused: the request was cut or changed")
        a.put("as before", a.login())


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
