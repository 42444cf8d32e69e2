#!/usr/bin/env python3
"""Restores a store on a small disk, which exists only in the test's mount namespace."""

import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

from agent.agents import ENVIRONMENT, await_result, main, output, run
from harness.programs import NEW
from harness.waiting import eventually
from recovery.operators import REFUSED, OperatorTest

MIB = 1 << 20
DISK_MIB = 384
IN_NAMESPACE = "HOLDFAST_IN_NAMESPACE"


class Room(OperatorTest):
    def setUp(self) -> None:
        super().setUp()
        if IN_NAMESPACE not in os.environ:
            self.skipTest("this machine allows no mount namespace")
        self.start_store()
        self.member, self.disk, self.sums = self.members[0], self.folder / "disk", {}
        self.disk.mkdir()
        output("mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "none", self.disk)
        self.addCleanup(output, "umount", "--lazy", self.disk)

    def write_and_back_up(self, mebibytes: int) -> None:
        for number in self.random.sample(range(mebibytes), mebibytes):
            key, value = b"/data/%04d" % number, self.random.randbytes(MIB)
            self.store.ask("Put", key=key, value=value)
            self.sums[key] = hashlib.sha256(value).digest()
        self.ctl("--timeout=60s", "backup", self.folder / "backups", "--keep=1")
        self.ctl("compact", "--all")

    def restore_command(self) -> list[str | Path]:
        self.member.data = self.disk / "new/data"
        return ["holdfastctl", "snapshot", "restore", self.folder / "backups", "--replace-source",
                "--data-dir", self.member.data, "--name", self.member.name, self.initial_cluster_flag(),
                "--initial-advertise-peer-urls", self.member.peer]

    def test_a_store_that_fills_most_of_its_disk_is_restored_through_kills(self):
        mebibytes = DISK_MIB * 6 // 10
        for _ in range(1 + 10):
            self.write_and_back_up(mebibytes)
        self.write_and_back_up(8)  # The last generation has an increment to merge.
        self.kill_store()
        command = self.restore_command()
        with subprocess.Popen(command, env=ENVIRONMENT) as restore:
            eventually(lambda: shutil.disk_usage(self.disk).used > DISK_MIB * MIB // 2, interval=0.005)
            restore.kill()
        plan = self.member.data / "restore/plan.json"
        if not plan.exists():
            done = run(*command)
            self.assertEqual((done.returncode, done.stderr), (0, ""))

        def left() -> int:
            try:
                return plan.with_name("backup-00000").stat().st_blocks * 512
            except FileNotFoundError:
                return 0
        for part in 0.9, 0.6, 0.3:
            self.member.launch(NEW)
            eventually(lambda part=part: left() < part * mebibytes * MIB, interval=0.005)
            self.member.kill()
        self.member.start(NEW)
        store = self.client(self.member.client)
        await_result(lambda: store.put("/config/limit", "200"))
        self.assertEqual({key: hashlib.sha256(store.ask("Range", key=key).body.kvs[0].value).digest()
                          for key in self.sums}, self.sums)

    def test_a_merge_gives_the_same_member_as_the_original_files(self):
        self.ctl("put", "gone", "v", "--ttl=1h")
        self.write_and_back_up(1)
        for words in "rule limit /a/ --max-keys 5", "del gone", "rule remove /a/ --limits":
            self.ctl(*words.split())
        self.write_and_back_up(1)
        self.kill_store()
        self.members = [self.new_member(name) for name in "xy"]
        self.members[0].data = self.disk / "data"
        output("mount", "-o", "remount,size=129m", self.disk)
        self.restore(self.folder / "backups", self.members, "--copy")
        output("mount", "-o", f"remount,size={DISK_MIB}m", self.disk)
        # Only a member that is short of room gets a merged file.
        self.assertEqual([len(list(one.data.glob("restore/backup-*"))) for one in self.members], [1, 2])
        self.start_members()
        self.assertEqual(len({one.status()["header"]["cluster_id"] for one in self.members}), 1)

    def test_a_disk_that_is_too_small_is_left_as_it_was(self):
        for _ in range(3):
            self.write_and_back_up(8)
        output("mount", "-o", "remount,size=7m", self.disk)
        done = run(*self.restore_command())
        self.assertEqual((done.returncode, list(self.disk.iterdir())), (REFUSED, []))
        self.assertRegex(done.stderr, "takes 9 MiB.* has 7 MiB free")
        done = run(*self.restore_command(), "--skip-room-check")
        self.assertIn("No space left", done.stderr)
        self.assertEqual(list(self.disk.iterdir()), [])
        output("mount", "-o", "remount,size=12m", self.disk)
        done = run(*self.restore_command())
        self.assertEqual(done.returncode, 0)
        self.assertIn("may need 128 MiB", done.stderr)


if __name__ == "__main__":
    if IN_NAMESPACE not in os.environ and run("unshare", "-rm", "true").returncode == 0:
        os.environ[IN_NAMESPACE] = "1"
        os.execvp("unshare", ["unshare", "-rm", sys.executable, "-B", *sys.argv])
    main()
