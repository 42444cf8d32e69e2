#!/usr/bin/python3
"""Tests that an agent hides a member without a leader, and when it warns (Agent R11 and L1).

bad_member_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd, holdfastctl)
"""

import contextlib
import os
import re
from pathlib import Path

import grpc
from agent.agents import AgentTest, Loops, holdfastctl, main, prefix, refusal_of
from agent.calls import HAS_LEADER, NO_LEADER, Stream, fetch, path_of, put_op, span
from agent.rights_test import EDGE, WithUsers
from agent.stand_ins import Relay
from harness.members import Member
from harness.waiting import eventually
from peers.network import ENDS, Connection, Network

KEY, OTHER = "/config/k", "/other/k"
CUT_OFF = "holdfast: the member was cut off"


def local_ports(pid: int) -> set[int]:
    """Returns the local ports of the TCP sockets of a process."""
    sockets = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            sockets.add(os.readlink(descriptor))
    rows = [line.split() for line in Path(f"/proc/{pid}/net/tcp").read_text().splitlines()[1:]]
    return {int(row[1].split(":")[1], 16) for row in rows if f"socket:[{row[9]}]" in sockets}


class CutOffMember(AgentTest):
    """The agent can reach all members, but the one that it uses cannot reach the others."""

    def setUp(self) -> None:
        super().setUp()
        self.network = self.enterContext(Network())
        self.start_store(3)
        self.store.put_all({KEY: "1", OTHER: "1"})
        self.subject = self.new_agent(prefix(linearizable="strict"), endpoint_choice="random")
        self.own = self.subject.listen(identity="agent")
        self.caller = self.subject.start().await_store().client()
        self.lease = self.caller.lease()
        address = re.search(r"endpoint (\S+) \(in use\)", fetch(self.subject.address, "/dump").text)[1]
        self.used = next(one for one in self.members if one.client == address)
        other = next(one for one in self.members if one is not self.used)
        self.store = self.client(other.client)
        holdfastctl(f"--endpoints={other.client}", "move-leader", f"{int(other.id()):x}")

    def new_member(self, name: str) -> Member:
        member = super().new_member(name)
        member.listen, member.peer = member.peer, self.network.proxy(member.peer)
        return member

    def cut_off(self) -> None:
        """Returns once the member in use knows that it has no leader."""
        pid = self.used.process.pid

        def reset_if_its_own(connection: Connection) -> None:
            with contextlib.suppress(OSError):
                if connection.ports & local_ports(pid):
                    connection.reset(*ENDS)

        def hook(connection: Connection) -> None:
            self.network.new_connection_hooks.put(hook)
            reset_if_its_own(connection)

        for _ in self.members:  # Each proxy may take one at the same time.
            self.network.new_connection_hooks.put(hook)
        for connection in self.network.open_connections():
            reset_if_its_own(connection)
        direct = self.client(self.used.client)
        eventually(lambda: (refusal := refusal_of(lambda: direct.local(KEY, metadata=HAS_LEADER))) and refusal.text == NO_LEADER)

    def test_calls_go_to_another_member_and_take_effect_once(self) -> None:
        self.cut_off()
        for client in (self.caller, self.subject.client(address=self.own)):
            for number, metadata in enumerate(2 * ([], HAS_LEADER)):
                key = f"/other/{id(client)}/{number}"
                client.ask("LeaseGrant", metadata, TTL=60)
                self.assertGreater(client.ask("LeaseTimeToLive", metadata, ID=self.lease).body.TTL, 0)
                client.put(key, "1", metadata=metadata)
                client.ask("Txn", metadata, success=[put_op(key, "2")])
                self.assertEqual(client.get(key, metadata=metadata).body.kvs[0].version, 2)
                self.assertEqual(client.get(KEY, metadata=metadata).value, "1")

    def test_a_new_keep_alive_goes_to_another_member(self) -> None:
        self.cut_off()
        stream = Stream(self.caller, "LeaseKeepAlive")
        stream.send(ID=self.lease)
        self.assertEqual(stream.next().TTL, 3600)

    def test_a_new_watch_goes_to_another_member(self) -> None:
        self.cut_off()
        watch = self.caller.watch(OTHER)
        revision = self.store.put(OTHER, "2")
        self.assertEqual(watch.events(revision), [(revision, OTHER, "2")])

    def test_a_new_lock_goes_to_another_member(self) -> None:
        self.cut_off()
        key = self.caller.ask("Lock", HAS_LEADER, name=b"/locks/a", lease=self.lease).body.key
        self.assertEqual(list(self.store.get("/locks/").values), [key.decode()])

    def test_open_streams_end_so_that_clients_resume_and_mirrored_ones_go_on(self) -> None:
        keep_alive = Stream(self.caller, "LeaseKeepAlive", HAS_LEADER)
        keep_alive.send(ID=self.lease)
        keep_alive.next()
        forwarded, mirrored = self.caller.watches(HAS_LEADER), self.caller.watches(HAS_LEADER)
        forwarded.create(OTHER)
        mirrored.create(KEY)
        self.store.ask("Lock", name=b"/locks/a", lease=self.store.lease())
        waiter = self.caller.begin("Lock", HAS_LEADER, name=b"/locks/a", lease=self.lease)
        eventually(lambda: self.store.get("/locks/").body.count == 2)
        with Loops(lambda: self.caller.get(KEY, metadata=HAS_LEADER), pace=0.05) as reads:
            self.cut_off()
            for end, code in (keep_alive.next, "FAILED_PRECONDITION"), (forwarded.next, "UNAVAILABLE"), (waiter, "DATA_LOSS"):
                with self.refused(code, CUT_OFF):
                    end()
            revision = self.store.put_all({KEY: "2", OTHER: "2"})
            self.assertEqual(mirrored.events(revision), [(revision, KEY, "2")])
            reads.await_progress(3)
        forwarded = self.caller.watches(HAS_LEADER)
        forwarded.create(OTHER, start_revision=revision)
        self.assertEqual(forwarded.events(revision), [(revision, OTHER, "2")])

    def test_without_a_quorum_the_callers_and_the_log_are_told(self) -> None:
        watch = self.caller.watches(HAS_LEADER)
        watch.create(OTHER)
        for member in self.members:
            if member is not self.used:
                member.kill()
        keep_alive = Stream(self.caller, "LeaseKeepAlive", HAS_LEADER)
        for call, code in ((watch.next, "UNAVAILABLE"), (keep_alive.next, "FAILED_PRECONDITION"),
                           (lambda: self.caller.put(OTHER, "2"), "FAILED_PRECONDITION"),
                           (lambda: self.caller.ask("Lock", name=b"/locks/a", lease=self.lease), "DATA_LOSS")):
            with self.refused(code, NO_LEADER):
                call()
        self.subject.await_log(" W /config/ has not been current for 10s: ")
        for member in self.members:
            if member is not self.used:
                member.start()
        self.subject.await_log(" I /config/ follows the cluster again")


