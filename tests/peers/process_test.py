#!/usr/bin/env python3
"""Tests real members under load with a bad network between them (docs/internals/peers.md).

process_test.py BUILD_DIR [TEST...]     (built: holdfastd)
HOLDFAST_SEED repeats the faults and the values of a run.
"""

import contextlib
import math
import re
import resource
import signal
import socket
from operator import methodcaller

from harness.members import Member
from harness.programs import NEW
from harness.waiting import PATIENCE, eventually
from peers.network import ENDS, INITIATOR, LISTENER, Connection, Network, address_of, at_once
from peers.under_load import LARGE, ClusterUnderLoad, main

MIB = 1 << 20
SLOW_BANDWIDTH = MIB // 4  # In bytes per second.
LONGEST_SILENCE = 4  # A peer connection is closed after this many seconds of silence.
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HANDSHAKE_RESPONSE = b"holdfast links 1\n"
# This many connections to each member exceed the descriptors that it reserves for its peer port.
IDLE_CONNECTIONS = 400


class BehindProxies(ClusterUnderLoad):
    def setUp(self) -> None:
        super().setUp()
        self.network = self.enterContext(Network())

    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        member.listen, member.peer = member.peer, self.network.proxy(member.peer)
        return member

    def await_one_connection_per_pair(self) -> list[Connection]:
        self.await_peer_connections()
        eventually(lambda: len(self.network.open_connections()) == math.comb(len(self.members), 2))
        return self.network.open_connections()

    def await_closed(self, connections: list[Connection]) -> None:
        eventually(lambda: all(connection.ended() for connection in connections))


class BadNetwork(BehindProxies):
    def setUp(self) -> None:
        super().setUp()
        # A put that was lost on its way to the leader would hold up its writer for seconds.
        self.writers.start(self.found(NEW, NEW, NEW), patience=0.5)

    def break_busy_connections(self, rounds: int, draw) -> None:
        """Injects faults into busy connections, and expects each round to close at least one.

        `draw(n)` returns a fault that occurs after n more bytes.
        """
        for _ in range(rounds):
            self.await_peer_connections()
            self.writers.await_progress(self.members)
            affected = self.network.open_connections()
            for connection in affected:
                draw(self.rng.randrange(3000))(connection)
            # Not every fault occurs, because two followers exchange few bytes.
            eventually(lambda: any(connection.fault_occurred for connection in affected))
            self.await_closed([connection for connection in affected if connection.fault_occurred])
        self.network.reset()

    def break_new_connections(self, count: int, draw) -> None:
        """Injects faults into the handshake, in which the two ends identify each other."""
        for _ in range(count):
            self.network.new_connection_hooks.put(draw(self.rng.randrange(100)))
        while not self.network.new_connection_hooks.empty():
            open_connections = self.network.open_connections()
            self.network.reset()
            self.await_closed(open_connections)
            self.writers.await_progress(self.members)

    def test_cuts_at_any_byte(self) -> None:
        def draw(after: int):
            return methodcaller("cut", self.rng.choice(ENDS), after)

        self.break_busy_connections(5, draw)
        self.break_new_connections(9, draw)
        self.verify_history()

    def test_a_flipped_bit_closes_the_connection_and_changes_nothing(self) -> None:
        def draw(after: int):
            return methodcaller("flip", self.rng.choice(ENDS), after, self.rng.randrange(8))

        self.break_busy_connections(5, draw)
        self.break_new_connections(6, draw)
        self.verify_history()

    def test_bytes_come_late_and_in_pieces(self) -> None:
        def in_delayed_pieces(data: bytearray):
            while data:
                size = self.rng.choice((1, 3, 10, 100, len(data)))
                yield self.rng.choices((0.001, 0.02, 0.2), (90, 9, 1))[0], data[:size]
                data = data[size:]

        self.network.shape = in_delayed_pieces
        self.network.reset()
        self.writers.await_progress(self.members, puts=12)
        self.network.shape = at_once
        self.verify_history()

    def test_both_ends_give_up_a_half_open_connection(self) -> None:
        silence = methodcaller("swallow", *ENDS)
        for faults in ([methodcaller("swallow", INITIATOR), methodcaller("swallow", LISTENER), silence],
                       [methodcaller("reset", INITIATOR), methodcaller("reset", LISTENER)]):
            affected = self.rng.sample(self.await_one_connection_per_pair(), len(faults))
            if silence not in faults:
                # The next connection is accepted but never gets a response.
                self.network.new_connection_hooks.put(silence)
            for fault, connection in zip(faults, affected):
                fault(connection)
            self.await_closed(affected)
            self.writers.await_progress(self.members)
        self.await_one_connection_per_pair()
        self.verify_history()

    def test_a_paused_member_is_disconnected_and_reconnects(self) -> None:
        self.await_peer_connections()
        paused, *others = sorted(self.members, key=lambda member: member.status().get("leader") != member.id())
        paused.signal(signal.SIGSTOP)
        eventually(lambda: all(member.links() == {"frames": 1} for member in others))
        self.writers.await_progress(others)
        paused.signal(signal.SIGCONT)
        self.await_one_connection_per_pair()
        self.verify_history()


