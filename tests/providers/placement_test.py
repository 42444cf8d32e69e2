#!/usr/bin/env python3
"""Tests leader placement, relaying around a cut link, and one round trip at a distant follower.

placement_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import shutil
import subprocess
import unittest

from harness.waiting import PATIENCE
from providers import placement_scenarios as scenarios
from providers.case import STEADY_ELECTION_TIMEOUT_MS, ProvidersTest, main
from providers.waiting import timed, wait_for


class Placement(ProvidersTest):
    def test_a_distant_leader_hands_over_to_the_highest_priority(self):
        cluster = self.start({"AB": 10, "AC": 200, "BC": 210}, priorities={"B": 2, "C": 9})
        scenarios.elect(cluster, "C")
        wait_for("B to lead", lambda: cluster.leader_seen_by("C") == "B")

    @unittest.skipUnless(shutil.which("strace"), "strace is not installed")
    def test_a_chosen_leader_whose_disk_becomes_slow_hands_over(self):
        cluster = self.start(election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS)
        scenarios.slow_down_leader(cluster, disk=True)
        wait_for("another leader", lambda: (cluster.member("B").put("key")
                                            and cluster.leader_seen_by("B") in ("B", "C")))


class Cut(ProvidersTest):
    def test_a_member_that_is_cut_from_the_leader_serves_through_the_third(self):
        cluster = self.start(peer_tls=True, election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS)
        cluster.move_leader("A")
        member, term = cluster.member("B"), cluster.term("A")
        self.network.cut("A", "B")
        cluster.wait_until_writable("B")
        member.call("lease/grant", ID=1, TTL=600)
        member.put("cut/key", lease=1)
        self.assertEqual(member.versions("cut/"), {"cut/key": 1})
        self.assertEqual(member.call("lease/timetolive", ID=1)["grantedTTL"], "600")
        renewal = self.network.spawn(
            "B", ["etcdctl", "--endpoints", cluster.endpoint("B"), "lease", "keep-alive", "1"],
            stdout=subprocess.PIPE, text=True)
        self.assertIn("keepalived with TTL(600)", renewal.stdout.readline())
        self.assertEqual(cluster.term("A"), term)
        # Without C as a relay, B can serve only if A and B have kept trying to connect to each
        # other.
        self.network.heal()
        self.network.silence("C")
        cluster.wait_until_writable("B")

    def test_peer_queries_reach_a_member_that_is_cut_from_the_leader(self):
        cluster = self.start(peer_tls=True, election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS)
        cluster.move_leader("A")
        self.network.cut("A", "B")
        cluster.wait_until_writable("B")

        def start(site, *arguments):
            return self.network.spawn(
                site, [self.build / "bin/holdfastctl", "--endpoints", cluster.endpoint(site),
                       *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

        def run(site, *arguments):
            process = start(site, *arguments)
            output = process.communicate(timeout=PATIENCE)[0]
            self.assertEqual(process.returncode, 0, output)
            return output

        # The first rule and the first TTL each need a response from every member.
        run("A", "rule", "set", "/config/", "--staged", "--step-time", "1s")
        run("B", "put", "--ttl", "600", "short-lived", "value")
        # The only mirror connects only to B, so the leader learns of it only through C.
        start("B", "canary", "/config/", "--check", "true")
        self.assertIn("committed", run("A", "put", "--staged", "/config/key", "value"))
        overview = cluster.member("A").call("holdfast/overview")
        self.assertEqual(["state" in member for member in overview["members"]], [True] * 3)


class OneRoundTrip(ProvidersTest):
    def test_a_distant_follower_writes_and_reads_in_one_round_trip(self):
        cluster = self.start({"AB": 10, "AC": 700, "BC": 710},
                             election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS)
        cluster.move_leader("C")
        member = cluster.member("A")
        for request in (lambda: member.put("key"), lambda: member.get("key")):
            def is_quick() -> bool:
                call = timed(request)
                # Two round trips take at least 1.4 s.
                return call.error is None and call.seconds < 1.4
            wait_for("a request of one round trip", is_quick)

    def test_the_leader_knows_what_a_follower_acknowledged_before_it(self):
        cluster = self.start({"AB": 10, "AC": 300, "BC": 310},
                             election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS)
        cluster.move_leader("C")
        follower, leader = cluster.member("A"), cluster.member("C")
        for number in (1, 2, 3):
            follower.call("lease/grant", ID=number, TTL=600)
            self.assertEqual(leader.call("lease/timetolive", ID=number)["grantedTTL"], "600")
            follower.put("early/key")
            self.assertEqual(leader.versions("early/"), {"early/key": number})


if __name__ == "__main__":
    main()
