"""A cluster that a test drives with holdfastctl."""

import json
import subprocess
from pathlib import Path

from harness.members import Cluster, Member
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually

NEWEST = (11, 4)  # The cluster version and the store format.


class CtlCluster(Cluster):
    def ctl(self, member: Member, *words, code: int = 0) -> str:
        """Returns the output of the command, or its errors if `code` is not 0."""
        done = subprocess.run([NEW.with_name("holdfastctl"), f"--endpoints={member.client}",
                               f"--timeout={PATIENCE}s", *words], env={}, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=2 * PATIENCE, check=False)
        self.assertEqual(done.returncode, code, done)
        return done.stderr if code else done.stdout

    def version_and_format(self, member: Member, *options: str) -> tuple[int, int]:
        status, = json.loads(self.ctl(member, "-w", "json", "status", *options))
        return status["level"], status["store_format"]

    def await_newest(self, member: Member, *options: str) -> None:
        eventually(lambda: self.version_and_format(member, *options) == NEWEST,
                   f"{member.name} to reach the newest version")

    def restore(self, backup: Path, member: Member) -> None:
        self.ctl(member, "snapshot", "restore", "--copy", backup, "--data-dir", member.data,
                 "--name", member.name, self.initial_cluster_flag(),
                 "--initial-advertise-peer-urls", member.peer)