class SteadyLeader(BehindProxies):
    def setUp(self) -> None:
        super().setUp()
        self.leader, self.follower, self.third = self.start_with_stable_leader(NEW, NEW, NEW)
        self.term = self.leader.status()["raftTerm"]

    def verify_history(self) -> None:
        self.assertEqual({member.status()["raftTerm"] for member in self.members}, {self.term})
        super().verify_history()

    def test_a_snapshot_shares_a_slow_connection_and_resumes_after_a_cut(self) -> None:
        behind, lease = self.third, self.grant(self.third)
        for _ in range(8):
            self.writers.put(self.leader, LARGE)
        self.force_log_truncation(self.leader, away=behind)
        self.writers.start([self.leader, self.follower])
        self.network.shape = lambda data: [(len(data) / SLOW_BANDWIDTH, data)]
        earlier = len(self.network.connections)
        behind.start()
        behind.await_log("receiving a snapshot")

        def busiest() -> Connection:
            return max(self.network.connections[earlier:], key=lambda connection: max(connection.bytes_forwarded))

        eventually(lambda: max(busiest().bytes_forwarded) > SLOW_BANDWIDTH // 2)
        transfer = busiest()
        while max(transfer.bytes_forwarded) < (LONGEST_SILENCE + 2) * SLOW_BANDWIDTH:
            self.keep_alive(lease, behind)
            self.writers.await_progress([self.leader, self.follower])
            self.assertFalse(transfer.ended())
        self.assertIn(transfer, self.await_one_connection_per_pair())
        self.assertNotRegex(behind.log, r"lost member|snapshot at index \d+ received")

        transfer.cut(transfer.bytes_forwarded.index(max(transfer.bytes_forwarded)), self.rng.randrange(MIB, 2 * MIB))
        self.network.shape = at_once
        behind.await_log("from an earlier attempt")
        self.assertTrue(transfer.ended())
        self.assertGreater(int(re.search(r"(\d+) from an earlier attempt", behind.log)[1]), MIB)
        self.assertEqual(self.writers.failures, [])
        self.writers.start([behind])
        self.verify_history()

    def test_one_connection_per_pair_carries_every_call(self) -> None:
        # This includes the leader's consistency checks: under load, it requests digests every
        # second.
        self.writers.start(self.members)
        links = self.await_one_connection_per_pair()
        total_before = len(self.network.connections)
        for member in self.members:
            self.use_a_lease(member)
            self.writers.put(member, LARGE)
            learner = self.add(learner=True, through=member)
            self.members.remove(learner)
            [added] = [one for one in member.call("cluster/member/list", linearizable=True)["members"]
                       if one["peerURLs"] == [learner.peer]]
            member.call("cluster/member/remove", ID=added["ID"])
        self.force_log_truncation(self.leader)
        self.assertEqual(len(self.network.connections), total_before)
        self.assertIn("receiving a snapshot", self.join_and_leave(NEW, self.follower).log)
        self.assertEqual(self.await_one_connection_per_pair(), links)
        self.verify_history()

    def test_garbage_and_many_idle_connections_disturb_no_member(self) -> None:
        _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
        self.writers.start(self.members)
        links = self.await_one_connection_per_pair()
        openings = (b"", PREFACE[:9], PREFACE, links[0].opening, HANDSHAKE_RESPONSE, b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01")
        for member in self.members:
            port = address_of(member.listen)
            for opening in openings:
                for garbage in (b"\0" * 1000, b"\xff" * 1000, self.rng.randbytes(5), self.rng.randbytes(100_000)):
                    with socket.create_connection(port, PATIENCE) as outsider:
                        self.send_and_await_close(outsider, opening + garbage)
            for _ in range(IDLE_CONNECTIONS):
                with contextlib.suppress(ConnectionError):
                    self.enterContext(socket.create_connection(port, PATIENCE)).sendall(self.rng.choice(openings))
        self.writers.await_progress(self.members)
        self.assertEqual(self.network.open_connections(), links)
        self.assertEqual(self.writers.failures, [])
        # The idle connections neither delay a shutdown nor keep a member from connecting.
        self.third.stop()
        self.third.start()
        self.verify_history()

    def send_and_await_close(self, outsider: socket.socket, data: bytes) -> None:
        try:
            outsider.sendall(data)
            outsider.shutdown(socket.SHUT_WR)
            while outsider.recv(4096):
                pass
        except OSError as error:
            self.assertNotIsInstance(error, TimeoutError, data[:60])


class HostNames(ClusterUnderLoad):
    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        # If the name also resolves to ::1, that address refuses the connection, and the member has
        # to try the next one.
        with contextlib.suppress(OSError):
            self.enterContext(socket.socket(socket.AF_INET6)).bind(("::1", address_of(member.peer)[1]))
        member.listen, member.peer = member.peer, member.peer.replace("127.0.0.1", "localhost")
        return member

    def test_members_join_and_come_back_by_name(self) -> None:
        _, follower, _ = self.start_with_stable_leader(NEW, NEW, NEW)
        self.writers.start(self.members)
        self.use_a_lease(follower)
        follower.kill()
        follower.start()
        self.verify_history()


if __name__ == "__main__":
    main()
