"""Scenarios for members on bad networks. members_test.py checks them, and table.py measures them.

Each scenario takes a running cluster and returns what it observed. A scenario that waits for a
recovery raises WaitTimeout if there is none.
"""

import random
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from harness.seed import SEED
from harness.waiting import PATIENCE
from providers.cluster import Cluster
from providers.resolver import Dns
from providers.waiting import Call, timed, wait_for

# Members ping every 2 s, and have closed a silent connection after two pings.
LINK_PAUSE = 6


def gets_far_from_the_leader(cluster: Cluster, count: int) -> list[Call]:
    """Makes linearizable gets at a follower whose round trip to the leader is 550 ms."""
    cluster.move_leader("A")
    cluster.network.set_round_trips({"AB": 550, "BC": 620})
    return [timed(lambda: cluster.member("B").get("key")) for _ in range(count)]


@dataclass
class LargePut:
    put: Call
    gets: list[Call]  # These were made at the leader until every member had the value.
    elections: int


def large_put(cluster: Cluster, mbit: float, loss: float = 0) -> LargePut:
    """Puts 1 MiB at the leader, which is 70 and 80 ms from its followers."""
    cluster.move_leader("C")
    leader, term = cluster.member("C"), cluster.term("C")
    cluster.network.set_quality(mbit, loss)
    value = random.Random(SEED).randbytes(1 << 20)
    gets = []
    transfers = cluster.transfers()

    def elections() -> int:
        # A leader whose link stays slow for 10 seconds transfers leadership, which starts a term.
        terms = max(cluster.term(site) for site in cluster.sites) - term
        return max(0, terms - (cluster.transfers() - transfers))

    def replicated_or_deposed() -> bool:
        gets.append(timed(lambda: leader.get("key")))
        return elections() > 0 or all(cluster.member(site).versions("large", serializable=True)
                                      for site in cluster.sites)

    with ThreadPoolExecutor() as pool:
        put = pool.submit(timed, lambda: leader.put("large", value))
        wait_for("the value to reach every member", replicated_or_deposed)
    return LargePut(put.result(), gets, elections())


def link_pauses_without_dns(cluster: Cluster, dns: Dns, patience: float = PATIENCE) -> float:
    """Site A fails and takes DNS with it. Then the link between B and C pauses.

    Returns the seconds from the end of the pause to the first write.
    """
    cluster.move_leader("B")
    cluster.network.silence("A")
    cluster.network.resolver.state = dns
    cluster.network.cut("B", "C")
    time.sleep(LINK_PAUSE)
    cluster.network.reconnect("B", "C")
    return cluster.wait_until_writable("B", patience=patience)


def restart_without_dns(cluster: Cluster, dns: Dns, patience: float = PATIENCE) -> float:
    """Site A fails and takes DNS with it. Then B and C crash and start again.

    Returns the seconds from their start to the first write.
    """
    cluster.move_leader("B")
    cluster.network.silence("A")
    return restart_survivors(cluster, dns, patience)


def restart_survivors(cluster: Cluster, dns: Dns, patience: float = PATIENCE) -> float:
    """Runs the second half of restart_without_dns: B and C crash and start again."""
    cluster.network.resolver.state = dns
    for site in "BC":
        cluster.kill(site)
    for site in "BC":
        cluster.launch(site)
    return cluster.wait_until_writable("B", patience=patience)


def puts_while_the_leader_is_silent(cluster: Cluster, silent: str = "A") -> dict[str, Call]:
    """Silences some sites, of which the first leads, and at once sends one put to each other site.

    The put at site B writes the key "forwarded/B", and so on.
    """
    cluster.move_leader(silent[0])
    survivors = cluster.others(*silent)

    def put(site: str) -> Call:
        return timed(lambda: cluster.member(site).put(f"forwarded/{site}"))

    for site in silent:
        cluster.network.silence(site)
    with ThreadPoolExecutor(len(survivors)) as pool:
        return dict(zip(survivors, pool.map(put, survivors)))


def terms_of_one_election(cluster: Cluster) -> int:
    """Silences the leader until there is a new one, and returns how many terms that took."""
    def agreed_leader(sites) -> str | None:
        leaders = {cluster.leader_seen_by(site) for site in sites}
        return leaders.pop() if len(leaders) == 1 else None

    old = None

    def has_leader() -> bool:
        nonlocal old
        old = agreed_leader(cluster.sites)
        return old is not None

    wait_for("all members to follow one leader", has_leader)
    survivors, term = cluster.others(old), cluster.term(old)
    cluster.network.silence(old)
    wait_for("a new leader", lambda: agreed_leader(survivors) in survivors)
    # etcd reports the term of the last entry that it has applied.
    cluster.wait_until_writable(survivors[0])
    terms = cluster.term(survivors[0]) - term
    cluster.network.heal()
    # The next election needs the link between the old leader and the other follower too.
    cluster.wait_until_all_writable()
    return terms
