#!/usr/bin/env python3
"""Measures Holdfast and etcd on slow, lossy and silent networks, and prints one table.

It runs the scenarios of the tests in this folder, with default timeouts. It needs root and an idle
machine, and takes about a quarter of an hour. The members keep their data in memory.
"""

import argparse
import contextlib
import shutil
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from harness.waiting import WaitTimeout
from providers import client_scenarios, member_scenarios, placement_scenarios, sandbox
from providers.client_scenarios import WITH_CLIENT_SITES
from providers.clients import MIRRORED_PREFIX, Agent, Library, Watch
from providers.cluster import ETCD, Cluster, holdfastd
from providers.network import FAR, NEAR, Network
from providers.resolver import Dns
from providers.waiting import Call, CallFailed, errors, wait_for

NEVER_AFTER = 30  # Seconds after which a recovery counts as failed.
ELECTIONS = 20
FLEET = 10_000


@dataclass
class System:
    """The system to measure: Holdfast with its own clients, or etcd with etcdctl."""

    build: Path
    is_etcd: bool

    @contextlib.contextmanager
    def cluster(self, round_trips: dict[str, float] = NEAR, **options) -> Iterator[Cluster]:
        with Network(round_trips) as network:
            cluster = Cluster(network, ETCD if self.is_etcd else holdfastd(self.build), **options)
            cluster.start()
            yield cluster

    def watch(self, cluster: Cluster) -> Watch:
        program = "etcdctl" if self.is_etcd else self.build / "bin/holdfastctl"
        return Watch(program, cluster, "D", MIRRORED_PREFIX)


@dataclass
class Row:
    name: str
    title: str
    goal: str
    measure: Callable[[System], str]
    holdfast_only: bool


ROWS: list[Row] = []


def row(title: str, goal: str, holdfast_only: bool = False):
    def register(measure: Callable[[System], str]) -> None:
        ROWS.append(Row(measure.__name__.replace("_", "-"), title, goal, measure, holdfast_only))
    return register


def duration(seconds: float) -> str:
    return f"{seconds:.2f} s" if seconds < 1 else f"{seconds:.1f} s"


def recovery(scenario: Callable[..., float], *arguments) -> str:
    try:
        return duration(scenario(*arguments, patience=NEVER_AFTER))
    except WaitTimeout:
        return f"not in {NEVER_AFTER} s"


def outcome(call: Call) -> str:
    return f"fails after {duration(call.seconds)}" if call.error else duration(call.seconds)


def successes(calls: list[Call]) -> str:
    return f"{len(calls) - len(errors(calls))} of {len(calls)}"


def large_put(system: System, **quality) -> str:
    with system.cluster() as cluster:
        result = member_scenarios.large_put(cluster, **quality)
    slowest = max(result.gets, key=lambda call: call.seconds)
    return f"{result.elections}; {outcome(result.put)}; {outcome(slowest)}"


def milliseconds(seconds: float) -> str:
    return f"{seconds * 1000:.0f} ms"


def put_after_slowdown(system: System, disk: bool) -> str:
    with system.cluster() as cluster:
        placement_scenarios.slow_down_leader(cluster, disk)
        placement_scenarios.puts_for(cluster, "B", seconds=20)
        return milliseconds(
            placement_scenarios.median_seconds(lambda: cluster.member("B").put("key"), count=5))


@row("Put; linearizable get at A while C leads", "85 ms")
def distant_leader(system):
    with system.cluster() as cluster:
        cluster.move_leader("C")
        member = cluster.member("A")
        return "; ".join(milliseconds(placement_scenarios.median_seconds(request))
                         for request in (lambda: member.put("key"), lambda: member.get("key")))


@row("A get next to five other readers, to one alone: at A; at the leader C", "1.1")
def shared_reads(system):
    with system.cluster() as cluster:
        cluster.move_leader("C")
        times = [placement_scenarios.alone_and_among_readers(cluster, site) for site in "AC"]
        return "; ".join(f"{among / alone:.2f}" for alone, among in times)


@row("C wins an election: time until A or B leads", "30 s")
def elected_far_away(system):
    with system.cluster() as cluster:
        placement_scenarios.elect(cluster, "C")
        return recovery(wait_for, "a move", lambda: cluster.leader_seen_by("A") in ("A", "B"))


