"""Scenarios for the placement of the leader, and for the latency of a request at each site.

placement_test.py checks the outcomes, and table.py measures the times.
"""

import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from providers.cluster import Cluster
from providers.waiting import Call, CallFailed, timed, wait_for


def median_seconds(request: Callable[[], object], count: int = 20) -> float:
    calls = [timed(request) for _ in range(count)]
    for call in calls:
        if call.error:
            raise CallFailed(call.error)
    return statistics.median(call.seconds for call in calls)


def alone_and_among_readers(cluster: Cluster, site: str, others: int = 5) -> tuple[float, float]:
    """Returns the latency of a get at the site in seconds: alone, and with concurrent readers."""
    def gets() -> float:
        return median_seconds(lambda: cluster.member(site).get("key"))

    alone = gets()
    with ThreadPoolExecutor(others + 1) as pool:
        readers = [pool.submit(gets) for _ in range(others + 1)]
    return alone, statistics.median(reader.result() for reader in readers)


def elect(cluster: Cluster, site: str) -> None:
    """Makes the site win an election, which unlike move-leader does not pin leadership there."""
    behind, leader = cluster.others(site)
    cluster.move_leader(leader)
    cluster.kill(behind)
    cluster.wait_until_writable(site)
    cluster.kill(leader)
    cluster.launch(behind)
    wait_for(f"member {site} to lead", lambda: cluster.leader_seen_by(site) == site)
    cluster.launch(leader)
    cluster.wait_until_all_writable()


def slow_down_leader(cluster: Cluster, disk: bool) -> None:
    """Makes A the leader, and then its disk or its network 400 ms slower."""
    cluster.move_leader("A")
    if disk:
        cluster.delay_flushes("A", milliseconds=400)
    else:
        cluster.network.set_round_trips({"AB": 410, "AC": 470})


def puts_for(cluster: Cluster, site: str, seconds: float) -> list[Call]:
    end, calls = time.monotonic() + seconds, []
    while time.monotonic() < end:
        calls.append(timed(lambda: cluster.member(site).put("key", timeout=2)))
        time.sleep(0.05)
    return calls
