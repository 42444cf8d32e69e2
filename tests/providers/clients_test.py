#!/usr/bin/env python3
"""Tests the library, the agent and holdfastctl on slow and silent networks, and without DNS.

clients_test.py BUILD_DIR [TEST...]
(built: holdfastd, holdfastctl, holdfast-agent, holdfast-bench, client/all)
"""

import statistics
import subprocess
from pathlib import Path

from harness.waiting import PATIENCE
from providers import client_scenarios as scenarios
from providers.case import STEADY_ELECTION_TIMEOUT_MS, ProvidersTest, main
from providers.client_scenarios import WITH_CLIENT_SITES
from providers.clients import MIRRORED_PREFIX, Agent, Library, Watch
from providers.network import FAR, host_name
from providers.resolver import Dns
from providers.waiting import CallFailed, errors, wait_for

MIRRORED_KEY = MIRRORED_PREFIX + "key"
# A client that does not probe a frozen member waits 10 s or more for it. A client that does needs
# about 1 s, which leaves a margin for a busy machine.
SECONDS_TO_LEAVE_A_FROZEN_MEMBER = 8
# The client must not conclude from a slow machine that the quorum is lost.
PATIENT = {"quorum_patience": f"{PATIENCE}s"}


class Fleet(ProvidersTest):
    def test_a_change_reaches_the_clients_of_every_site(self):
        cluster = self.start(FAR, election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS)
        figures = scenarios.change_at_a_fleet(self.build, cluster, size=30, seconds=2)
        self.assertGreaterEqual(figures["p99"], min(FAR.values()))
        self.assertLess(figures["after_ack_p99"], figures["p99"])


class SilentMember(ProvidersTest):
    def setUp(self):
        self.cluster = self.start(WITH_CLIENT_SITES)

    def test_quiet_watches_continue(self):
        agent = Agent(self.build, self.cluster, "E")
        watches = {
            "/direct/key": Watch(self.build / "bin/holdfastctl", self.cluster, "D", "/direct/"),
            "/forwarded/key": Watch("etcdctl", self.cluster, "E", "/forwarded/", [agent.endpoint]),
        }
        scenarios.quiet_watches_lose_their_member(self.cluster, watches)
        for key, watch in watches.items():
            self.assertEqual(watch.count(key, "after the cut"), 1)

    def test_the_library_does_not_wait_for_its_attempt_to_time_out(self):
        library = Library(self.build, self.cluster, "D", retry=PATIENT | {"try_timeout": "30s"})
        # The scenario makes the request twice: before the fault, and after it.
        put = scenarios.call_after_follower_goes_silent(
            self.cluster, library, lambda: library.put("twice"), freeze=True)
        self.assertIsNone(put.error)
        self.assertLess(put.seconds, SECONDS_TO_LEAVE_A_FROZEN_MEMBER)
        # The frozen member now reads the first attempt, which must have no effect.
        self.cluster.thaw()
        self.cluster.wait_until_all_writable()
        self.assertEqual(self.cluster.member("A").versions("twice"), {"twice": 2})

    def test_the_agent_forwards_a_get_to_another_member(self):
        agent = Agent(self.build, self.cluster, "D")
        get = scenarios.call_after_follower_goes_silent(self.cluster, agent,
                                                        lambda: agent.get("/not-mirrored"))
        self.assertIsNone(get.error)

    def test_a_mirror_continues(self):
        library = Library(self.build, self.cluster, "D", mirror=True)
        pause = scenarios.event_after_follower_goes_silent(self.cluster, library, MIRRORED_KEY,
                                                           freeze=True)
        self.assertLess(pause, SECONDS_TO_LEAVE_A_FROZEN_MEMBER)

    def test_concurrent_writes_outlive_an_election(self):
        library = Library(self.build, self.cluster, "D", retry=PATIENT)
        keys = [f"concurrent/{number}" for number in range(200)]
        failures = scenarios.writes_across_an_election(self.cluster, library, keys)
        self.assertEqual(len(failures), 0, failures[:1])
        self.network.heal()
        self.cluster.wait_until_all_writable()
        self.assertEqual(self.cluster.member("A").versions("concurrent/"), dict.fromkeys(keys, 1))

    def test_writes_are_rejected_at_once_without_a_quorum(self):
        library = Library(self.build, self.cluster, "D")
        puts = scenarios.writes_without_a_quorum(self.cluster, library, count=7)
        self.assertEqual([error.partition(":")[0] for error in errors(puts)], ["UNAVAILABLE"] * 7)
        # Waiting for a silent member takes 2 s. A few stalls of the machine do not move the median.
        self.assertLess(statistics.median(put.seconds for put in puts), 1)
        self.network.heal()
        wait_for("the library to write again", lambda: library.put("back") is None)
        self.cluster.wait_until_all_writable()  # The other two can have a leader before A knows it.
        self.assertEqual(self.cluster.member("A").versions("rejected/"), {})


