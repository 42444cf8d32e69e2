"""Helpers that act on real members as an operator would.

A test's arguments are the build directory and the source directory.
"""

import shutil
import tempfile
from pathlib import Path

from agent.agents import AgentTest, await_result, holdfastctl
from harness.members import Member
from harness.programs import NEW
from harness.waiting import eventually

JOIN = "--initial-cluster-state=existing"
UNAVAILABLE, REFUSED = 3, 5


def health(member: Member, path: str = "/health") -> int:
    """Returns the HTTP status, or 0 if the member does not respond."""
    try:
        return member.request("GET", path)[0]
    except OSError:
        return 0


class OperatorTest(AgentTest):
    def endpoints(self, *members: Member) -> str:
        return "--endpoints=" + ",".join(member.client for member in members or self.members)

    def ctl(self, *words) -> str:
        return holdfastctl(self.endpoints(), *words)

    def contents(self, member: Member) -> dict[str, str]:
        client = self.client(member.client, self.store.token)
        try:
            return await_result(lambda: client.get("/config/")).values
        finally:
            client.close()

    def leader(self) -> Member:
        return await_result(lambda: next((one for one in self.members
                                          if one.status().get("leader") == one.id()), None))

    def copy_disk(self, member: Member) -> Path:
        """Copies the member's data directory. The member must be down."""
        image = Path(tempfile.mkdtemp(dir=self.folder)) / "data"
        shutil.copytree(member.data, image)
        return image

    def put_disk_back(self, member: Member, image: Path) -> None:
        shutil.rmtree(member.data)
        shutil.copytree(image, member.data)

    def snapshot_disks(self) -> list[Path]:
        self.kill_store()
        images = [self.copy_disk(member) for member in self.members]
        self.restart_store()
        return images

    def put_disks_back(self, images: list[Path]) -> None:
        self.kill_store()
        for member, image in zip(self.members, images):
            self.put_disk_back(member, image)
        self.restart_store()

    def supervise(self, member: Member, *flags: str) -> str:
        """Restarts the member after each failure until it is ready, as systemd does.

        Returns the logs of all its starts.
        """
        logs = []

        def ready() -> bool:
            if member.process.poll() is not None:
                member.exit_code()
                logs.append(member.log)
                self.assertLess(len(logs), 3, logs)
                member.launch(NEW, *flags)
            return "published" in member.log and health(member, "/readyz") == 200

        eventually(ready)
        return "".join(logs) + member.log

    def await_voters(self, count: int) -> None:
        def settled() -> bool:
            roles = [line.split(", ")[-1] for line in self.ctl("member", "list").splitlines()]
            return roles == ["voter"] * count
        eventually(settled)

    def restore(self, source: Path, members: list[Member], *words: str) -> None:
        cluster = "--initial-cluster=" + ",".join(f"{one.name}={one.peer}" for one in members)
        for member in members:
            holdfastctl("snapshot", "restore", source, "--data-dir", member.data, "--name",
                        member.name, cluster, "--initial-advertise-peer-urls", member.peer, *words)

    def restored_contents(self, source: Path) -> dict[str, str]:
        member = self.new_member(Path(tempfile.mkdtemp(dir=self.folder)).name)
        self.restore(source, [member], "--copy")
        member.start()
        try:
            return self.contents(member)
        finally:
            member.kill()
            shutil.rmtree(member.data)