@row("Put at B, 20 s after the leader's network became 400 ms slower", "200 ms")
def slow_network(system):
    return put_after_slowdown(system, disk=False)


@row("Put at B, 20 s after the leader's disk became 400 ms slower", "200 ms")
def slow_disk(system):
    return put_after_slowdown(system, disk=True)


@row("From 5 s after B is cut from the leader: puts at B; a watch's next event", "all; 1 s")
def cut_from_leader(system):
    with system.cluster() as cluster:
        cluster.move_leader("A")
        program = "etcdctl" if system.is_etcd else system.build / "bin/holdfastctl"
        watch = Watch(program, cluster, "B", MIRRORED_PREFIX, endpoints=[cluster.endpoint("B")])
        cluster.network.cut("A", "B")
        time.sleep(5)
        puts = placement_scenarios.puts_for(cluster, "B", seconds=5)
        cluster.member("A").put(MIRRORED_PREFIX + "key", "during the cut")
        event = recovery(wait_for, "an event",
                         lambda: watch.has_seen(MIRRORED_PREFIX + "key", "during the cut"))
        return f"{successes(puts)}; {event}"


@row("A quiet watch continues after its member goes silent", "13 s")
def quiet_watch(system):
    with system.cluster(WITH_CLIENT_SITES) as cluster:
        return recovery(client_scenarios.quiet_watches_lose_their_member, cluster,
                        {MIRRORED_PREFIX + "key": system.watch(cluster)})


@row("Linearizable gets answered 550 ms from the leader", "all")
def far_gets(system):
    with system.cluster() as cluster:
        return successes(member_scenarios.gets_far_from_the_leader(cluster, count=5))


@row("Put of 1 MiB at 3 Mbit/s: elections; put; slowest get", "0; any; 1 s")
def large_put_narrow(system):
    return large_put(system, mbit=3)


@row("The same at 50 Mbit/s with 1 % loss", "0; any; 1 s")
def large_put_lossy(system):
    return large_put(system, mbit=50, loss=0.01)


@row("First write after a link pauses, without DNS", "3 s")
def pause_without_dns(system):
    with system.cluster(by_name=True) as cluster:
        return recovery(member_scenarios.link_pauses_without_dns, cluster, Dns.FAILS)


@row("First write after members restart, without DNS", "3 s")
def restart_without_dns(system):
    with system.cluster(by_name=True) as cluster:
        return recovery(member_scenarios.restart_without_dns, cluster, Dns.FAILS)


@row("First write after a client restarts, without DNS", "3 s", holdfast_only=True)
def client_without_dns(system):
    with system.cluster(WITH_CLIENT_SITES, by_name=True) as cluster:
        library = Library(system.build, cluster, "D", mirror=True)
        library.put("key")
        library.stop()
        cluster.network.resolver.state = Dns.FAILS
        library = None

        def writes() -> bool:
            nonlocal library
            library = library or Library(system.build, cluster, "D", mirror=True)
            return library.put("key", deadline=5) is None

        return recovery(wait_for, "a write", writes)


@row("Calls of 300 ms that meet a deadline of 500 ms", "all", holdfast_only=True)
def short_deadline(system):
    with system.cluster(FAR) as cluster:
        return successes(client_scenarios.calls_that_need_most_of_their_deadline(
            cluster, Library(system.build, cluster, "B"), stretch=1, deadline=0.5, count=10))


@row("A follower goes silent: pause of the library", "1 s", holdfast_only=True)
def library_pause(system):
    with system.cluster(WITH_CLIENT_SITES) as cluster:
        library = Library(system.build, cluster, "D")
        return outcome(client_scenarios.call_after_follower_goes_silent(
            cluster, library, lambda: library.put("key")))


@row("A follower goes silent: pause of a mirror (etcd: a watch)", "2 s")
def mirror_pause(system):
    with system.cluster(WITH_CLIENT_SITES) as cluster:
        subscriber = (system.watch(cluster) if system.is_etcd
                      else Library(system.build, cluster, "D", mirror=True))
        return duration(client_scenarios.event_after_follower_goes_silent(
            cluster, subscriber, MIRRORED_PREFIX + "key"))


