#!/usr/bin/env python3
"""Tests `holdfastctl` with cut links and a slow disk. ctl/doctor_test.py has the other problems.

doctor_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import json
import subprocess

from providers.case import STEADY_ELECTION_TIMEOUT_MS, ProvidersTest, main
from providers.waiting import wait_for


class Doctor(ProvidersTest):
    def setUp(self):
        self.cluster = self.start({"AB": 10, "AC": 10, "BC": 10, "AD": 1, "BD": 1, "CD": 1},
                                  election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS)
        self.cluster.move_leader("A")

    def ctl(self, sites, *words):
        with self.network.at("D"):
            return subprocess.run([self.build / "bin/holdfastctl", "--endpoints", ",".join(map(self.cluster.endpoint, sites)),
                                   "--timeout", "60s", *words], capture_output=True, text=True)

    def problems(self):
        """Leaves out that these clusters have neither TLS nor backups."""
        return {(one["kind"], one["subject"]) for one in json.loads(self.ctl("ABC", "doctor", "-w", "json").stdout)["problems"]
                if one["kind"] not in ("open-port", "backup")}

    def test_a_cut_link(self):
        self.network.cut("A", "C")
        wait_for("the cut to be named", lambda: self.problems() == {("link-cut", "A"), ("link-cut", "C")})
        self.network.heal()
        wait_for("the problem to end", lambda: not self.problems())

    def test_a_member_with_a_slow_disk(self):
        delay = self.cluster.delay_flushes("C", 600_000)

        def is_named():
            self.cluster.member("A").put("key")
            return self.problems() == {("member-behind", "C")}
        wait_for("the member to be named", is_named)
        delay.kill()
        wait_for("the problem to end", lambda: not self.problems())

    def test_a_command_passes_over_a_member_that_is_cut_off(self):
        self.ctl("A", "role", "add", "first").check_returncode()  # The first one needs all members.
        for site in "AB":
            self.network.cut(site, "C")
        wait_for("C to lose its leader", lambda: self.cluster.leader_seen_by("C") is None)
        self.assertIn("no leader", self.ctl("C", "role", "add", "app").stderr)
        added = self.ctl("CA", "role", "add", "app")
        self.assertEqual(added.returncode, 0, added.stderr)


if __name__ == "__main__":
    main()
