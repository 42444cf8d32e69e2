#!/usr/bin/env python3
"""Tests that a member names and repairs a damaged segment of its history (docs/internals/store.md).

damaged_segment_test.py BUILD_DIR [TEST...]     (built: holdfastd)
"""

import shutil
from pathlib import Path

from harness.members import Member, Refusal
from harness.programs import NEW
from peers.under_load import ClusterUnderLoad, main


def segments(member: Member) -> list[Path]:
    return sorted(member.data.glob("db/*/*.history"))


class DamagedSegments(ClusterUnderLoad):
    def test_a_segment_that_is_missing_cut_foreign_or_flipped_is_named_and_repaired(self):
        a, b, c = self.found(NEW, NEW, NEW)
        first = a.put("first")
        a.put("second")
        self.writers.start([a, b])

        def flip(path):
            damaged = bytearray(path.read_bytes())
            damaged[damaged.index(b"first")] ^= 1
            path.write_bytes(damaged)

        for damage, words in ((Path.unlink, "is missing"),
                              (lambda path: path.write_bytes(path.read_bytes()[:60]), "is cut short"),
                              (lambda path: shutil.copy(segments(a)[0], path), "is of another store"),
                              (flip, "fails its checksum")):
            with self.subTest(words):
                self.assertEqual(c.get(revision=first), "first")
                c.stop()
                path = segments(c)[0]
                damage(path)
                c.start()
                if damage is flip:
                    with self.assertRaises((Refusal, OSError)):
                        c.get(revision=first)
                    self.assertNotEqual(c.exit_code(), 0)
                    self.assertRegex(c.log, f"{path} bytes .*{words}")
                    c.start()
                else:
                    self.assertRegex(c.log, f"{path}.*{words}")
                self.settle()
                self.assertEqual(c.get(revision=first), "first")
        self.writers.start([c])
        self.verify_history()


if __name__ == "__main__":
    main()
