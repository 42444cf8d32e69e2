#!/usr/bin/env python3
"""Tests that a data directory and a backup of each release open, and reach the newest version.

stored_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
stored/README.md says what the files hold.
"""

import tarfile
from pathlib import Path

from harness.members import ROOT, Member
from peers.under_load import main
from upgrade.ctl_cluster import CtlCluster

STORED = Path(__file__).with_name("stored")


class Stored(CtlCluster):
    def assert_whole(self, member: Member, has_users: bool) -> str:
        """Starts the member, and returns a token if it needs one."""
        member.start()
        member.await_ready()
        token = member.login() if has_users else ""
        self.assertEqual(member.get(token), "logged")
        self.await_newest(member, *(["--user={name}:{password}".format(**ROOT)] * has_users))
        member.put("later", token)
        return token

    def check(self, release: str, has_users: bool = True) -> None:
        with tarfile.open(STORED / f"release-{release}.tar.xz") as archive:
            archive.extractall(self.folder)
        member, = self.new_cluster("a")
        member.data = self.folder / "data"
        token = self.assert_whole(member, has_users)
        self.assertEqual([member.get(token, revision=revision) for revision in (2, 3, 4)],
                         ["flushed", "logged", "later"])
        member.stop()

        restored, = self.new_cluster(["restored"])
        self.restore(self.folder / "backup.hfb", restored)
        self.assert_whole(restored, has_users)

    def test_0_5(self) -> None:
        self.check("0.5.0", has_users=False)

    def test_0_12(self) -> None:
        self.check("0.12.0")

    def test_0_14(self) -> None:
        self.check("0.14.0")

    def test_1_0(self) -> None:
        self.check("1.0.0")


if __name__ == "__main__":
    main()
