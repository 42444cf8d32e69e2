#!/usr/bin/python3
"""Tests what plain etcd clients get from a real agent: rules R12 and W7 to W10 of docs/internals/agent.md.

plain_clients_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd, holdfastctl)
"""

import contextlib

import grpc
from agent.agents import AgentTest, await_result, holdfastctl, main, prefix, refusal_of, run
from agent.calls import CHANNEL, NOT_SENT, fetch, path_of, put_op, span, told
from harness.waiting import eventually

KEY = "/config/k"


class Follower:
    """Reads a prefix once, and then applies the events of a watch, as a service with a cache does."""

    def __init__(self, agent) -> None:
        self._agent = agent
        listed = agent.client().local("/config/")
        self.values, self.revision, self.seen = listed.values, listed.revision, []
        self.resume()

    def resume(self) -> None:
        self._watch = self._agent.client().watch("/config/", start_revision=self.revision + 1)

    def until(self, values: dict[str, str]) -> None:
        while self.values != values:
            response = self._watch.next()
            assert not response.canceled, response
            for revision, key, value in map(told, response.events):
                assert revision >= self.revision, (revision, self.revision)
                self.revision = revision
                self.seen.append(value)
                self.values.pop(key, None) if value is None else self.values.update({key: value})
        assert self._agent.client().local("/config/").values == values