class UncertainCalls(AgentTest):
    def test_only_a_call_that_certainly_had_no_effect_is_sent_again(self) -> None:
        self.start_store()
        relays = [self.enterContext(contextlib.closing(Relay(self.member.client))) for _ in range(2)]
        caller = self.agent(endpoints=[relay.address for relay in relays]).client()
        for method, fields, error, sent, text in (
                ("Put", span(OTHER), NO_LEADER, 2, NO_LEADER),
                ("DeleteRange", span(OTHER), "etcdserver: request timed out", 1, "etcdserver: request timed out"),
                ("Lock", {"name": b"/locks/a"}, NO_LEADER, 1, CUT_OFF)):
            for relay in relays:
                relay.mocks[path_of(method)] = lambda call, _: call.context.abort(grpc.StatusCode.UNAVAILABLE, error)
            with self.refused("DATA_LOSS" if sent == 1 else "FAILED_PRECONDITION", text):
                caller.ask(method, **fields)
            self.assertEqual(sum(call.path == path_of(method) for relay in relays for call in relay.calls), sent, method)


class HealthyAgent(WithUsers):
    def test_it_logs_no_warnings(self) -> None:
        self.start_store_with_users(3)
        agent = self.new_agent(prefix(policy="latest"), prefix("/secrets/", policy="fail-closed", max_age="1h"),
                               credentials=EDGE)
        agent.listen(readers="by-token")
        agent.start().await_store()
        self.store.ask("EndTokens", user="edge")
        for member in self.members:
            member.stop()
            member.start()
            self.settle()
            agent.await_store()
        agent.reload()
        agent.stop()
        agent.start().await_store().stop()
        self.assertRegex(agent.log, " I /config/ is stale: ")
        self.assertEqual(agent.warnings(), [])

    def test_it_warns_at_once_if_access_is_denied(self) -> None:
        self.start_store_with_users()
        self.new_agent(prefix("/root/"), credentials=EDGE).start().await_log(" W /root/ is .*permission denied")


if __name__ == "__main__":
    main()
