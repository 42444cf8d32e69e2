#!/usr/bin/env python3
"""Tests members on slow, lossy and silent networks, and without DNS.

members_test.py BUILD_DIR [TEST...]     (built: holdfastd)
"""

import itertools
import subprocess

from providers import member_scenarios as scenarios
from providers.case import STEADY_ELECTION_TIMEOUT_MS, ProvidersTest, main
from providers.network import FAR
from providers.resolver import Dns
from providers.waiting import errors, wait_for


class SlowLinks(ProvidersTest):
    def test_gets_succeed_far_from_the_leader(self):
        cluster = self.start(election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS)
        self.assertEqual(errors(scenarios.gets_far_from_the_leader(cluster, count=3)), [])

    def check_large_put(self, cluster, **quality):
        # The put itself may time out on such a link. The scenario waits until it is replicated.
        outcome = scenarios.large_put(cluster, **quality)
        self.assertEqual(outcome.elections, 0)
        self.assertEqual(errors(outcome.gets), [])
        self.assertEqual(cluster.member("A").versions("large"), {"large": 1})

    def test_a_large_put_on_a_narrow_link_causes_no_election(self):
        # The value needs three election timeouts to get through.
        self.check_large_put(self.start(election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS), mbit=1)

    def test_a_large_put_with_loss_and_tls_causes_no_election(self):
        cluster = self.start(election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS, peer_tls=True)
        self.check_large_put(cluster, mbit=1, loss=0.01)


class Names(ProvidersTest):
    def test_members_reconnect_while_dns_fails(self):
        scenarios.link_pauses_without_dns(self.start(by_name=True), Dns.FAILS)

    def test_members_restart_while_dns_fails(self):
        scenarios.restart_without_dns(self.start(listen_by_name=True), Dns.FAILS)

    def test_members_with_tls_restart_while_dns_hangs(self):
        scenarios.restart_without_dns(self.start(listen_by_name=True, peer_tls=True), Dns.HANGS)

    def test_a_new_address_replaces_the_remembered_one(self):
        cluster = self.start(by_name=True)
        cluster.move_leader("B")
        self.network.silence("A")
        # Both members get new addresses, so that neither can reach the other at a saved one.
        for site in "BC":
            self.network.renumber(site)
        cluster.wait_until_writable("B")
        # A member saves addresses in the background. The one that opened the connection has the new
        # address.
        wait_for("a new address on disk", lambda: any(
            self.network.address(other, host=2) in cluster.saved_addresses(site)
            for site, other in ("BC", "CB")))
        scenarios.restart_survivors(cluster, Dns.FAILS)


class SilentLeader(ProvidersTest):
    def check_forwarded_puts(self, cluster, silent):
        puts = scenarios.puts_while_the_leader_is_silent(cluster, silent)
        self.assertEqual(errors(list(puts.values())), [])
        # The old leader now receives the first copy of each put, which must have no effect.
        self.network.heal()
        cluster.wait_until_all_writable()
        for site in cluster.sites:
            self.assertEqual(cluster.member(site).versions("forwarded/", serializable=True),
                             {f"forwarded/{survivor}": 1 for survivor in puts})

    def test_forwarded_puts_are_applied_once(self):
        self.check_forwarded_puts(self.start(), silent="A")

    def test_five_members_with_tls_lose_the_leader_and_a_follower(self):
        round_trips = {a + b: 30 + 5 * number
                       for number, (a, b) in enumerate(itertools.combinations("ABCDE", 2))}
        self.check_forwarded_puts(self.start(round_trips, "ABCDE", peer_tls=True), silent="AD")

    def test_most_elections_between_far_sites_take_one_term(self):
        # Election timers are random, so one election proves nothing. If one election in ten takes
        # several terms, this test fails once in 40,000 runs. If four in five do, it fails in 19 of
        # 20 runs.
        cluster = self.start(FAR)
        terms = []
        while terms.count(1) < 5:
            terms.append(scenarios.terms_of_one_election(cluster))
            self.assertLess(len(terms) - terms.count(1), 7, f"terms of each election: {terms}")

    def test_a_lease_is_kept_alive_through_a_follower(self):
        cluster = self.start()
        cluster.move_leader("A")
        follower = cluster.member("B")
        for key, lease, ttl in (("lease/kept", 1, 10), ("lease/abandoned", 2, 12)):
            follower.call("lease/grant", ID=lease, TTL=ttl)
            follower.put(key, lease=lease)
        keeper = self.network.spawn(
            "B", ["etcdctl", "--endpoints", cluster.endpoint("B"), "lease", "keep-alive", "1"],
            stdout=subprocess.PIPE, text=True)
        self.assertIn("keepalived", keeper.stdout.readline())
        self.network.silence("A")
        # The abandoned lease has the longer TTL, so only keep-alives let the other outlive it.
        wait_for("the abandoned lease to expire",
                 lambda: "lease/abandoned" not in follower.versions("lease/"))
        self.assertEqual(follower.versions("lease/"), {"lease/kept": 1})
        self.assertIsNone(keeper.poll(), "the client has given up its lease")


if __name__ == "__main__":
    main()
