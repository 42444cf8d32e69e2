#!/usr/bin/env python3
"""Tests the audit log of a real holdfastd (docs/run/audit.md).

audit_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import contextlib
import json
import sys
import unittest
from pathlib import Path

from auth.judge_doors import load_api, request_of
from auth.process_test import BAD_TOKEN, DENIED, NO_NAME, SOURCE, OneMember, client_methods


class Audit(OneMember):
    def lines(self):
        """Stops the member, which flushes its audit log. Returns the entries between start and stop."""
        self.member.stop()
        text = Path("audit").read_text()
        self.assertNotRegex(text, r"hush|hf1\.|\$2")
        self.assertEqual(Path("audit").stat().st_mode & 0o777, 0o600)
        lines = [json.loads(line) for line in text.splitlines()]
        self.assertEqual((lines[0]["event"], lines[-1]["event"]), ("start", "stop"))
        return lines[1:-1]

    def only_match(self, lines, **fields):
        found = [line for line in lines if fields.items() <= line.items()]
        self.assertEqual(len(found), 1, f"{fields} in {lines}")
        return found[0]

    def assert_logs_who_did_what(self, *flags):
        self.start("--audit-log=audit", *flags)
        root, ann, _ = self.enable_auth_with_users()
        ann.ask("Put", key=b"a-ordinary", value=b"hush")
        root.ask("Range", key=b"a-ordinary")
        ann.ask("Authenticate", name="ann", password="hush-ann")
        for name in ("bob", "hush-in-the-wrong-box"):
            with self.refused(".*authentication failed.*"):
                self.api_client().json("Authenticate", request_of("Authenticate", name=name, password="hush"))
        with self.refused(".*already exists"):
            root.ask("UserAdd", name="bob", hashedPassword="$2b$04$" + "." * 53)
        root.ask("Compact", revision=2)
        root.ask("UserGrantRole", user="ann", role="root")
        self.post("auth/user/delete", f"-H Authorization:{ann.token}", name="ann")
        lines = self.lines()
        self.assertNotIn("ordinary", str(lines))
        for line in lines:
            self.assertRegex(line["address"], r"^127\.0\.0\.1:\d+$")
        self.only_match(lines, call="Auth/RoleGrantPermission", role="r", permission="READWRITE", key="a", range_end="c", outcome="ok")
        self.only_match(lines, call="Auth/UserAdd", user="root", name="bob", outcome="refused")
        self.only_match(lines, call="KV/Compact", revision="2")
        self.only_match(lines, event="login", user="ann", by="proof")
        self.assertEqual([line.get("user") for line in lines if line["outcome"] == "denied"], ["bob", None])
        login = self.only_match(lines, event="login", user="ann", by="hash")
        self.only_match(lines, call="Auth/UserDelete", user="ann", name="ann", outcome="ok", token=login["token"])

    def test_the_log_records_who_did_what(self):
        self.assert_logs_who_did_what()

    def test_a_denial_has_one_line_over_every_protocol(self):
        self.start("--audit-log=audit")
        root, ann, _ = self.enable_auth_with_users()
        root.ask("Put", key=b"z", lease=root.ask("LeaseGrant", ID=255, TTL=600).ID)
        keys = []
        for way in (ann.unary, ann.json, ann.exchange):
            for method in ("Range", "Put", "Txn"):
                keys.append(f"z {way.__name__} {method}")
                fields = {"key": keys[-1].encode()}
                if method == "Txn":
                    fields = {"compare": [{"key": b"a"}], "failure": [{"request_put": {"value": b"hush", **fields}}]}
                with self.refused(DENIED):
                    way(method, request_of(method, **fields))
            with self.refused(DENIED):  # This denial is decided only when the write is applied.
                way("Put", request_of("Put", key=b"a", value=b"hush", lease=255))
        with contextlib.closing(ann.watch("Watch", request_of("Watch", create_request={"key": b"z watch"}))) as responses:
            self.assertTrue(next(responses).canceled)
        self.shell("! holdfastctl --user ann:hush-ann put 'z stamped' hush")
        with self.refused(DENIED):
            ann.ask("LeaseRevoke", ID=255)
        with self.refused(BAD_TOKEN):
            self.api_client("hush-token").ask("UserList")
        denials = [line for line in self.lines() if line["outcome"] == "denied"]
        for key in (*keys, "z watch", "z stamped"):
            self.only_match(denials, key=key, user="ann", error=DENIED)
        self.only_match(denials, call="Lease/LeaseRevoke", id="ff")
        self.assertEqual(len(denials), len(keys) + 3 + 4, denials)

    def test_every_method_logs_an_unauthenticated_call(self):
        self.start("--audit-log=audit")
        self.enable_auth_with_users()
        refused = [method for package, method in client_methods() if NO_NAME in self.raw(package, method, "")]
        self.assertGreater(len(refused), 55)
        self.assertEqual([line["call"] for line in self.lines() if line.get("error") == NO_NAME], refused)

    def test_a_full_disk_neither_blocks_calls_nor_admits_denied_ones(self):
        Path("audit").symlink_to("/dev/full")
        self.start("--audit-log=audit")
        _, ann, _ = self.enable_auth_with_users()
        with self.refused(DENIED):
            ann.ask("Put", key=b"z")
        self.member.await_log("cannot write --audit-log=audit: No space left")
        self.assertIn("\nholdfast_audit_failing 1\n", self.shell(f"curl -sS {self.url}/metrics"))
        Path("audit").unlink()
        self.only_match(self.lines(), key="z", outcome="denied")

    def test_an_unusable_path_is_reported_before_the_disk_is_touched(self):
        for path, words in (("nowhere/audit", "No such file"), (".", "Is a directory"), ("./data/audit", "is inside --data-dir")):
            self.assertIn(words, self.shell(f"! holdfastd --data-dir data/ --audit-log {path} "
                                            "--listen-client-urls http://127.0.0.1:0 --listen-peer-urls http://127.0.0.1:0 2>&1"))
        self.assertFalse(Path("data").exists())

    def test_a_refused_certificate(self):
        self.start_with_tls("--trusted-ca-file=ca.crt", "--audit-log=audit")
        self.shell(self.issuing + f"new own; ! curl -s --cacert ca.crt --cert own.crt --key own.key {self.url}/health")
        line = self.only_match(self.lines(), event="handshake", port="client")
        self.assertRegex("{address} {certificate} {error}".format(**line), r"^127\.0\.0\.1:\d+ .*own.* self.signed")


if __name__ == "__main__":
    load_api(SOURCE / "api")
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]], warnings="ignore")
