#!/usr/bin/env python3
"""Tests the library's logins against a real holdfastd and against etcd. etcdctl manages the users.

login_process_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfast_c)
"""

import os
import queue
import re
import shutil
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

BUILD = Path(sys.argv[1]).resolve()
os.environ["HOLDFAST_LIBRARY"] = str(BUILD / "client/libholdfast.so")
sys.path.insert(0, f"{sys.argv[2]}/client/python")
import holdfast  # noqa: E402
from harness.members import FAST_HASHES, Cluster  # noqa: E402
from harness.programs import NEW  # noqa: E402
from harness.waiting import PATIENCE  # noqa: E402


class OnAnyServer:
    base_flags = (FAST_HASHES,)

    def setUp(self):
        super().setUp()
        [member] = self.new_cluster("a", *self.flags)
        member.ready_path, self.endpoint = "/health", member.client
        self.start_members(self.program)
        self.root = []
        self.states = queue.Queue()
        self.password = self.folder / "password"
        self.password.write_bytes(b"first\r\n")
        self.ctl("put /c/k 1", "user add root:r", "user grant-role root root", "role add edge",
                 "role grant-permission edge --prefix read /c/",
                 "role grant-permission edge --prefix readwrite /w/",
                 "user add ann:first", "user grant-role ann edge")

    def ctl(self, *lines, stdin_text=""):
        for line in lines:
            done = subprocess.run(
                ["etcdctl", f"--endpoints={self.endpoint}", *self.root, *line.split()],
                input=stdin_text, text=True, capture_output=True, timeout=PATIENCE, check=False)
            self.assertEqual(done.returncode, 0, f"{line}: {done.stderr}")

    def auth(self, on):
        self.ctl("auth enable" if on else "auth disable")
        self.root = ["--user=root:r"] if on else []

    def open(self, **policy):
        return self.enterContext(holdfast.Client(
            endpoints=[self.endpoint], disk_dir=self.folder / "cache",
            credentials={"user": "ann", "password_file": self.password},
            prefixes=[{"prefix": "/c/", **policy}, {"prefix": "/w/"}],
            on_state=lambda prefix, _, to, why: self.states.put(f"{prefix} {to} {why}")))

    def await_state(self, pattern):
        while not re.match(pattern, self.states.get(timeout=PATIENCE)):
            pass

    def writes_and_sees_it(self, client):
        client.mirror("/w/").wait_for(client.put("/w/k", "v").token, PATIENCE)

    def error_of(self, call, *arguments):
        with self.assertRaises(holdfast.Error) as caught:
            call(*arguments)
        self.assertFalse(caught.exception.maybe_committed)
        return caught.exception.code

    def test_the_password_rotates(self):
        self.auth(True)
        client = self.open()
        self.assertEqual(client.mirror("/c/").get("/c/k").value, b"1")
        self.assertEqual(self.error_of(client.put, "/c/k", "2"), "PERMISSION_DENIED")
        self.ctl("user passwd ann --interactive=false", stdin_text="second\n")
        self.assertEqual(self.error_of(client.put, "/w/k", "v"), "UNAUTHENTICATED")
        self.password.write_text("second")
        self.writes_and_sees_it(client)

    def test_the_client_works_while_auth_is_toggled(self):
        client = self.open()
        for on in (True, False, True):
            self.writes_and_sees_it(client)
            self.auth(on)
        self.writes_and_sees_it(client)


@unittest.skipUnless(shutil.which("etcd"), "etcd is not installed")
class OnEtcd(OnAnyServer, Cluster):
    program, flags = shutil.which("etcd"), ["--enable-grpc-gateway=false"]


class OnHoldfast(OnAnyServer, Cluster):
    program, flags = NEW, []

    def test_no_batched_write_is_lost_or_doubled_by_new_logins(self):
        client = self.open()
        stop = threading.Event()

        def write():
            count = 0
            while not stop.is_set():
                client.put("/w/count", "v", deadline=PATIENCE)
                count += 1
            return count

        with ThreadPoolExecutor(4) as pool:
            writers = [pool.submit(write) for _ in range(4)]
            try:
                self.auth(True)
                self.writes_and_sees_it(client)
            finally:
                stop.set()
        self.assertEqual(client.get("/w/count").entries[0].version,
                         sum(writer.result() for writer in writers))

    def test_a_recreated_user_can_keep_writing(self):
        self.auth(True)
        client = self.open()
        self.writes_and_sees_it(client)
        self.ctl("user delete ann", "user add ann:second", "user grant-role ann edge")
        self.password.write_text("second")
        self.writes_and_sees_it(client)

    def test_a_revoked_prefix_is_forgotten_and_comes_back(self):
        self.auth(True)
        client = self.open(forget_when_denied="1ms")
        self.ctl("role revoke-permission edge --prefix /c/")
        self.await_state("/c/ expired .*permission denied")
        self.assertEqual(self.error_of(client.mirror("/c/").get, "/c/k"), "DATA_LOSS")
        self.writes_and_sees_it(client)
        self.ctl("role grant-permission edge --prefix read /c/")
        self.await_state("/c/ live")
        self.assertEqual(client.mirror("/c/").get("/c/k").value, b"1")
        self.ctl("user delete ann")
        self.await_state("/c/ expired .*authentication failed")
        self.assertEqual(client.mirror("/w/").get("/w/k").value, b"v")


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[3:], verbosity=2)