@row("A follower goes silent: pause of the agent", "1 s", holdfast_only=True)
def agent_pause(system):
    with system.cluster(WITH_CLIENT_SITES) as cluster:
        agent = Agent(system.build, cluster, "D")
        return outcome(client_scenarios.call_after_follower_goes_silent(
            cluster, agent, lambda: agent.get("/not-mirrored")))


@row("Clients at C that use its member after their first call", "all", holdfast_only=True)
def nearest_member(system):
    with system.cluster() as cluster:
        used = []
        for kind in (Library, Agent) * 6:
            client = kind(system.build, cluster, "C")
            client.get("key")
            used.append(client.member_in_use())
            client.stop()
        return f"{used.count('C')} of {len(used)}"


@row("The leader goes silent: a plain put at a follower", "2 s")
def forwarded_put(system):
    with system.cluster() as cluster:
        return outcome(member_scenarios.puts_while_the_leader_is_silent(cluster)["B"])


@row("Elections between far sites that take one term", "19 of 20")
def elections(system):
    with system.cluster(FAR) as cluster:
        terms = [member_scenarios.terms_of_one_election(cluster) for _ in range(ELECTIONS)]
        return f"{terms.count(1)} of {len(terms)}"


@row("Concurrent library writes that fail across an election", "none", holdfast_only=True)
def concurrent_writes(system):
    keys = [f"concurrent/{number}" for number in range(200)]
    with system.cluster(WITH_CLIENT_SITES) as cluster:
        failures = client_scenarios.writes_across_an_election(
            cluster, Library(system.build, cluster, "D"), keys)
        return f"{len(failures)} of {len(keys)}"


@row("A write fails without a quorum: median; slowest", "0.1 s", holdfast_only=True)
def quorum_lost(system):
    with system.cluster(WITH_CLIENT_SITES) as cluster:
        puts = client_scenarios.writes_without_a_quorum(
            cluster, Library(system.build, cluster, "D"), count=15)
    seconds = [put.seconds for put in puts]
    return f"{duration(statistics.median(seconds))}; {duration(max(seconds))}"


@row(f"A change at {FLEET:,} mirrors (etcd: watches), p99: from its acknowledgement; from its put",
     "half of etcd's")
def fleet(system):
    with system.cluster() as cluster:
        cluster.move_leader("A")
        figures = client_scenarios.change_at_a_fleet(system.build, cluster, FLEET, seconds=15)
    return "; ".join(duration(figures[name] / 1000) for name in ("after_ack_p99", "p99"))


def cell(one: Row, system: System) -> str:
    if system.is_etcd and one.holdfast_only:
        return "-"
    try:
        return one.measure(system)
    except (WaitTimeout, CallFailed) as error:
        print(f"{one.name}: {error}", file=sys.stderr)
        return "not measured"


def main() -> int:
    names = [one.name for one in ROWS]
    parser = argparse.ArgumentParser(description=__doc__, epilog="rows: " + ", ".join(names))
    parser.add_argument("build", type=Path, help="the build directory")
    parser.add_argument("rows", nargs="*", help="measure only these rows")
    parser.add_argument("--without-etcd", action="store_true", help="measure only Holdfast")
    arguments = parser.parse_args()
    if unknown := set(arguments.rows) - set(names):
        parser.error(f"there is no row {min(unknown)}; --help lists them")
    if not holdfastd(arguments.build)[0].exists():
        parser.error(f"{arguments.build} has no bin/holdfastd; run ./dev build first")
    if not arguments.without_etcd and not shutil.which(ETCD[0]):
        parser.error("etcd is not installed; install it, or give --without-etcd")
    sandbox.enter()

    build = arguments.build.resolve()
    systems = {"Holdfast": System(build, is_etcd=False)}
    if not arguments.without_etcd:
        systems["etcd"] = System(build, is_etcd=True)
    print("|", " | ".join(["Scenario", "Goal", *systems]), "|")
    print("|" + "---|" * (2 + len(systems)))
    complete = True
    for one in ROWS:
        if not arguments.rows or one.name in arguments.rows:
            cells = [cell(one, system) for system in systems.values()]
            print("|", " | ".join([one.title, one.goal, *cells]), "|")
            complete = complete and "not measured" not in cells
    return 0 if complete else 1


if __name__ == "__main__":
    sys.exit(main())
