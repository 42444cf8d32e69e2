#!/usr/bin/env python3
"""Tests what members, holdfastctl and the metrics report about sites (--site) and round trips."""

import json
import subprocess
import sys
import unittest

from harness.members import Cluster
from harness.programs import NEW
from harness.waiting import eventually

WARNING = "would lose its quorum if site east failed"


class SitesTest(Cluster):
    def start(self, *sites):
        for member, site in zip(self.new_cluster("abcde"[:len(sites)]), sites):
            member.flags += [f"--site={site}"] if site else []
        for member in self.start_members():
            eventually(lambda: sum(name.startswith("holdfast_peer_round_trip_seconds{")
                                   for name in member.metrics()) == len(sites) - 1)

    def status(self, *options):
        return subprocess.run([NEW.with_name("holdfastctl"), "--endpoints", self.members[0].client,
                               "status", *options], capture_output=True, text=True, check=True)

    def test_three_sites_are_shown_without_a_warning(self):
        self.start("east", "west", "north")
        shown = self.status()
        self.assertRegex(shown.stdout, r"\n\nMEMBER +SITE +TO a +TO b +TO c\n"
                                       r"a +east +- +[\d.]+ms +[\d.]+ms\nb +west ")
        self.assertEqual(shown.stderr, "")
        [own] = json.loads(self.status("-w", "json").stdout)
        self.assertEqual((own["site"], own["site_is_critical"], len(own["round_trips_ms"])),
                         ("east", False, 2))
        self.assertEqual(self.members[0].metrics()['holdfast_site_critical{site="east"}'], 0)

    def test_a_site_that_half_of_the_voters_share_is_reported_also_while_one_is_down(self):
        self.start("east", "east", "west", "")
        for member in self.members:
            member.await_log(WARNING)
        self.members[1].kill()
        eventually(lambda: sum(self.members[0].links().values()) == 2)
        self.assertIn(WARNING, self.status().stderr)
        self.assertEqual(self.members[0].metrics()['holdfast_site_critical{site="east"}'], 1)
        self.assertEqual(self.members[2].metrics()['holdfast_site_critical{site="west"}'], 0)

    def test_without_sites_the_status_keeps_its_one_table(self):
        self.start("", "")
        self.assertEqual(len(self.status().stdout.splitlines()), 2)

    def test_a_site_is_a_plain_word(self):
        for site in ("a b", "x" * 65, 'a"b'):
            done = subprocess.run([NEW, f"--site={site}"], capture_output=True, text=True)
            self.assertEqual(done.returncode, 2)
            self.assertIn("letters, digits", done.stderr)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
