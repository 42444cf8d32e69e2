#!/usr/bin/env python3
"""Runs the manual's commands on three members with 1 GiB of disk and 256 MiB of memory each.

The disks exist only in the test's mount namespace. The members read their limit from a stand-in for
the cgroup, and the test checks their peak memory. To let the kernel enforce the limit, set
HOLDFAST_MACHINES to a directory with the empty disks a, b and c, and a script holdfastd that starts
the server in a cgroup.
"""

import itertools
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from agent.agents import ENVIRONMENT, await_result, main, output, refusal_of, run
from agent.calls import base64_of, connect
from harness.members import Member
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually
from recovery.operators import OperatorTest, health

MIB = 1 << 20
MEMORY = 256 * MIB
UNKNOWN_OUTCOME = 4
MACHINES = os.environ.get("HOLDFAST_MACHINES")
IN_NAMESPACE = "HOLDFAST_IN_NAMESPACE"


class SmallMachines(OperatorTest):
    base_flags = ()

    def setUp(self) -> None:
        super().setUp()
        if not MACHINES and IN_NAMESPACE not in os.environ:
            self.skipTest("this machine allows no mount namespace")
        self.program = Path(MACHINES, "holdfastd") if MACHINES else NEW
        disks = Path(MACHINES or self.folder)
        if not MACHINES:
            self.mount(Path("/sys/fs/cgroup"))
            Path("/sys/fs/cgroup/memory").mkdir()
            Path("/sys/fs/cgroup/memory/memory.limit_in_bytes").write_text(str(MEMORY))
            for name in "abc":
                self.mount(disks / name)
        for member in self.new_cluster("abc"):
            member.data = disks / member.name / "data"
        self.start_members(*[self.program] * 3)
        self.member = self.leader()
        self.store = self.client(self.member.client)
        # Ascending keys are cheap to load. After 512 MiB, random ones cause large compactions.
        self.key_numbers = itertools.chain(range(0, 1 << 32, 1 << 18),
                                           iter(lambda: self.random.getrandbits(32), None))
        self.followers = [one for one in self.members if one is not self.member]

    def tearDown(self) -> None:
        for member in self.members:
            self.check_memory(member)

    def mount(self, path: Path) -> None:
        path.mkdir(exist_ok=True)
        output("mount", "-t", "tmpfs", "-o", "size=1g", "none", path)
        self.addCleanup(output, "umount", path)

    def check_memory(self, member: Member) -> None:
        self.assertIsNone(member.process.poll(), member.log[-3000:])
        status = Path(f"/proc/{member.process.pid}/status").read_text()
        peak = int(re.search(r"VmHWM:\s*(\d+)", status)[1]) << 10
        print(f"{member.name} has used up to {peak // MIB} MiB", file=sys.stderr)
        self.assertLess(peak, MEMORY)

    def diagnosis(self) -> str:
        return run("holdfastctl", "--endpoints", self.followers[0].client, "doctor").stdout

    def leave_free(self, member: Member, size: int) -> Path:
        """Lets another program take the rest of the disk. Returns its file."""
        path = member.data.parent / "neighbor"
        output("fallocate", "-l", str(shutil.disk_usage(member.data).free - size), path)
        return path

    def ctl(self, *words) -> str:
        """Allows for commands that go through all the data."""
        command = ["holdfastctl", self.endpoints(), f"--timeout={5 * PATIENCE}s", *words]
        done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, errors="replace",
                              check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def put_mebibyte(self) -> None:
        self.store.ask("Txn", success=[
            {"request_put": {"key": b"/data/%08x" % next(self.key_numbers),
                             "value": self.random.randbytes(MIB // 32)}} for _ in range(32)])

    def delete(self, prefix: str) -> None:
        """A full store opens no session, so the outcome of a slow deletion may be unknown."""
        done = run("holdfastctl", self.endpoints(), "--timeout=30s", "del", "--prefix", prefix)
        self.assertIn(done.returncode, (0, UNKNOWN_OUTCOME), done)
        keys = {"key": prefix.encode(), "range_end": prefix.encode() + b"z", "count_only": True}
        for client in (self.client(one.client) for one in self.members):
            await_result(lambda one=client: one.ask("Range", **keys).body.count == 0)

    def await_no_alarm(self) -> None:
        eventually(lambda: all(health(one) == 200 for one in self.members), "the end of the alarm")

    def fill(self) -> None:
        """Writes at least 600 MiB. Before that, a burst may be rejected until space is freed."""
        clients = itertools.cycle([self.client(one.client) for one in self.members])

        def try_put() -> str:
            if not (refusal := refusal_of(self.put_mebibyte)):
                return ""
            self.store = next(clients)  # The member may have paused.
            return refusal.text

        for _ in range(600):
            eventually(lambda: not try_put())
        eventually(lambda: "space exceeded" in next(filter(None, iter(try_put, None))))
        self.settle()

    def test_a_lease_with_very_many_keys_ends_within_the_memory_limit(self):
        lease = self.store.lease()
        for first in range(0, 640_000, 128):
            puts = [{"request_put": {"key": b"/leased/%032d" % i, "lease": lease}}
                    for i in range(first, first + 128)]
            await_result(lambda ops=puts: self.store.ask("Txn", success=ops))
        # The member that has begun the revocation dies, and the leader completes it.
        revoker = self.followers[0]
        revocation = self.client(revoker.client).begin("LeaseRevoke", ID=lease)
        revoker.await_log("ends in batches")
        eventually(lambda: self.store.ask("LeaseTimeToLive", ID=lease).body.TTL <= 0)
        revoker.kill()
        refusal_of(revocation)
        eventually(lambda: not self.store.ask("LeaseLeases").body.leases)
        revoker.start(self.program)
        self.settle()
        left = self.client(revoker.client).ask("Range", key=b"/leased/", range_end=b"/leased0")
        self.assertEqual(left.body.count, 0)

    def test_they_are_filled_and_emptied(self):
        self.ctl("accounts", "add", "ann", "--no-password")
        self.ctl("put", "/config/limit", "200")
        for first in range(0, 256_000, 128):
            keys = (f"/many/{i % 2}/{i}" for i in range(first, first + 128))
            await_result(lambda values=dict.fromkeys(keys, ""): self.store.put_all(values))
        with self.refused("RESOURCE_EXHAUSTED", "holdfast: this write needs more than"):
            self.store.delete("/many/")
        self.fill()

        self.ctl("accounts", "disable", "ann")
        self.ctl("put", "/config/limit", "2", "--push", "a mistake")
        mistake = await_result(lambda: self.store.get("/config/limit")).revision
        self.ctl("undo", str(mistake), "--yes")
        self.assertIn("undo", self.ctl("history", "/config/"))
        self.ctl("get", "--prefix", "/data/00")
        self.ctl("export", "/config/", str(self.folder / "exported"))
        self.ctl("snapshot", "save", str(self.folder / "backup"))
        with self.refused("RESOURCE_EXHAUSTED", "holdfast: the answer is larger than"):
            self.store.get("/data/", serializable=True)
        with self.refused("RESOURCE_EXHAUSTED", "holdfast: this write needs more than"):
            self.store.ask("DeleteRange", key=b"/data/0", range_end=b"/data/2", prev_kv=True)
        self.check_memory(self.followers[0])
        self.followers[0].kill()
        self.followers[0].start(self.program)
        self.settle()

        for prefix in ["/many/0/", "/many/1/", *(f"/data/{digit}" for digit in range(8)), "/data/"]:
            self.delete(prefix)
        self.ctl("compact", "--all")
        self.ctl("defrag")
        self.await_no_alarm()
        self.ctl("put", "/config/a", "2")
        self.ctl("compact", "--all")
        for member in self.members:
            eventually(lambda one=member: shutil.disk_usage(one.data).used < 250 * MIB)
            self.assertEqual(self.contents(member), {"/config/limit": "200", "/config/a": "2"})

    def test_a_read_as_json_stays_within_the_memory(self):
        for _ in range(30):
            self.put_mebibyte()
        keys = {"key": base64_of("/data/"), "range_end": base64_of("/data0")}
        self.assertEqual(len(self.member.call("kv/range", limit=15 * 32, **keys)["kvs"]), 15 * 32)
        with self.assertRaisesRegex(Exception, "larger than"):
            self.member.call("kv/range", **keys)

    def test_watchers_of_a_very_large_revision_stay_within_the_memory(self):
        count = 128_000
        for first in range(0, count, 128):
            keys = (f"/many/{i:024}" for i in range(first, first + 128))
            await_result(lambda values=dict.fromkeys(keys, ""): self.store.put_all(values))
        many = {"key": base64_of("/many/"), "range_end": base64_of("/many0")}

        def watch_as_json():
            connection = connect(self.member.client)
            self.addCleanup(connection.close)
            connection.request("POST", "/v3/watch", json.dumps({"create_request": many}))
            lines = connection.getresponse()
            self.assertTrue(json.loads(lines.readline())["result"]["created"])
            return lines

        # Without a limit, the ones that never read would take several times the memory.
        reader, *_ = [watch_as_json() for _ in range(12)]
        self.delete("/many/")
        self.assertEqual(len(json.loads(reader.readline())["result"]["events"]), count)
        self.ctl("put", "/config/limit", "200")

    def test_a_restore_says_how_to_make_room_for_its_import(self):
        for _ in range(60):
            self.put_mebibyte()
        self.ctl("put", "/config/limit", "200")
        self.ctl("snapshot", "save", str(self.folder / "backup"))
        for member in self.members:
            member.kill()
        self.members = [member := self.member]
        shutil.rmtree(member.data)
        member.data.mkdir()
        self.leave_free(member, 180 * MIB)
        member.data.rmdir()
        done = run("holdfastctl", "snapshot", "restore", self.folder / "backup", "--data-dir", member.data,
                   "--name", member.name, f"--initial-cluster={member.name}={member.peer}", "--copy",
                   "--initial-advertise-peer-urls", member.peer)
        self.assertIn("leave a symbolic link", done.stderr)
        (member.data / "restore").symlink_to(shutil.move(member.data / "restore", self.folder / "moved"))
        member.start(self.program)
        self.assertEqual(self.contents(member), {"/config/limit": "200"})

    def test_one_short_disk_pauses_its_member_and_two_raise_an_alarm_that_clears_itself(self):
        first = self.store.put("/config/limit", "200")
        for _ in range(80):
            self.put_mebibyte()
        warning = self.leave_free(self.member, 180 * MIB)
        self.assertRegex(self.diagnosis(), r"has a disk that is 8\d % full")
        warning.unlink()
        neighbors = [self.leave_free(self.member, 48 * MIB)]
        self.member.await_turning_clients_away()
        self.assertRegex(self.diagnosis(), r"(?s)has paused.*remove other files")
        self.ctl("put", "/config/limit", "300")
        with self.refused("UNAVAILABLE"):
            self.store.get("/config/limit", serializable=True)
        self.assertIn(" paused ", self.ctl("status"))
        self.assertEqual(self.ctl("defrag").count("defragmented"), 2)
        self.assertEqual(self.ctl("alarm", "list"), "")
        other = self.client(self.followers[0].client)
        self.assertEqual(other.get("/config/limit", revision=first).value, "200")

        neighbors.append(self.leave_free(self.followers[0], 48 * MIB))
        eventually(lambda: self.ctl("alarm", "list").count("NOSPACE") == 2)
        self.member.kill()
        for neighbor in neighbors:
            neighbor.unlink()
        self.member.start(self.program)
        self.await_no_alarm()
        self.assertEqual(self.contents(self.member), {"/config/limit": "300"})

    def test_no_flush_fills_the_last_of_a_disk_and_a_paused_member_leaves_no_alarm(self):
        down, short = self.followers
        for _ in range(6):
            self.put_mebibyte()
        self.settle()
        down.stop()
        self.leave_free(short, 4 * MIB)
        eventually(lambda: "NOSPACE" in self.ctl("alarm", "list"))
        self.ctl("del", "--prefix", "/data/000")
        # It may have paused for a moment, before the leader noticed that the quorum needs it.
        short.await_turning_clients_away(False)
        output("holdfastctl", self.endpoints(short), "--timeout=30s", "compact", "--all")
        self.assertIn("too full", run("holdfastctl", self.endpoints(short), "defrag").stderr)
        down.start(self.program)
        self.member.await_log("which is down or has paused")
        await_result(lambda: self.store.put("/config/limit", "200"))

    def test_a_snapshot_that_does_not_fit_beside_the_store_replaces_it(self):
        late = self.followers[0]
        for _ in range(100):
            self.put_mebibyte()
        self.settle()
        old_id = late.id()
        late.stop()
        for _ in range(200):
            self.store.ask("Put", key=b"/report", value=bytes(MIB))
        self.ctl("put", "/config/limit", "200")
        self.leave_free(late, 180 * MIB)
        late.start(self.program)
        late.await_log("fits only in place of")
        self.assertEqual(self.contents(late), {"/config/limit": "200"})
        self.await_voters(3)
        self.assertNotEqual(late.id(), old_id)


if __name__ == "__main__":
    needs_namespace = not MACHINES and IN_NAMESPACE not in os.environ
    if needs_namespace and run("unshare", "-rm", "true").returncode == 0:
        os.environ[IN_NAMESPACE] = "1"
        os.execvp("unshare", ["unshare", "-rm", sys.executable, "-B", *sys.argv])
    main()
