#!/usr/bin/env python3
"""Tests revision metadata and the Changes service over HTTP, on real members.

process_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import base64
import json
import subprocess
import sys
import unittest

from harness.members import KEY, ROOT, Cluster, Member, Refusal
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually


def b64(text):
    return base64.b64encode(text.encode()).decode()


def change(member, call, token="", **fields):
    return member.call("holdfast/change/" + call, token, **fields)


def newest(member, token="", **fields):
    return change(member, "history", token, limit=1, **fields)["revisions"][0]


class ChangeCluster(Cluster):
    def enable_auth(self, member):
        """Enables auth, and returns the token of user `one`, who may read and write prefix KEY."""
        member.call("auth/user/add", **ROOT)
        member.call("auth/user/grant", user="root", role="root")
        member.call("auth/role/add", name="one")
        member.call("auth/role/grant", name="one", perm={"permType": "READWRITE", "key": KEY, "range_end": b64("l")})
        member.call("auth/user/add", name="one", password="of one prefix")
        member.call("auth/user/grant", user="one", role="one")
        member.call("auth/enable")
        self.token = member.login()
        return member.call("auth/authenticate", name="one", password="of one prefix")["token"]


class ThisRelease(ChangeCluster):
    def put_because(self, member: Member, why):
        status, body = member.request("POST", "/v3/kv/put", json.dumps({"key": KEY}), {"Grpc-Metadata-holdfast-why": why})
        return status, json.loads(body)

    def test_every_member_returns_the_same_revision_metadata(self):
        a, b, c = self.found(NEW, NEW, NEW)
        self.put_because(b, "caf%C3%A9 at 100%, %zz and %4")
        note = newest(a)["note"]
        self.assertEqual((note["why"], note["from"]), ("café at 100%, %zz and %4", "127.0.0.1"))
        c.kill()
        c.start()
        self.settle()
        self.assertEqual([newest(member)["note"] for member in (b, c)], [note, note])

    def test_a_reason_that_cannot_be_kept_refuses_the_write(self):
        [a] = self.found(NEW)
        for why, cause in (("x" * 257, "257 bytes"), ("%FF", "not UTF-8")):
            status, response = self.put_because(a, why)
            self.assertEqual(status, 400)
            self.assertIn(cause, response["message"])
        self.assertEqual(a.get(), "secret")

    def test_revision_metadata_does_not_count_against_the_request_limit(self):
        [a] = self.start_cluster("a", "--max-request-bytes=65536")
        # Besides the value, the command holds its origin and sequence number, the key, tags and
        # lengths.
        request = json.dumps({"key": KEY, "value": b64("v" * (65536 - 25))})
        self.assertEqual(a.request("POST", "/v3/kv/put", request, {"Grpc-Metadata-holdfast-why": "x" * 256})[0], 200)
        # The limit does not apply to what the member itself writes either.
        a.call("kv/put", key=b64("k2"), value=b64("v" * 60000))
        deleted = a.call("kv/deleterange", key=KEY, range_end=b64("l"))["header"]["revision"]
        self.assertEqual(change(a, "restore", undo=deleted)["tally"], {"added": "2"})

    def test_a_cross_origin_request_reverts_nothing(self):
        [a] = self.found(NEW)
        for origin, status in (("http://elsewhere.example", 403), ("null", 403), (f"http://{a.client}", 200)):
            self.assertEqual(a.get(), "secret")
            response = a.request("POST", "/v3/holdfast/change/restore", '{"undo": 2}', {"Origin": origin})
            self.assertEqual(response[0], status)

    def test_the_end_of_a_lease_is_recorded_as_such(self):
        [a] = self.found(NEW)
        for ends in (lambda lease: a.call("lease/revoke", ID=lease),
                     lambda _: eventually(lambda: "kvs" not in a.call("kv/range", key=KEY))):
            lease = a.call("lease/grant", TTL=2)["ID"]
            a.call("kv/put", key=KEY, lease=lease)
            ends(lease)
            self.assertEqual(newest(a)["note"]["kind"], "LEASE_END")
            self.assertIn("at_ms", newest(a)["note"])

    def test_the_survivor_shows_all_and_writes_nothing(self):
        a, b, c = self.found(NEW, NEW, NEW)
        one = self.enable_auth(a)
        a.put("bad", one)
        b.kill()
        c.kill()
        self.assertEqual(newest(a, one, prefix=KEY, serializable=True)["note"]["user"], "one")
        self.assertEqual(change(a, "restore", one, undo=3, dry_run=True, serializable=True)["parts"], "1")
        self.assertNotIn("repairs", change(a, "repairs", one))
        with self.assertRaisesRegex(Refusal, r"^\(14, "):
            change(a, "restore", one, undo=3)
        for call in ("history", "diff"):
            with self.assertRaisesRegex(Refusal, "permission denied"):
                change(a, call, one, serializable=True)


class AfterARestore(ChangeCluster):
    def ctl(self, *words):
        done = subprocess.run([NEW.with_name("holdfastctl"), f"--timeout={PATIENCE}s", *words],
                              env={}, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=2 * PATIENCE, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)

    def restore_with_users(self):
        """Returns the token of user `one` in the restored cluster."""
        a, _, _ = self.found(NEW, NEW, NEW)
        self.enable_auth(a)
        backup = self.folder / "backup"
        self.ctl("--endpoints", a.client, "--user={name}:{password}".format(**ROOT),
                 "snapshot", "save", backup)
        for member in self.members:
            member.kill()
        for member in self.members:
            member.data = self.folder / f"{member.name}-restored"
            self.ctl("snapshot", "restore", "--replace-source", backup, "--data-dir", member.data,
                     "--name", member.name, self.initial_cluster_flag(),
                     "--initial-advertise-peer-urls", member.peer, "--bump-revision=0")
            member.start()
        self.settle()
        self.token = a.login()
        a.put("secret", self.token)
        return a.call("auth/authenticate", name="one", password="of one prefix")["token"]

    def test_the_first_undo_without_root_needs_no_absent_member(self):
        one = self.restore_with_users()
        a, b, c = self.members
        c.stop()
        a.await_ready()
        change(a, "restore", one, undo=a.put("bad", one))
        self.assertEqual({member.get(one) for member in (a, b)}, {"secret"})


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
