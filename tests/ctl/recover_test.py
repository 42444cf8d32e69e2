#!/usr/bin/env python3
"""Tests the client side of `holdfastctl auth recover`, with the test acting as the member.

The tests in tests/auth cover the vote of real members.
"""

import fcntl
import os

from ctl.shell import REFUSED, UNAVAILABLE, UNKNOWN, USAGE, Base, main
from harness.waiting import PATIENCE, eventually

NEW = "auth recover --new --request request"
SUBMIT = "auth recover --data-dir data --request request"


class CreatingARequest(Base):
    def test_it_needs_no_login_and_replaces_no_file(self) -> None:
        self.ctl(NEW, UNAVAILABLE)
        self.serve()
        self.assertIn("no recovery is needed", self.ctl(NEW, REFUSED))
        self.enable()
        self.assertIn("no password", self.ctl(NEW, USAGE, b"\n"))
        self.assertIn("72 bytes", self.ctl(NEW, USAGE, b"sesame" * 13))
        self.ctl(f"{NEW} sesame", USAGE)
        self.assertIn("--data-dir", self.ctl(NEW, given=b"sesame-n\n", USER="root", PASSWORD_FILE="lost"))
        request, status = self.folder / "request", self.json("auth status")
        self.assertEqual(request.stat().st_mode & 0o777, 0o600)
        self.assertEqual(request.read_text().split()[1:3],
                         [status["header"]["cluster_id_hex"], str(status["auth_revision"])])
        self.assertIn("already exists", self.ctl(NEW, USAGE, b"sesame-n\n"))

    def test_wrong_usage_and_an_unsupported_server(self) -> None:
        for line in ("auth recover --request r", f"{NEW} --data-dir d", "auth end-tokens", "auth end-tokens a --all"):
            self.ctl(line, USAGE)
        self.serve(program="etcd")
        for line in (NEW, "auth end-tokens --all", "auth rotate-key"):
            self.assertIn("it is etcd", self.ctl(line, REFUSED))


class SubmittingARequest(Base):
    def setUp(self) -> None:
        super().setUp()
        self.serve()
        self.enable()
        self.ctl(NEW, given=b"sesame-n")
        self.members[0].kill()
        self.text = (self.folder / "request").read_text()
        self.data, self.submitted = self.folder / "data", self.folder / "data/recover-root"
        self.data.mkdir()
        self.write("data/member.json", b"{}")
        self.lock = self.enterContext(open(self.data / "LOCK", "w"))
        fcntl.flock(self.lock, fcntl.LOCK_EX)

    def waiting(self):
        command = self.start(SUBMIT, {"HOLDFAST_USER": "root", "HOLDFAST_CACERT": "missing"})
        eventually(self.submitted.exists)
        return command

    def test_each_response_has_its_exit_code_and_no_symlink_is_followed(self) -> None:
        if os.geteuid() == 0:
            os.chown(self.data, 12345, 12345)
        self.write("request", self.text.replace("\n", "\r\n").encode("utf-8-sig"))
        self.write("other", b"recovered: long ago")
        for word, code in {"recovered": 0, "counted": 0, "refused": REFUSED, "unknown": UNKNOWN, "?": UNKNOWN}.items():
            for name in ("recover-root.part", "recover-root.answer"):
                (self.data / name).symlink_to("../other")
            command = self.waiting()
            self.assertEqual((self.submitted.read_text(), self.submitted.stat().st_uid, self.submitted.stat().st_mode & 0o777),
                             (self.text, self.data.stat().st_uid, 0o600))
            self.submitted.unlink()
            self.write("data/recover-root.answer", f"{word}: just so\n".encode())
            self.assertIn(f"{word}: just so\n", command.communicate(timeout=PATIENCE)[code != 0].decode())
            self.assertEqual(command.returncode, code)
        self.assertEqual((self.folder / "other").read_text(), "recovered: long ago")

    def test_without_a_response_it_is_withdrawn_or_unknown(self) -> None:
        for code in (UNAVAILABLE, UNKNOWN):
            command = self.waiting()
            self.assertIn("another `auth recover`", self.ctl(SUBMIT, UNAVAILABLE))
            if code == UNKNOWN:
                self.submitted.unlink()
            command.terminate()
            self.assertEqual(command.wait(PATIENCE), code)
            self.assertCountEqual(os.listdir(self.data), ["LOCK", "member.json"])

    def test_errors_are_reported_at_once(self) -> None:
        self.lock.close()
        self.assertIn("no member is running", self.ctl(SUBMIT, UNAVAILABLE))
        self.assertIn("not a member's data directory", self.ctl(SUBMIT.replace(" data ", " . "), USAGE))
        self.assertIn("No such file", self.ctl(SUBMIT.replace(" data ", " nowhere "), USAGE))
        for content, words in ((b"sesame", "no recovery request"), (self.text[:-20].encode(), "cut or changed"),
                               (self.text.encode("utf-16"), "UTF-16")):
            self.write("request", content)
            self.assertIn(words, self.ctl(SUBMIT, USAGE))


if __name__ == "__main__":
    main()