class Distance(ProvidersTest):
    def test_a_call_may_use_more_than_half_of_its_deadline(self):
        cluster = self.start(election_timeout_ms=STEADY_ELECTION_TIMEOUT_MS)
        library = Library(self.build, cluster, "B", retry=PATIENT)
        # Each call takes 1.8 s, so the machine may stall for 1.7 s.
        calls = scenarios.calls_that_need_most_of_their_deadline(
            cluster, library, stretch=6, deadline=3.5, count=1)
        self.assertEqual(errors(calls), [])
        self.assertEqual(cluster.member("A").versions("slow/"), {"slow/0": 1})

    def test_clients_use_the_member_at_their_own_site(self):
        cluster = self.start(FAR)
        # Clients that choose at random would pass once in 729 runs.
        clients = [kind(self.build, cluster, site) for site in "ABC" for kind in (Library, Agent)]

        def all_use_their_own() -> bool:
            for client in clients:
                client.get("key")
            return all(client.member_in_use() == client.site for client in clients)

        # A client that chose the wrong member because of a stall measures again after a minute.
        wait_for("every client to use its own site's member", all_use_their_own, 2 * PATIENCE)


class Names(ProvidersTest):
    def setUp(self):
        self.cluster = self.start(WITH_CLIENT_SITES, by_name=True)

    def test_clients_turn_to_another_member_while_dns_fails(self):
        library = Library(self.build, self.cluster, "D", mirror=True)
        agent = Agent(self.build, self.cluster, "E")
        library.put("key")
        self.network.resolver.state = Dns.FAILS
        # Only a member that the client has not used so far remains.
        for client, used in ((library, library.member_in_use()), (agent, agent.member_in_use())):
            for member in (used, self.cluster.others(used)[0]):
                self.network.cut(client.site, member)
        self.check_served(library, agent)

    def test_clients_restart_while_dns_hangs(self):
        library = Library(self.build, self.cluster, "D", mirror=True)
        agent = Agent(self.build, self.cluster, "E")
        self.check_served(library, agent)
        library.stop()
        agent.stop()
        self.network.resolver.state = Dns.HANGS
        self.check_served(Library(self.build, self.cluster, "D", mirror=True),
                          Agent(self.build, self.cluster, "E"))

    def test_new_clients_need_no_dns_for_names_in_the_hosts_file(self):
        hosts = Path("/etc/hosts")  # The sandbox has its own.
        self.addCleanup(hosts.write_text, before := hosts.read_text())
        hosts.write_text(before + "".join(f"{self.network.address(site)} {host_name(site)}\n"
                                          for site in self.cluster.sites))
        self.network.resolver.state = Dns.HANGS
        self.check_served(Library(self.build, self.cluster, "D", mirror=True),
                          Agent(self.build, self.cluster, "E"))
        for command in (["member", "list"], ["status"], ["history", "/config/"]):
            ctl = self.network.spawn(
                "D", [self.build / "bin/holdfastctl", "--endpoints",
                      ",".join(self.cluster.endpoints()), *command],
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            output = ctl.communicate(timeout=PATIENCE)[0]
            self.assertEqual(ctl.returncode, 0, output)

    def test_a_new_client_names_silent_dns_and_recovers(self):
        self.network.resolver.state = Dns.HANGS
        library = Library(self.build, self.cluster, "D")
        with self.assertRaisesRegex(CallFailed, "DNS resolution failed for .*has not responded"):
            library.get("key", deadline=1)
        self.network.resolver.state = Dns.WORKS
        wait_for("a put of the library", lambda: library.put("key") is None)

    def check_served(self, library, agent):
        wait_for("a put of the library", lambda: library.put("key") is None)
        wait_for("a get through the agent", lambda: agent.get("key"))
        scenarios.publish(self.cluster, "A", MIRRORED_KEY, library)


if __name__ == "__main__":
    main()
