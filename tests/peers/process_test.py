#!/usr/bin/env python3
"""Real members under load, and a bad network between them (docs/internals/peers.md).

process_test.py BUILD_DIR [TEST...]     (built: holdfastd)
HOLDFAST_SEED draws the same harm and the same values again.
"""

import contextlib
import math
import re
import resource
import signal
import socket
from operator import methodcaller

from members import NEW, PATIENCE, Member, eventually
from network import DIALER, ENDS, LISTENER, Connection, Network, address_of, at_once
from under_load import LARGE, ClusterUnderLoad, main

MIB = 1 << 20
NARROW = MIB // 4  # bytes a second
LONGEST_SILENCE = 4  # seconds, after which a link has ended
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
ANSWER = b"holdfast links 1\n"
CROWD = 400  # on each member: more than it keeps descriptors for at its peer port


class BehindProxies(ClusterUnderLoad):
    def setUp(self) -> None:
        super().setUp()
        self.network = self.enterContext(Network())

    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        member.listen, member.peer = member.peer, self.network.proxy(member.peer)
        return member

    def one_a_pair(self) -> list[Connection]:
        self.await_links()
        eventually(lambda: len(self.network.standing()) == math.comb(len(self.members), 2))
        return self.network.standing()

    def await_end(self, connections: list[Connection]) -> None:
        eventually(lambda: all(connection.ended() for connection in connections))


class BadNetwork(BehindProxies):
    def setUp(self) -> None:
        super().setUp()
        # A put that was lost on its way to the leader would hold up its writer for seconds.
        self.writers.start(self.found(NEW, NEW, NEW), patience=0.5)

    def harm_busy_links(self, rounds: int, draw) -> None:
        """In each round a connection has to end of what draw(bytes from now) does to it."""
        for _ in range(rounds):
            self.await_links()
            self.writers.go_on(self.members)
            harmed = self.network.standing()
            for connection in harmed:
                draw(self.rng.randrange(3000))(connection)
            # Not all: little flows between two followers.
            eventually(lambda: any(connection.struck for connection in harmed))
            self.await_end([connection for connection in harmed if connection.struck])
        self.network.reset()

    def harm_new_links(self, count: int, draw) -> None:
        """The same within the first bytes, by which the two ends find out who they are."""
        for _ in range(count):
            self.network.for_new.put(draw(self.rng.randrange(100)))
        while not self.network.for_new.empty():
            standing = self.network.standing()
            self.network.reset()
            self.await_end(standing)
            self.writers.go_on(self.members)

    def test_cuts_at_any_byte(self) -> None:
        def draw(after: int):
            return methodcaller("cut", self.rng.choice(ENDS), after)

        self.harm_busy_links(5, draw)
        self.harm_new_links(9, draw)
        self.judge()

    def test_a_flipped_bit_ends_the_link_and_changes_nothing(self) -> None:
        def draw(after: int):
            return methodcaller("flip", self.rng.choice(ENDS), after, self.rng.randrange(8))

        self.harm_busy_links(5, draw)
        self.harm_new_links(6, draw)
        # No checksum covers the dialer's opening. With a bit of its setting flipped it is that of an older
        # member, and that one connection goes on as gRPC.
        self.network.reset()
        self.judge()

    def test_bytes_come_late_and_in_pieces(self) -> None:
        def haltingly(data: bytearray):
            while data:
                size = self.rng.choice((1, 3, 10, 100, len(data)))
                yield self.rng.choices((0.001, 0.02, 0.2), (90, 9, 1))[0], data[:size]
                data = data[size:]

        self.network.shape = haltingly
        self.network.reset()
        self.writers.go_on(self.members, puts=12)
        self.network.shape = at_once
        self.judge()

    def test_both_ends_give_up_a_half_open_connection(self) -> None:
        silence = methodcaller("swallow", *ENDS)
        for harms in ([methodcaller("swallow", DIALER), methodcaller("swallow", LISTENER), silence],
                      [methodcaller("reset", DIALER), methodcaller("reset", LISTENER)]):
            harmed = self.rng.sample(self.one_a_pair(), len(harms))
            if silence not in harms:
                self.network.for_new.put(silence)  # one that is accepted and never answered
            for harm, connection in zip(harms, harmed):
                harm(connection)
            self.await_end(harmed)
            self.writers.go_on(self.members)
        self.one_a_pair()
        self.judge()

    def test_a_paused_member_is_given_up_and_comes_back(self) -> None:
        self.await_links()
        paused, *others = sorted(self.members, key=lambda member: member.status().get("leader") != member.id())
        paused.signal(signal.SIGSTOP)
        eventually(lambda: all(member.links() == {"frames": 1} for member in others))
        self.writers.go_on(others)
        paused.signal(signal.SIGCONT)
        self.one_a_pair()
        self.judge()