class Plain(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()
        self.store.put(KEY, "first")

    def plain_agent(self, through=None, **fields):
        return self.agent(prefix(**fields), through=through)


class Watches(Plain):
    def test_an_override_in_an_outage_and_its_end_during_a_crash(self) -> None:
        agent = self.plain_agent()
        follower = Follower(agent)
        agent.await_disk(follower.revision)
        self.kill_store()
        agent.override("--put", f"{KEY}=mine", "--put", "/config/new=mine", "--note", "a")
        follower.until({KEY: "mine", "/config/new": "mine"})
        agent.kill()
        agent.override("--clear")
        agent.start()
        follower.resume()
        follower.until({KEY: "first"})
        self.restart_store()
        self.store.put(KEY, "second")
        follower.until({KEY: "second"})

    def test_a_corrected_value(self) -> None:
        agent = self.plain_agent(check=self.rejecting_check())
        follower = Follower(agent)
        self.store.put(KEY, "bad")
        agent.await_rejected_or_denied()
        self.store.put(KEY, "good")
        follower.until({KEY: "good"})
        self.assertEqual(follower.seen, ["good"])

    def test_a_restart_after_a_deletion_and_a_compaction(self) -> None:
        self.store.put("/config/gone", "1")
        agent = self.plain_agent()
        follower = Follower(agent)
        agent.stop()
        self.store.delete("/config/gone")
        self.store.put(KEY, "second")
        self.store.ask("Compact", revision=self.store.put("/elsewhere", "1"))
        agent.start().await_store()
        follower.resume()
        follower.until({KEY: "second"})

    def test_a_reload_of_a_prefix_that_is_only_in_memory(self) -> None:
        self.store.put("/config/gone", "1")
        agent = self.plain_agent(memory_only=True, check=self.rejecting_check())
        follower = Follower(agent)
        self.store.put(KEY, "bad")
        agent.await_rejected_or_denied()
        self.store.delete("/config/gone")
        self.store.ask("Compact", revision=self.store.put(KEY, "good"))
        eventually(lambda: agent.client().local(KEY).value == "good")
        agent.reload()
        agent.await_predecessors()
        follower.resume()
        follower.until({KEY: "good"})
        self.assertEqual(list(agent.disk.glob("*.served")), [])

    def test_a_trial_and_its_end(self) -> None:
        agent = self.plain_agent()
        follower = Follower(agent)
        at_store = f"--endpoints={self.member.client}"
        holdfastctl(at_store, "rule", "set", "/config/", "--staged", "--step-time", "10m")
        holdfastctl(at_store, "put", "--staged", "--no-wait", KEY, "tried")
        follower.until({KEY: "tried"})
        holdfastctl(at_store, "rollout", "halt", "/config/")
        follower.until({KEY: "first"})

    def test_the_defaults_of_a_fail_open_prefix(self) -> None:
        agent = self.plain_agent(policy="fail-open", max_age="3s", defaults={KEY: "default"})
        follower = Follower(agent)
        self.kill_store()
        follower.until({KEY: "default"})
        self.restart_store()
        follower.until({KEY: "first"})

    def test_the_age_limit_ends_every_watch_but_a_librarys(self) -> None:
        agent = self.agent(prefix(policy="fail-closed", max_age="3s"), prefix("/flags/"))
        client = agent.client()
        of_library, other, watch = agent.library().watch(KEY), client.watch("/flags/"), client.watch(KEY)
        self.kill_store()
        self.assertIn("older than its max_age", watch.canceled().cancel_reason)
        with self.refused("FAILED_PRECONDITION"):
            client.get(KEY)
        self.assertIn("older than its max_age", client.watch(KEY).canceled().cancel_reason)
        self.restart_store()
        watch = client.watch(KEY, start_revision=await_result(lambda: client.local(KEY)).revision + 1)
        revision = self.store.put_all({KEY: "second", "/flags/k": "second"})
        for one, key in (watch, KEY), (of_library, KEY), (other, "/flags/k"):
            self.assertEqual(one.events(revision), [(revision, key, "second")])

    def test_the_revision_of_an_override_confirms_nothing(self) -> None:
        agent = self.plain_agent()
        follower = Follower(agent)
        agent.override("--put", f"{KEY}=mine", "--note", "a")
        follower.until({KEY: "mine"})
        swap = {"compare": [{**span(KEY), "target": "MOD", "mod_revision": follower.revision}],
                "success": [put_op(KEY, "derived from the override")]}
        self.assertFalse(agent.client().ask("Txn", **swap).body.succeeded)
        self.assertTrue(self.store.ask("Txn", **swap).body.succeeded)

    def test_forwarded_watches_wait_for_a_member_and_hold_up_no_others(self) -> None:
        line = self.line()
        agent = self.plain_agent(through=line)
        stream = agent.client().watches()
        before = stream.create("/other/").watch_id
        first = self.store.put("/other/a", "1")
        self.assertEqual(stream.events(first), [(first, "/other/a", "1")])
        eventually(lambda: agent.client().local(KEY).revision >= first)
        line.cut()
        self.await_no_member(agent.client())
        during, dropped, mirrored = (stream.create(key).watch_id for key in ("/other/", "/other/", KEY))
        stream.send(cancel_request={"watch_id": dropped})
        self.assertEqual(stream.canceled().watch_id, dropped)
        agent.override("--put", f"{KEY}=mine", "--note", "a")
        self.assertEqual(stream.events_by_watch(1), {mirrored: [(first, KEY, "mine")]})
        missed = [(self.store.put("/other/a", "2"), "/other/a", "2")]
        line.restore_connectivity()
        self.assertEqual(stream.events_by_watch(2), {before: missed, during: missed})

    def test_an_override_replaces_a_rejected_write_through_the_agent(self) -> None:
        agent = self.plain_agent(check=self.rejecting_check())
        client = agent.client()
        client.put(KEY, "bad")
        agent.await_rejected_or_denied()
        self.kill_store()
        self.assertIsNotNone(refusal_of(lambda: client.get("/config/")))
        agent.override("--put", f"{KEY}=mine", "--note", "a")
        eventually(lambda: client.local(KEY).value == "mine")
        self.assertEqual(client.get("/config/").values, {KEY: "mine"})

    def test_a_reload_drops_no_prefix_whose_override_watches_have(self) -> None:
        agent = self.plain_agent()
        follower = Follower(agent)
        agent.override("--put", f"{KEY}=mine", "--note", "a")
        follower.until({KEY: "mine"})
        agent.settings["prefixes"] = [prefix("/config/edge/")]
        agent.write()
        self.assertIsNotNone(agent.try_reload())
        agent.await_log("has an override: clear that first")
        agent.override("--clear")
        follower.until({KEY: "first"})
        agent.reload()


class Codes(Plain):
    def test_a_call_without_effect_is_not_held_against_the_host(self) -> None:
        agent = self.plain_agent()
        client = agent.client()
        self.kill_store()
        self.await_no_member(client)
        for attempt in (lambda: client.put(KEY, "x"), lambda: client.get("/elsewhere"), client.lease):
            with self.refused("FAILED_PRECONDITION", NOT_SENT):
                attempt()
        self.assertEqual(fetch(agent.address, "/v3/kv/put", {"key": "aw=="}).status, 503)
        # Holdfast's own programs know what the usual code means.
        own = run("holdfastctl", f"--endpoints={agent.address}", "--timeout=2s", "put", KEY, "x")
        direct = run("holdfastctl", f"--endpoints={self.member.client}", "--timeout=2s", "put", KEY, "x")
        self.assertEqual(own.returncode, direct.returncode, (own, direct))

    def test_an_unknown_outcome_stays_unknown(self) -> None:
        relay = self.relay()
        client = self.plain_agent(through=relay).client()
        gate = relay.hold("Put")
        write = client.begin("Put", **span(KEY), value=b"second")
        eventually(gate.reached.is_set)
        relay.simulate_crash()
        self.assertEqual(refusal_of(write).code, "DATA_LOSS")
        self.assertEqual(self.store.get(KEY).value, "second")

    def test_no_code_of_a_member_is_held_against_the_host(self) -> None:
        relay = self.relay()
        agent = self.plain_agent(through=relay)
        client, library = agent.client(), agent.library()
        for code in "CANCELLED UNKNOWN DEADLINE_EXCEEDED RESOURCE_EXHAUSTED ABORTED INTERNAL UNAVAILABLE".split():
            for method, expected in ("Put", "DATA_LOSS"), ("LeaseTimeToLive", "FAILED_PRECONDITION"):
                relay.mocks[path_of(method)] = lambda call, _: call.context.abort(grpc.StatusCode[code], "why")
                for caller, gets in (client, expected), (library, code):
                    with self.subTest(code=code, method=method), self.refused(gets, "why"):
                        caller.ask(method)

    def test_a_caller_is_known_by_its_metadata_and_not_by_its_language(self) -> None:
        agent = self.plain_agent()
        own_store = [("holdfast-own-store", self.store.get(KEY).trailers["holdfast-incarnation"])]
        client = agent.client()
        client.close()
        client.channel = self.enterContext(contextlib.closing(
            grpc.insecure_channel(agent.address, [("grpc.primary_user_agent", "grpc-c++/1.51.1"), *CHANNEL])))
        self.kill_store()
        self.await_no_member(client)
        with self.refused("FAILED_PRECONDITION", NOT_SENT):
            client.put(KEY, "x")
        with self.refused("UNAVAILABLE", NOT_SENT):
            client.put(KEY, "x", metadata=own_store)

    def test_a_lock_that_has_lost_its_leader_is_not_called_a_failure(self) -> None:
        relay = self.relay()
        client = self.plain_agent(through=relay).client()
        relay.mocks[path_of("Lock")] = lambda call, _: call.context.abort(grpc.StatusCode.UNAVAILABLE,
                                                                          "etcdserver: no leader")
        with self.refused("DATA_LOSS", "etcdserver: no leader"):
            client.ask("Lock", name=b"a")

    def test_a_login_keeps_the_code_after_which_go_tries_again(self) -> None:
        client = self.plain_agent().client()
        self.kill_store()
        self.await_no_member(client)
        with self.refused("UNAVAILABLE", NOT_SENT):
            client.ask("Authenticate", name="a", password="b")


if __name__ == "__main__":
    main()
