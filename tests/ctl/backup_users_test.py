#!/usr/bin/env python3
"""Tests that users and roles survive backups and restores of real clusters."""

import subprocess

from client.ctl_auth_test import ENVIRONMENT
from ctl.shell import ANN, REFUSED, ROOT, USAGE, Base, main


class Backups(Base):
    def restore(self, words: str, size: int = 1) -> str:
        """Kills all members, starts a restored cluster, and returns the output of the restore."""
        for member in self.members:
            member.kill()
        outputs = []
        self.serve(size, prepare=lambda flags: outputs.append(self.ctl(f"snapshot restore --copy {words} {flags}")))
        return outputs[0]

    def summary(self, words: str) -> tuple:
        fields = self.json(words)
        fields = fields[-1] if isinstance(fields, list) else fields
        return fields["users"], fields["roles"], fields["auth_enabled"]

    def test_an_emptied_cluster_is_not_backed_up(self) -> None:
        self.serve()
        self.ctl("put key value")
        self.ctl("backup dir")
        self.assertIn("Keys in the full backup: 1.", self.ctl("snapshot restore --copy dir --data-dir one"))
        self.assertNotIn("WARNING", self.said)
        self.members[0].kill()
        self.serve()
        self.assertIn("backups of another store", self.ctl("backup dir", REFUSED))
        self.assertIn("Keys in the full backup: 1.", self.ctl("snapshot restore --copy dir --data-dir two"))

    def test_a_backup_continues_on_a_file_system_without_locks(self) -> None:
        self.serve()
        self.ctl("put key value")
        done = subprocess.run(
            ["strace", "-qq", "-f", "-o", "/dev/null", "-e", "inject=flock:error=ENOLCK",
             "holdfastctl", "--endpoints", self.endpoints, "backup", "dir"],
            cwd=self.folder, env=ENVIRONMENT, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("cannot lock dir/LOCK: No locks available", done.stderr)
        self.assertIn("Keys in the full backup: 1.", self.ctl("snapshot restore --copy dir --data-dir one"))

    def test_a_restore_keeps_users_permissions_and_limits_but_no_token(self) -> None:
        self.serve(3)
        self.enable()
        self.ctl(f"{ROOT} auth limit role app --max-age 4h")
        self.write("token", self.ctl(f"{ANN} auth token").encode())
        self.write("file.part", b"left by another program")
        self.assertEqual(self.summary(f"{ROOT} snapshot save file"), (2, 2, True))
        self.assertEqual((self.folder / "file").stat().st_mode & 0o777, 0o600)
        self.assertEqual(self.ctl("snapshot status file").split(", ")[9:], ["2", "2", "on\n"])
        self.assertIn("2 users and 2 roles from the backup. Auth will be on.", self.restore("file", 3))
        for endpoint in self.endpoints.split(","):
            self.assertEqual(self.ctl(f"{ANN} get app/k --raw", ENDPOINTS=endpoint), "v")
            for line in ("get app/k", f"{ANN} get other", "--token-file token get app/k"):
                self.ctl(line, REFUSED, ENDPOINTS=endpoint)
        self.assertEqual(self.ctl(f"{ROOT} auth limits"), "role, app, 4h\n")

    def test_no_token_key_is_in_the_file(self) -> None:
        self.serve()
        self.enable()
        self.ctl(f"{ROOT} snapshot save before")
        self.ctl(f"{ROOT} auth rotate-key")
        self.ctl(f"{ROOT} auth end-tokens --all")
        self.ctl(f"{ROOT} snapshot save after")
        before, after = ((self.folder / name).read_bytes()[:-32] for name in ("before", "after"))
        # Only the time, a revision and the checksums of their frames may differ. A token key would
        # make 32 bytes differ.
        self.assertLess(sum(a != b for a, b in zip(before, after, strict=True)), 28)

    def test_a_restore_sets_roots_password_or_leaves_users_out(self) -> None:
        self.serve()
        self.assertEqual(self.summary("snapshot save plain"), (0, 0, False))
        self.assertEqual(len(self.ctl("snapshot status plain").split(", ")), 9)
        self.enable()
        self.ctl(f"{ROOT} snapshot save file")
        for content in (b"\n", b"sesame" * 13, "sesame".encode("utf-16")):
            self.write("pw", content)
            self.ctl("snapshot restore --copy file --root-password-file pw --data-dir new", USAGE)
        self.write("pw", "sesame-n\r\n".encode("utf-8-sig"))
        for words, size, users in (("file", 3, "ann\nroot\n"), ("file --without-users", 1, "root\n"),
                                   ("plain", 1, "root\n")):
            self.assertIn("Auth will be on", self.restore(f"{words} --root-password-file pw", size))
            self.assertEqual(self.ctl("--user root:sesame-n user list"), users)
            self.ctl(f"{ROOT} user list", REFUSED)
        self.assertIn("add --root-password-file",
                      self.ctl("snapshot restore --copy file --without-users --data-dir open", REFUSED))
        self.assertIn("Auth will be off", self.restore("plain --without-users"))
        self.assertEqual(self.ctl("user list"), "")

    def test_a_change_of_users_alone_is_saved_and_ends_no_generation(self) -> None:
        self.serve()
        backup = f"{ROOT} backup dir --keep 1 --increments 2"
        self.ctl(backup)
        for line, summary in (("user add root:sesame-r", (1, 0, False)), ("user grant-role root root", (1, 0, False)),
                              ("auth enable", (1, 0, True)), ("role add app", (1, 1, True))):
            self.assertIn("nothing new", self.ctl(backup))
            self.ctl(f"{ROOT} {line}")
            self.assertEqual((self.summary(backup), self.said), (summary, ""))
        users_alone = "g00001-inc-000000000001-000000000001"
        self.assertEqual(sorted(path.stem for path in self.folder.glob("dir/*.hfb")),
                         ["g00001-full-000000000001", users_alone, users_alone + "-2", users_alone + "-3"])
        for lines in (("put k 2", "user add bob:sesame", "put k 3"), ("user add ann:sesame-a",)):
            for line in lines:
                self.ctl(f"{ROOT} {line}")
            self.ctl(backup)
        self.assertRegex(self.ctl("backup list dir"), r"^generation 1: .* 1 increments, .* 3 users, 1 roles, auth on\n$")
        self.assertEqual([self.summary(f"backup {verb} dir") for verb in ("list", "verify")], [(3, 1, True)] * 2)
        for revision, users in ((1, "root"), (2, "bob root"), (0, "ann bob root")):
            self.assertIn(f"{len(users.split())} users", self.restore(f"dir --revision {revision}"))
            self.assertEqual("earlier ones: --revision 1" in self.said, revision == 2)
            self.assertEqual(self.ctl(f"{ROOT} user list").split(), users.split())
            self.ctl("get k", REFUSED)

    def test_a_truncated_increment_is_not_continued(self) -> None:
        self.serve()
        for line in ("backup dir", "role add app", "backup dir"):
            self.ctl(line)
        [increment] = self.folder.glob("dir/*-inc-*")
        increment.write_bytes(increment.read_bytes()[:-40])
        self.ctl("backup dir")
        self.assertIn("cannot be continued", self.said)
        self.assertIn("1 roles", self.restore("dir"))


if __name__ == "__main__":
    main()