class SteadyLeader(BehindProxies):
    def setUp(self) -> None:
        super().setUp()
        self.leader, self.follower, self.third = self.found_steady(NEW, NEW, NEW)
        self.term = self.leader.status()["raftTerm"]

    def judge(self) -> None:
        self.assertEqual({member.status()["raftTerm"] for member in self.members}, {self.term})
        super().judge()

    def test_a_snapshot_shares_a_narrow_link_and_goes_on_after_a_cut(self) -> None:
        behind, lease = self.third, self.grant(self.third)
        for _ in range(8):
            self.writers.put(self.leader, LARGE)
        self.outrun_the_log(self.leader, away=behind)
        self.writers.start([self.leader, self.follower])
        self.network.shape = lambda data: [(len(data) / NARROW, data)]
        earlier = len(self.network.connections)
        behind.start()
        behind.says("receiving a snapshot")

        def busiest() -> Connection:
            return max(self.network.connections[earlier:], key=lambda connection: max(connection.carried))

        eventually(lambda: max(busiest().carried) > NARROW // 2)
        link = busiest()
        while max(link.carried) < (LONGEST_SILENCE + 2) * NARROW:
            self.keep_alive(lease, behind)
            self.writers.go_on([self.leader, self.follower])
            self.assertFalse(link.ended())
        self.assertIn(link, self.one_a_pair())
        self.assertNotRegex(behind.log, r"lost member|snapshot at index \d+ received")

        link.cut(link.carried.index(max(link.carried)), self.rng.randrange(MIB, 2 * MIB))
        self.network.shape = at_once
        behind.says("from an earlier attempt")
        self.assertTrue(link.ended())
        self.assertGreater(int(re.search(r"(\d+) from an earlier attempt", behind.log)[1]), MIB)
        self.assertEqual(self.writers.failures, [])
        self.writers.start([behind])
        self.judge()

    def test_one_connection_a_pair_carries_every_call(self) -> None:
        # The leader's checks too: under load it asks for digests every second.
        self.writers.start(self.members)
        links = self.one_a_pair()
        ever = len(self.network.connections)
        for member in self.members:
            self.use_a_lease(member)
            self.writers.put(member, LARGE)
            learner = self.add(learner=True, through=member)
            self.members.remove(learner)
            [added] = [one for one in member.call("cluster/member/list", linearizable=True)["members"]
                       if one["peerURLs"] == [learner.peer]]
            member.call("cluster/member/remove", ID=added["ID"])
        self.outrun_the_log(self.leader)
        self.assertEqual(len(self.network.connections), ever)
        self.assertIn("receiving a snapshot", self.join_and_leave(NEW, self.follower).log)
        self.assertEqual(self.one_a_pair(), links)
        self.judge()

    def test_garbage_and_an_idle_crowd_harm_nobody(self) -> None:
        _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        self.writers.start(self.members)
        links = self.one_a_pair()
        openings = (b"", PREFACE[:9], PREFACE, links[0].opening, ANSWER, b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01")
        for member in self.members:
            port = address_of(member.listen)
            for opening in openings:
                for garbage in (b"\0" * 1000, b"\xff" * 1000, self.rng.randbytes(5), self.rng.randbytes(100_000)):
                    with socket.create_connection(port, PATIENCE) as stranger:
                        self.send_and_await_end(stranger, opening + garbage)
            for _ in range(CROWD):
                with contextlib.suppress(ConnectionError):
                    self.enterContext(socket.create_connection(port, PATIENCE)).sendall(self.rng.choice(openings))
        self.writers.go_on(self.members)
        self.assertEqual(self.network.standing(), links)
        self.assertEqual(self.writers.failures, [])
        self.third.stop()  # the crowd holds up no stop, and keeps no member out
        self.third.start()
        self.judge()

    def send_and_await_end(self, stranger: socket.socket, data: bytes) -> None:
        try:
            stranger.sendall(data)
            stranger.shutdown(socket.SHUT_WR)
            while stranger.recv(4096):
                pass
        except OSError as error:
            self.assertNotIsInstance(error, TimeoutError, data[:60])


class HostNames(ClusterUnderLoad):
    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        # Where the name stands for ::1 as well, that address refuses, and the next has to be tried.
        with contextlib.suppress(OSError):
            self.enterContext(socket.socket(socket.AF_INET6)).bind(("::1", address_of(member.peer)[1]))
        member.listen, member.peer = member.peer, member.peer.replace("127.0.0.1", "localhost")
        return member

    def test_members_join_and_come_back_by_name(self) -> None:
        _, follower, _ = self.found_steady(NEW, NEW, NEW)
        self.writers.start(self.members)
        self.use_a_lease(follower)
        follower.kill()
        follower.start()
        self.judge()


if __name__ == "__main__":
    main()
