"""Scenarios for clients on bad networks. clients_test.py checks them, and table.py measures them.

Each scenario takes a running cluster and its clients, and returns what it observed. A scenario that
waits for a recovery raises WaitTimeout if there is none.
"""

import json
import random
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from harness.seed import SEED
from harness.waiting import PATIENCE
from providers.clients import Agent, Library, Watch
from providers.cluster import Cluster
from providers.network import FAR, NEAR
from providers.waiting import Call, CallFailed, timed, wait_for

# The members are at sites A, B and C. Sites D and E have only clients, so those clients survive the
# failure of any member's site.
WITH_CLIENT_SITES = NEAR | {"AD": 20, "BD": 30, "CD": 90, "AE": 90, "BE": 100, "CE": 20}
# By default, gRPC sends two pings, 10 s apart, after the last data and then no more.
QUIET_SECONDS = 24

Subscriber = Library | Watch

_rng = random.Random(SEED)


def _large_value() -> str:
    """Returns a new value that is much larger than a client's background traffic."""
    return _rng.randbytes(5000).hex()


def _member_that_serves(cluster: Cluster, site: str, transfer: Callable[[], object]) -> str:
    """Returns the member that sent the most to the site during `transfer`."""
    before = cluster.network.bytes_sent_to(site)
    transfer()
    after = cluster.network.bytes_sent_to(site)
    return max(cluster.sites, key=lambda member: after[member] - before[member])


def publish(cluster: Cluster, at: str, key: str, subscriber: Subscriber) -> float:
    """Writes a new value, and returns the seconds until the subscriber has it."""
    value = _large_value()
    cluster.member(at).put(key, value)
    return wait_for(f"an event at {subscriber.site}", lambda: subscriber.has_seen(key, value))


def member_feeding(cluster: Cluster, subscriber: Subscriber, key: str) -> str:
    """Returns the member from which a watch or a mirror gets its events."""
    # A watch command does not report when it is established, and misses earlier writes.
    wait_for("the first event",
             lambda: cluster.member("A").put(key, "first") and subscriber.has_seen(key, "first"))
    return _member_that_serves(cluster, subscriber.site,
                               lambda: publish(cluster, "A", key, subscriber))


def _silence_as_follower(cluster: Cluster, member: str, freeze: bool) -> str:
    """Moves the leadership to another member, silences `member`, and returns the new leader."""
    leader = cluster.others(member)[0]
    cluster.move_leader(leader)
    if freeze:
        cluster.freeze(member)
    else:
        cluster.network.silence(member)
    return leader


def quiet_watches_lose_their_member(cluster: Cluster, watches: dict[str, Watch],
                                    patience: float = PATIENCE) -> float:
    """Leaves watches without events, and then cuts each one's site off from its member.

    `watches` maps a key to the only watch that sees it, and each watch is at a separate site. Every
    key is then set to "after the cut". Returns the seconds until all watches have shown that value.
    """
    members = {key: member_feeding(cluster, watch, key) for key, watch in watches.items()}
    time.sleep(QUIET_SECONDS)
    for key, watch in watches.items():
        cluster.network.cut(watch.site, members[key])
    for key in watches:
        cluster.member("A").put(key, "after the cut")
    return wait_for(
        "the watches to continue",
        lambda: all(watch.has_seen(key, "after the cut") for key, watch in watches.items()),
        patience)


def calls_that_need_most_of_their_deadline(cluster: Cluster, library: Library, stretch: float,
                                           deadline: float, count: int) -> list[Call]:
    """Makes `count` gets and puts at site B. With A leading, each takes 300 ms times `stretch`."""
    cluster.move_leader("A")
    library.put("warm-up")  # The first write also opens the write session.
    cluster.network.set_round_trips({pair: stretch * delay for pair, delay in FAR.items()})
    return [timed(lambda: request(f"slow/{number}", deadline))
            for number in range(count) for request in (library.get, library.put)]


def call_after_follower_goes_silent(cluster: Cluster, client: Library | Agent,
                                    request: Callable[[], object], freeze: bool = False) -> Call:
    """Silences the follower that the client uses, and makes one request at once."""
    request()
    _silence_as_follower(cluster, client.member_in_use(), freeze)
    return timed(request)


def event_after_follower_goes_silent(cluster: Cluster, subscriber: Subscriber, key: str,
                                     freeze: bool = False) -> float:
    """Silences the follower that feeds a watch or mirror. Returns the delay of the next event."""
    leader = _silence_as_follower(cluster, member_feeding(cluster, subscriber, key), freeze)
    return publish(cluster, leader, key, subscriber)


def writes_across_an_election(cluster: Cluster, library: Library, keys: list[str]) -> list[str]:
    """Silences the leader, which the client uses, and puts all keys at once. Returns the errors."""
    library.put("warm-up")
    leader = library.member_in_use()
    cluster.move_leader(leader)
    cluster.network.silence(leader)
    return library.put_concurrently(keys)


def writes_without_a_quorum(cluster: Cluster, library: Library, count: int) -> list[Call]:
    """Silences the client's member and one more, and writes once the client knows of the outage.

    The calls that it returns wrote the keys "rejected/0", "rejected/1" and so on.
    """
    library.put("warm-up")
    used = library.member_in_use()
    for site in (used, cluster.others(used)[0]):
        cluster.network.silence(site)
    # These writes are how the client finds out. Their outcome may stay unknown.
    known = time.monotonic() + 10
    while time.monotonic() < known:
        timed(lambda: library.put("unknown", deadline=5))
        time.sleep(0.25)
    calls = []
    for number in range(count):
        calls.append(timed(lambda: library.put(f"rejected/{number}", deadline=5)))
        time.sleep(0.25)  # Spreads the writes over the client's probes of the silent members.
    return calls


def change_at_a_fleet(build: Path, cluster: Cluster, size: int, seconds: int) -> dict[str, float]:
    """Returns the rows of `holdfast-bench mirror --fleet`, which changes a key once a second.

    Each site has an equal share of the clients, which use its own member. The sites take turns to
    write.
    """
    cluster.network.connect_to_all_sites()
    done = subprocess.run(
        [build / "bin/holdfast-bench", "mirror", f"--fleet={size}", f"--duration={seconds}s",
         "--runs=1", "--write-out=json", "--endpoints=" + ",".join(cluster.endpoints()),
         "--pids=" + ",".join(map(str, cluster.pids()))], capture_output=True, text=True)
    if done.returncode != 0:
        raise CallFailed(done.stdout + done.stderr)
    [side] = json.loads(done.stdout)["sides"].values()
    return {name: row["median"] for name, row in side["summary"][f"fleet of {size}"].items()}
