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

from ctl.shell import REFUSED, ROOT, UNAVAILABLE, USAGE, Base, http, main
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
        self.rounds("3 4 5", options="--full")
        self.assertIn("revisions 3 to 4", self.said)
        self.assertTrue(self.json("backup list dir")[1]["follows_gap"])
        self.assertIn("a gap", self.ctl(f"snapshot drill dir --at {self.times()[2]}", REFUSED))

    def test_a_missing_increment_fails_the_restore_until_the_next_round(self):
        self.serve()
        self.rounds("2", "3", "4")
        self.file("*-inc-*").unlink()
        for options in "", f"--at {self.times()[1]}":
            self.assertIn("--generation 1", self.ctl(f"snapshot restore dir {options} --data-dir new", REFUSED))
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
        self.rounds("e", "f", options="--full --keep 1")
        self.assertEqual(self.generations(), [2, 4, 6])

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
            self.rounds("v", options="--full")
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
