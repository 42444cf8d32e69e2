#!/usr/bin/env python3
"""Checks the list of differences from the last release, and the rules for its entries."""

import unittest

from ci.checkout import Checkout
from last_release import differences, prepare

ENTRY = {"file": "tests/a.py", "case": "test_put", "reason": "text for people",
         "why": "The message names the key.", "old": "too big", "new": "k is too large"}
FILES = {"tests/a.py": "def test_put(): 'too big'\ndef test_get(): pass",
         "README.md": "# Keys\n## Put\n# A comment\ntoo big\n## Get\n"}


def edited(**changes):
    fields = "".join(f'{name} = "{text}"\n' for name, text in {**ENTRY, **changes}.items())
    _, entries = differences.parse(f'release = "abcdef0"\n[[difference]]\n{fields}')
    return differences.edited_files(entries, FILES.get)


class Differences(unittest.TestCase):
    def test_an_entry_changes_only_its_own_text(self):
        for file, case in (("tests/a.py", "test_put"), ("README.md", "Put")):
            self.assertEqual(edited(file=file, case=case),
                             {file: FILES[file].replace("too big", "k is too large")})

    def test_a_wrong_entry_is_refused(self):
        for changes, words in (({"reason": "new default"}, "breaks users' programs"),
                               ({"why": " "}, "exactly these texts"),
                               ({"skip": "yes"}, "exactly these texts"),
                               ({"case": "test"}, "has no case"),
                               ({"case": "test_get"}, "outside 'test_get'"),
                               ({"file": "README.md", "case": "Keys"}, "outside 'Keys'"),
                               ({"old": "too small"}, "occurs 0 times"),
                               ({"old": "o"}, "occurs 2 times")):
            with self.subTest(changes), self.assertRaisesRegex(ValueError, words):
                edited(**changes)

    def test_a_misspelled_table_is_refused(self):
        self.assertRaises(ValueError, differences.parse, 'release = "abcdef0"\n[[differences]]\n')

    def test_the_release_must_not_move(self):
        self.assertRaisesRegex(ValueError, "hash", differences.parse, 'release = "HEAD"')

    def test_the_list_applies_to_the_release(self):
        commit, entries = differences.parse(differences.FILE.read_text("utf-8"))
        if not Checkout().has_commit(commit):
            self.skipTest("this clone lacks the release")
        _, files = prepare.read_differences(Checkout())
        self.assertEqual(set(files), {entry["file"] for entry in entries})


if __name__ == "__main__":
    unittest.main(verbosity=2)
