#!/usr/bin/env python3
"""Tests backup directories of real clusters: their chains, times, retention, reports and drills."""

import base64
import json
import re
import shutil
import signal
import struct
import sys
from pathlib import Path

from ctl.shell import REFUSED, ROOT, UNAVAILABLE, USAGE, Base, http, main, read_until
from harness.waiting import eventually

DAY = 86400


class Backups(Base):
    def rounds(self, *values: str, options: str = "") -> None:
        """Takes a backup after each group of values."""
        for group in values:
            for value in group.split():
                self.ctl(f"put k {value}")
            self.ctl(f"backup dir {options}")

    def restored(self, words: str = "") -> str:
        return self.ctl(f"snapshot drill dir {words} --work-dir . --run 'holdfastctl get k'").split()[-1]

    def generations(self) -> list[int]:
        return [one["generation"] for one in self.json("backup list dir")]

    def file(self, pattern: str) -> Path:
        return min(self.folder.glob(f"dir/{pattern}"))

    def times(self) -> list[str]:
        return re.findall(r"(?m)^revision \d+ +(\S+)", self.ctl("history k"))[::-1]

    def reported(self) -> list[bool]:
        return [one.metrics()["holdfast_backup_last_success_timestamp_seconds"] > 0 for one in self.members]

    def post(self, path: str, **fields) -> None:
        status, body = http(self.endpoints, "POST", f"/v3/{path}", json.dumps(fields))
        self.assertEqual(status, 200, body)

    def test_every_revision_is_restored_by_number_and_by_time(self):
        self.serve()
        self.rounds("2", "3 4", "5 6", "7 8", options="--increments 1")
        self.assertEqual(self.generations(), [1, 2])
        for revision, time in enumerate(self.times()[1:], 3):
            for option in f"--revision {revision}", f"--at {time}":
                self.assertEqual((self.restored(option), self.said), (str(revision), ""), option)
        self.assertIn("backup list", self.ctl("snapshot drill dir --at 2001-01-01T00:00Z", REFUSED))
        for wrong in "10m", "4", "now", "''", "2027-01-01T10:00", "2027-01-01T10:00Z --revision 3":
            self.ctl(f"snapshot drill dir --at {wrong}", USAGE)

    def test_a_gap_is_reported_and_not_restored(self):
        self.serve()
        self.rounds("2")
        for value in 3, 4, 5:
            self.ctl(f"put k {value}")
        times = self.times()
        self.ctl("compact 5")
        self.rounds("", options="--full")
        self.assertIn("revisions 3 to 4", self.said)
        self.assertTrue(self.json("backup list dir")[1]["follows_gap"])
        self.assertIn("a gap", self.ctl(f"snapshot drill dir --at {times[2]}", REFUSED))

    def test_a_full_backup_closes_the_generation_before_it(self):
        self.serve()
        self.rounds("2", "3 4 5", options="--full")
        self.assertEqual((self.said, self.generations(), self.restored("--revision 4")), ("", [1, 2], "4"))

    def test_large_increments_end_a_generation_that_counts_only_by_its_length(self):
        self.serve()
        self.rounds("2")
        for _ in range(17):
            self.ctl("put large", given=bytes(1 << 20))
        self.rounds("", "3 4", options="--keep 2")
        self.assertIn("outgrown", self.said)
        self.assertEqual((self.generations(), self.restored("--revision 20")), ([1, 2], "3"))
        self.rounds("5", options="--keep 2 --full")
        self.assertEqual(self.generations(), [2, 3])
        for _ in range(20):
            self.ctl("put large", given=bytes(1 << 20))
        self.rounds("", "6", options="--keep 2")
        self.assertEqual(self.generations(), [2, 3, 4])
        self.rounds("7", options="--keep 1")
        self.assertEqual(self.generations(), [4])

    def test_the_listed_files_give_the_same_restore(self):
        self.serve()
        self.rounds("2", "3 4", "5", "6", "7", "8", options="--increments 2")
        times = self.times()
        for options, count in ("", 3), ("--revision 3", 2), (f"--at {times[2]}", 3), ("--generation 1", 4):
            paths = self.ctl(f"backup list dir --files {options}").split()
            self.assertEqual((len(paths), paths), (count, self.json(f"backup list dir --files {options}")["paths"]))
            (self.folder / "few").mkdir()
            for path in paths:
                shutil.copy(self.folder / path, self.folder / "few")
            plans = []
            for source in "dir", "few":
                self.ctl(f"snapshot restore --copy {source} {options} --data-dir new")
                plans.append(((self.folder / "new/restore/plan.json").read_text(), self.said))
                shutil.rmtree(self.folder / "new")
            self.assertEqual(plans[0], plans[1])
            shutil.rmtree(self.folder / "few")
        self.ctl("backup list dir --revision 3", USAGE)
        self.ctl("backup list dir --files --revision 99", REFUSED)

    def test_a_restore_does_not_remove_its_own_source(self):
        self.serve()
        (self.folder / "new/restore").mkdir(parents=True)
        self.ctl("snapshot save new/restore/backup-00000")
        self.ctl("snapshot restore --copy new/restore/backup-00000 --data-dir new", code=5)
        self.ctl("snapshot status new/restore/backup-00000")

    def test_a_time_after_the_last_backup_is_reported(self):
        self.serve()
        self.rounds("2", "3")
        self.ctl("put k 4")
        at = f"--at {self.times()[-1]}"
        for options in at, f"{at} --generation 1":
            self.assertEqual(self.restored(options), "3")
            self.assertIn("is not restored", self.said)

    def test_writes_that_a_forced_recovery_has_lost_are_reported(self):
        self.serve(3)
        survivor = self.members[0]
        self.rounds("2")
        self.ctl("get k", ENDPOINTS=survivor.url)
        survivor.stop()
        self.rounds("lost")
        for member in self.members[1:]:
            member.kill()
        survivor.start("holdfastd", "--force-new-cluster")
        self.rounds("3 4 5")
        self.assertEqual(self.restored(), "5")
        self.assertRegex(self.said, "forced recovery.* pass --generation 1")
        self.assertEqual((self.restored("--generation 1"), self.said), ("lost", ""))

    def test_a_new_member_learns_of_the_last_backup(self):
        self.serve()
        self.rounds("2")
        self.add(learner=True).start()
        eventually(lambda: self.reported() == [True] * 2)

    def test_the_first_revision_of_a_restore_can_be_read_and_watched(self):
        self.serve()
        self.rounds("old")
        self.members[0].kill()
        plans = []
        self.serve(prepare=lambda flags: plans.append(self.json(f"snapshot restore dir --copy {flags}")))
        first, member = plans[0]["first_revision"], self.members[-1]
        self.ctl("put k new")
        self.post("kv/txn", success=[{"request_range": {"key": "aw==", "revision": first}},
                                     {"request_put": {"key": "bA=="}}])
        for _ in range(2):
            self.assertEqual(self.ctl(f"get k --raw --rev {first}"), "old")
            self.post("kv/txn", success=[{"request_range": {"key": "aw==", "revision": first}}])
            read_until(self.start(f"watch k --rev {first}").stdout.fileno(), "new")
            for other in first - 1, first + 1:
                self.assertIn("compacted", self.ctl(f"get k --rev {other}", REFUSED))
            member.stop()
            member.start("holdfastd")
        self.ctl("compact --all")
        self.assertIn("compacted", self.ctl(f"get k --rev {first}", REFUSED))

    def test_a_missing_increment_fails_the_restore_until_the_next_round(self):
        self.serve()
        self.rounds("2", "3", "4")
        self.file("*-inc-*").unlink()
        for options in "", f"--at {self.times()[1]}":
            self.assertIn("--generation 1", self.ctl(f"snapshot restore --copy dir {options} --data-dir new", REFUSED))
        self.assertEqual(self.restored("--generation 1"), "2")
        self.rounds("")
        self.assertEqual((self.restored(), self.restored("--revision 3")), ("4", "3"))

    def test_a_renamed_last_increment_fails_the_restore(self):
        self.serve()
        self.rounds("2", "3")
        last = self.file("*-inc-*")
        last.rename(last.with_stem(last.stem + " (1)"))
        self.assertIn("renamed", self.ctl("snapshot drill dir", REFUSED))

    def test_a_damaged_full_backup_is_not_built_on(self):
        self.serve()
        self.rounds("2", "3")
        full = self.file("*-full-*")
        full.write_bytes(full.read_bytes()[:-40])
        self.ctl("snapshot drill dir", REFUSED)
        self.rounds("")
        self.assertEqual((self.generations(), self.restored()), ([1, 2], "3"))

    def test_mixed_directories_give_the_newest_data(self):
        self.serve()
        self.rounds("2", "3", options="--full")
        (self.folder / "dir").rename(self.folder / "old")
        self.rounds("4", "5")
        shutil.copytree(self.folder / "old", self.folder / "dir", dirs_exist_ok=True)
        self.assertEqual((self.generations(), self.restored()), ([1, 2, 1], "5"))
        self.rounds("6", options="--keep 1")
        self.assertEqual((self.generations(), self.restored()), ([1], "6"))

    def test_pruning_spares_other_stores(self):
        self.serve()
        self.rounds("a", "b", options="--full")
        self.members[0].kill()
        self.serve(prepare=lambda flags: self.ctl(f"snapshot restore dir --replace-source {flags}"))
        self.rounds("c", "d", options="--full --keep 1")
        self.assertEqual(self.generations(), [2, 4])
        self.serve()
        self.assertIn("backups of another store", self.ctl("backup dir --full --keep 1", REFUSED))
        self.assertEqual(self.generations(), [2, 4])

    def serve_with_clock(self, days: int):
        """Returns a function that sets how many days the member's clock is ahead."""
        clock = self.folder / "clock"
        clock.write_bytes(struct.pack("q", days * DAY))
        library = Path(sys.argv[1]).resolve() / "bin/libholdfast_wall_clock.so"
        self.write("server", f'#!/bin/sh\nLD_PRELOAD={library} TEST_WALL_AHEAD_FILE={clock} exec holdfastd "$@"'.encode())
        (self.folder / "server").chmod(0o700)
        self.serve(program=str(self.folder / "server"))

        def set_clock(days: int) -> None:
            with clock.open("r+b") as file:
                file.write(struct.pack("q", days * DAY))
        return set_clock

    def test_a_wrong_clock_makes_no_time_select_other_data(self):
        set_clock = self.serve_with_clock(0)
        self.rounds("2", "3 4")
        set_clock(-1)
        self.rounds("", options="--full")
        at = f"--at {self.times()[1]}"
        self.assertIn("ambiguous", self.ctl(f"snapshot drill dir {at}", REFUSED))
        self.assertEqual(self.restored(f"{at} --generation 1"), "3")
        shutil.rmtree(self.folder / "dir")
        for days in 0, 1, 0:
            set_clock(days)
            self.rounds("v")
        self.assertIn("ambiguous", self.ctl(f"snapshot drill dir --at {self.times()[-1]}", REFUSED))

    def test_days_are_kept_even_if_one_clock_is_ahead(self):
        set_clock = self.serve_with_clock(-9)
        for days in -9, -6, -4, -2, 400:
            set_clock(days)
            self.rounds("", options="--full")
        for options, kept in ("--keep 4", [2, 3, 4, 5]), ("", [3, 4, 5]):
            self.rounds("", options=f"--keep-days 3 {options}")
            self.assertEqual(self.generations(), kept)

    def test_a_revision_larger_than_a_frame_and_leases_are_restored(self):
        self.serve()
        for number in range(20):
            self.post("kv/put", key=base64.b64encode(f"long/{number:01000000}".encode()).decode())
        self.rounds("v")
        self.post("lease/grant", TTL=900)
        self.ctl("del --prefix long/")
        self.rounds("")
        self.assertEqual(self.json(f"snapshot status {self.file('*-inc-*')}")["totalLeases"], 1)
        self.assertEqual([self.json(f"snapshot drill dir --revision {one}")["keys"] for one in (22, 23)], [21, 1])

    def test_only_a_whole_round_is_reported(self):
        self.serve(3)
        self.enable()
        self.assertIn("no bucket", self.ctl(f"{ROOT} backup dir --after 'echo no bucket >&2; false; true'", REFUSED))
        self.assertIn("killed", self.ctl(f"{ROOT} backup dir --after 'tail -f /dev/null' --after-timeout 1ms", REFUSED))
        self.ctl(f"{ROOT} backup dir --after ''", USAGE)
        self.ctl(f"{ROOT} backup dir --no-report")
        self.assertEqual(self.reported(), [False] * 3)
        self.assertIn("nothing new", self.ctl(f"{ROOT} backup dir --after true"))
        self.assertEqual(self.reported(), [True] * 3)
        self.ctl("""backup dir --after 'cp -r "$BACKUP_DIR" copy'""", UNAVAILABLE, ENDPOINTS=self.address())
        self.assertEqual(self.json("snapshot drill copy")["users"], 2)

    def test_a_snapshot_without_a_quorum_states_its_age(self):
        self.serve(3)
        self.assertTrue(self.json("snapshot save file")["current"])
        for member in self.members[1:]:
            member.kill()
        self.assertFalse(self.json("snapshot save file")["current"])
        self.assertIn("whose age is", self.said)

    def test_a_drill_leaves_nothing_behind(self):
        self.serve()
        self.rounds("real")
        drill = "snapshot drill dir --work-dir ."
        self.assertIn("code 7", self.ctl(f"{drill} --run 'holdfastctl put k drill; exit 7'", REFUSED))
        self.assertIn("before it was ready", self.ctl(f"{drill} --holdfastd true", REFUSED))
        process = self.start(f"-w json {drill} --run 'echo $HOLDFAST_ENDPOINTS; exec cat'", lead="")
        process.stdout.readline()
        endpoint = process.stdout.readline().decode().strip()
        self.ctl("get k", REFUSED, ENDPOINTS=endpoint)
        process.send_signal(signal.SIGTERM)
        self.assertEqual(process.wait(), REFUSED)
        self.assertRaises(ConnectionError, http, endpoint, "GET", "/version")
        self.assertEqual((self.ctl("get k --raw"), list(self.folder.glob("holdfast-drill-*"))), ("real", []))
        self.ctl(f"{drill} --run 'kill -9 $PPID'", -signal.SIGKILL)
        eventually(lambda: not list(self.folder.glob("holdfast-drill-*")))


if __name__ == "__main__":
    main()
