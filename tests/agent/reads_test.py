#!/usr/bin/python3
"""Tests which calls the agent serves or forwards, and the metadata of its responses.

The rules are R1 to R5 and R7 of docs/internals/agent.md.

reads_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd, holdfastctl)
"""

import base64
import contextlib
import json
import re
import threading
import time

from agent.agents import (BUILD, NO_GUARDS, SOURCE, AgentTest, await_result, holdfastctl, main,
                          output, prefix, refusal_of)
from agent.calls import (HAS_LEADER, NOT_SENT, NO_LEADER, Refusal, Stream, base64_of, connect,
                         fetch, get_op, path_of, put_op, response_type, span, told)
from harness.waiting import PATIENCE, eventually
from tls.manual import blocks, commands

import grpc

KEY = "/config/pool-size"  # As in the manual.
LEASED_AGE_MS = 3000  # The maximum age at which fail-closed serves a leased key (Agent R3).
OWN_WRITE_WAIT = 0.1  # How many seconds a write waits for the mirror (Agent R4).


def normalized(body):
    """Clears the header fields that depend on which server responded, and returns `body`."""
    body.header.ClearField("member_id")
    body.header.ClearField("raft_term")
    for response in getattr(body, "responses", ()):
        normalized(getattr(response, response.WhichOneof("response")))
    return body


def outcome(attempt):
    try:
        return normalized(attempt().body)
    except Refusal as refusal:
        return refusal.args


class Routing(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()

    def test_which_ranges_are_served_from_the_mirror(self) -> None:
        old = self.store.put_all({"/config/a": "2", "/config/b": "1", "/flags/a": "3", "/other": "4", "/config0": "5"})
        now = self.store.put_all({"/config/a": "6", "/flags/b": "7"})
        client = self.agent(prefix(), prefix("/flags/")).client()
        whole = span("/config/")
        mirrored = [span("/config/a"), span("/config/none"), whole, span("/flags/"), {**whole, "revision": now},
                    {**whole, "sort_order": "DESCEND"}, {"key": b"/config/a", "range_end": b"/config/b"}]
        forwarded = [span("/other"), span("/config0"), span("/config"), span("/"), {**whole, "range_end": b"\0"},
                     {**whole, "range_end": b"/config0\0"}, {**whole, "range_end": b"/flags0"}, {**whole, "revision": old},
                     *({**whole, "sort_order": order, "sort_target": by} for by in ("VERSION", "CREATE", "MOD", "VALUE")
                       for order in ("NONE", "ASCEND")),
                     *({**whole, f"{end}_{of}_revision": old} for end in ("min", "max") for of in ("mod", "create"))]
        for keys in mirrored + forwarded:
            request = {**keys, "serializable": True}
            for shape, ask in (("Range", lambda who: who.ask("Range", **request)),
                               ("RangeStream", lambda who: who.range_stream(**request)),
                               ("Txn", lambda who: who.ask("Txn", success=[{"request_range": request}]))):
                with self.subTest(shape, **request):
                    self.assertEqual(outcome(lambda: ask(client)), outcome(lambda: ask(self.store)))
                    if not refusal_of(lambda: ask(self.store)):
                        txn_at_a_revision = shape == "Txn" and "revision" in keys
                        self.assertEqual(ask(client).from_mirror, keys in mirrored and not txn_at_a_revision)

    def test_a_txn_is_served_from_the_mirror_only_if_each_part_could_be(self) -> None:
        self.store.put_all({"/config/a": "1", "/flags/a": "2", "/other": "3"})
        client = self.agent(prefix(), prefix("/flags/")).client()
        inside, exists = get_op("/config/a", serializable=True), {"result": "GREATER", "version": 0}
        for request in ({"success": [inside, get_op("/other", serializable=True)]},
                        {"success": [inside, get_op("/flags/a", serializable=True)]},
                        {"success": [inside], "compare": [{"key": b"/other", **exists}]},
                        {"success": [inside, {"request_txn": {"success": [get_op("/other", serializable=True)]}}]},
                        {"success": [inside], "failure": [put_op("/config/a", "never")]}):
            with self.subTest(**request):
                response = client.ask("Txn", **request)
                self.assertFalse(response.from_mirror)
                self.assertEqual(normalized(response.body), normalized(self.store.ask("Txn", **request).body))

    def test_an_invalid_request_gets_the_same_error_as_from_a_member(self) -> None:
        now = self.store.put(KEY, "1")
        client = self.agent().client()
        for request in ({"key": b""}, {**span(KEY), "sort_order": 7}, {**span(KEY), "sort_target": 9},
                        {**span(KEY), "revision": now + 1}):
            for method, fields in (("Range", request), ("Txn", {"success": [get_op(KEY), {"request_range": request}]})):
                with self.subTest(method, **request):
                    self.assertEqual(outcome(lambda: client.ask(method, **fields)),
                                     refusal_of(lambda: self.store.ask(method, **fields)).args)

    def test_random_reads_of_the_mirror_equal_those_of_a_member(self) -> None:
        choose, lease = self.random.choice, self.store.lease()
        keys = [b"/config/" + tail for tail in (b"", b"\0", b"\xff", b"\xff\xff", b"a/", b"a/b", b"a\0")]
        # These are more keys than fit in one node of the mirror's tree.
        keys += [b"/config/%03d" % number for number in range(150)]
        agent = self.agent(prefix(leased="keep", **NO_GUARDS))
        client = agent.client()

        def some_keys() -> dict:
            return {"key": choose(keys), "range_end": choose([b"", b"/config0", choose(keys), choose(keys)])}

        def some_range() -> dict:
            return {**choose([some_keys(), some_keys(), span("/config/")]), "limit": choose([0, 0, -1, 1, 2, 70, 1000]),
                    "sort_order": choose(["NONE", "ASCEND", "DESCEND"]), "serializable": choose([True, False]),
                    "keys_only": self.random.random() < 0.2, "count_only": self.random.random() < 0.2}

        def some_compare() -> dict:
            target, field, values = choose([("VERSION", "version", range(3)), ("VALUE", "value", [b"", b"1", b"2"]),
                                            ("CREATE", "create_revision", range(now + 2)),
                                            ("MOD", "mod_revision", range(now + 2)), ("LEASE", "lease", [0, lease])])
            return {**choose([some_keys(), {"key": choose(keys)}]), "target": target, field: choose(values),
                    "result": choose(["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])}

        def some_txn(depth: int) -> dict:
            def branch() -> list:
                return [{"request_txn": some_txn(depth - 1)} if depth and self.random.random() < 0.3
                        else {"request_range": some_range()} for _ in range(choose([1, 1, 2, 3]))]
            return {"compare": [some_compare() for _ in range(choose([0, 1, 1, 2]))], "success": branch(),
                    "failure": branch()}

        from_mirror = 0
        for _ in range(5):
            self.store.ask("DeleteRange", **some_keys())
            now = self.store.ask("Txn", success=[
                {"request_put": {"key": key, "value": choose([b"", b"1", b"2"]), "lease": choose([0, 0, lease])}}
                for key in self.random.sample(keys, 80)]).revision
            eventually(lambda: client.local(KEY).revision == now)
            for _ in range(50):
                request, txn = some_range(), some_txn(2)
                for fields, ask in ((request, lambda who: who.ask("Range", **request)),
                                    (request, lambda who: who.range_stream(**{**request, "sort_order": "NONE"})),
                                    (txn, lambda who: who.ask("Txn", **txn))):
                    response = ask(client)
                    from_mirror += response.from_mirror
                    self.assertEqual(normalized(response.body), normalized(ask(self.store).body), fields)
        self.assertGreater(from_mirror, 600, "of 750; a range that ends before it begins may be passed on")

    def test_a_large_range_comes_in_parts(self) -> None:
        for number in range(12):
            self.store.put(f"/config/{number:02}", chr(ord("a") + number) * 500_000)
        client = self.agent().client()
        request = {**span("/config/"), "serializable": True, "limit": 11}
        parts = client.parts("RangeStream", **request)
        self.assertTrue(parts.from_mirror)
        self.assertLess(max(part.ByteSize() for part in parts.body), 4 << 20, "what gRPC's clients take")
        self.assertEqual([(part.range_response.more, part.range_response.count) for part in parts.body],
                         [(False, 0)] * (len(parts.body) - 1) + [(True, 12)])
        self.assertTrue(normalized(client.range_stream(**request).body) == normalized(self.store.ask("Range", **request).body))

    def test_pages_are_of_one_revision_while_the_mirror_advances(self) -> None:
        values = {f"/config/{number}": "old" for number in range(9)}
        self.store.put_all(values)
        client = self.agent().client()
        page = client.local("/config/", limit=2)
        revision, listed = page.revision, page.values
        now = self.store.put_all(dict.fromkeys([*values, "/config/99"], "new"))
        eventually(lambda: client.local(KEY).revision == now)
        self.kill_store()
        while page.body.more:
            page = client.ask("Range", key=page.body.kvs[-1].key + b"\0", range_end=b"/config0", limit=2,
                              revision=revision)
            self.assertTrue(page.age_unknown, "a past revision has no age")
            listed |= page.values
        self.assertEqual(listed, values)

    def test_a_page_with_a_leased_key_is_served_while_the_mirror_is_fresh(self) -> None:
        lease = self.store.lease()
        for key in ("/config/0", "/config/1"):
            self.store.put(key, "alive", lease=lease)
        client = self.agent().client()
        revision = client.local("/config/", limit=1).revision
        now, begin = self.store.put(KEY, "later"), time.monotonic()
        eventually(lambda: client.local(KEY).revision == now)

        def is_served() -> float:
            page = client.get("/config/1", revision=revision)
            self.assertEqual((page.value, page.from_mirror), ("alive", True))
            return time.monotonic() - begin

        eventually(lambda: is_served() > 3.5)  # The limit in Agent R3 is 3 s.

    def test_member_list_keeps_a_client_at_its_listener(self) -> None:
        agent = self.new_agent()
        second = agent.listen()
        agent.start().await_store()
        real = self.store.ask("MemberList").body.members
        self.assertEqual(agent.client().ask("MemberList", [("holdfast-direct", "1")]).body.members, real)
        for address in (agent.address, second):
            real[0].clientURLs[:] = [f"http://{address}"]
            self.assertEqual(agent.client(address=address).ask("MemberList").body.members, real)

    def test_the_batch_stream_is_unimplemented(self) -> None:
        stream = Stream(self.agent().client(), "Stream")
        stream.send(requests=[{"id": 1, "range": span(KEY)}])
        with self.refused("UNIMPLEMENTED"):
            stream.next()

    def test_leases_locks_and_snapshots_are_forwarded(self) -> None:
        client = self.agent().client()
        lease, other = client.lease(), client.lease()
        keep_alive = Stream(client, "LeaseKeepAlive")
        for one in (lease, other, lease):
            keep_alive.send(ID=one)
            response = keep_alive.next()
            self.assertEqual((response.ID, response.TTL), (one, 3600))
        held = client.ask("Lock", name=b"/locks/a", lease=lease).body.key
        waiter = client.begin("Lock", name=b"/locks/a", lease=other)
        eventually(lambda: self.store.get("/locks/").body.count == 2)
        self.assertEqual(client.ask("LeaseTimeToLive", ID=lease, keys=True).body.keys, [held])
        client.ask("LeaseRevoke", ID=lease)
        taken = waiter().body.key
        self.assertEqual(list(self.store.get("/locks/").values), [taken.decode()])
        with self.refused("NOT_FOUND", "etcdserver: requested lease not found"):
            client.put(KEY, "1", lease=lease)

        now = client.put("/large", self.random.randbytes(500_000).hex())
        (self.folder / "snapshot").write_bytes(b"".join(part.blob for part in client.parts("Snapshot").body))
        status = json.loads(holdfastctl("snapshot", "status", self.folder / "snapshot", "-w", "json"))
        self.assertEqual(status["revision"], now)


class CostlyRequests(AgentTest):
    def test_a_request_with_too_many_fields_is_refused_without_a_member(self) -> None:
        self.start_store()
        revision = self.store.put(KEY, "200")
        agent = self.agent()
        agent.await_disk(revision)
        self.kill_store()
        client = agent.client()
        empty_compares = b"\x0a\x00" * 500_000
        with self.assertRaises(grpc.RpcError) as refusal:
            client.channel.unary_unary(path_of("Txn"))(empty_compares, PATIENCE, compression=grpc.Compression.Gzip)
        self.assertEqual(refusal.exception.code(), grpc.StatusCode.INVALID_ARGUMENT)
        self.assertIn("too many operations", refusal.exception.details())
        self.assertEqual(client.local(KEY).value, "200")

    def test_a_nested_transaction_within_the_limits_of_the_members_is_served(self) -> None:
        def nested(innermost: dict) -> dict:
            """Leaves 48 of the 128 operations of --max-txn-ops for the innermost level."""
            middle = {"success": [{"request_txn": innermost}] * 40}
            return {"success": [{"request_txn": middle}] * 40}

        self.start_store()
        revision = self.store.put(KEY, "200")
        agent = self.agent()
        agent.await_disk(revision)
        request = nested({"compare": [{"key": b"k"}] * 45})  # This has 147,000 fields.
        for client in self.store, agent.client():
            self.assertEqual(len(client.ask("Txn", **request).body.responses), 40)
        # This has 150,000 JSON values.
        request = nested({"compare": [{"key": base64_of("k")}] * 45})
        for address in self.member.client, agent.address:
            self.assertEqual(fetch(address, "/v3/kv/txn", request).status, 200)
        # Each of the 16,000 ranges finds the key, and so reserves memory for its response.
        request = nested({"success": [{"request_range": {"key": KEY.encode()}}] * 10})
        for client in self.store, agent.client():
            self.assertEqual(len(client.ask("Txn", **request).body.responses), 40)


class BehindARelay(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()
        self.store.put(KEY, "old")
        self.mock = self.relay()

    def reads_of(self, key: str) -> list:
        return [request for request in self.mock.requests("Range") if request.key == key.encode()]


class Linearizable(BehindARelay):
    """Tests linearizable reads (Agent R1).

    On a machine that stalls, any read may be marked `stale`. Only a response without that label has
    to be up to date.
    """

    def setUp(self) -> None:
        super().setUp()
        self.reader = self.agent(through=self.mock).client()

    def confirmed(self, response, value: str, revision: int) -> bool:
        if response.consistency == "stale":
            return False
        self.assertEqual(response.value, value, response)
        self.assertGreaterEqual(response.revision, revision)
        return True

    def test_the_next_read_sees_a_write_at_a_member(self) -> None:
        def confirmed_by_the_mirror() -> bool:
            value = str(self.random.random())
            revision = self.store.put(KEY, value)
            if self.random.random() < 0.5:
                # The mirror receives no event for this write.
                revision = self.store.put("/other", value)
            response = self.reader.get(KEY)
            return self.confirmed(response, value, revision) and response.from_mirror

        for _ in range(50):
            eventually(confirmed_by_the_mirror)

    def test_a_read_waits_for_a_mirror_that_lags(self) -> None:
        def served_by_the_mirror() -> bool:
            events, value = self.mock.hold("Watch"), str(self.random.random())
            revision = self.store.put(KEY, value)
            read = self.reader.begin("Range", **span(KEY))
            # After these calls, the member has usually responded to the agent's revision request.
            for _ in range(10):
                self.assertNotEqual(self.reader.local(KEY).value, value)
                self.reader.ask("Status")
            events.open()
            response = read()
            return self.confirmed(response, value, revision) and response.from_mirror

        eventually(served_by_the_mirror)

    def test_a_read_is_forwarded_if_the_mirror_does_not_catch_up(self) -> None:
        self.mock.hold("Watch")
        revision = self.store.put(KEY, "new")
        eventually(lambda: self.confirmed(self.reader.get(KEY), "new", revision))
        self.assertEqual(self.reader.local(KEY).value, "old")

    def test_a_read_falls_back_to_the_mirror_if_forwarding_fails(self) -> None:
        def fail(call, response) -> list:
            if response.kvs and response.kvs[0].value == b"new":
                failed.set()
                call.context.abort(grpc.StatusCode.UNAVAILABLE, "etcdserver: request timed out")
            return [response]

        def falls_back_to_the_mirror() -> bool:
            response = self.reader.get(KEY)
            self.assertEqual((response.value, response.consistency), ("old", "stale"))
            return failed.is_set()

        failed = threading.Event()
        self.mock.hold("Watch")
        self.mock.filter("Range", fail)
        self.store.put(KEY, "new")
        eventually(falls_back_to_the_mirror)

    def test_a_revision_request_in_flight_does_not_confirm_a_later_read(self) -> None:
        revision_requests = self.mock.hold("Range")
        # gRPC cancels a call to which no reference is kept.
        early = self.reader.begin("Range", **span(KEY))
        self.assertTrue(revision_requests.reached.wait(PATIENCE))
        self.mock.hold("Watch")
        revision = self.store.put(KEY, "new")
        late = self.reader.begin("Range", **span(KEY))
        # This read follows the late one on the same connection.
        self.assertEqual(self.reader.local(KEY).value, "old")
        revision_requests.open()
        self.confirmed(late(), "new", revision)
        early()

    def test_an_unresponsive_store_gets_few_revision_requests(self) -> None:
        self.mock.hold("Range")
        before, began = len(self.mock.requests("Range")), time.monotonic()
        responses = [read() for read in [self.reader.begin("Range", **span(KEY)) for _ in range(100)]]
        responses += [self.reader.get(KEY) for _ in range(100)]
        self.assertEqual({(response.value, response.consistency) for response in responses}, {("old", "stale")})
        self.assertLessEqual(len(self.mock.requests("Range")) - before, 5 + time.monotonic() - began)


class Forwarding(BehindARelay):
    def test_a_write_waits_for_the_mirror_until_it_is_visible_or_times_out(self) -> None:
        def late(call, response) -> list:
            # This simulates a slow member.
            time.sleep(OWN_WRITE_WAIT / 10 if response.events else 0)
            return [response]

        client = self.agent(prefix(**NO_GUARDS), through=self.mock).client()
        writes = [lambda: client.put(KEY, "1"), lambda: client.delete(KEY),
                  lambda: client.put_all({KEY: "2", "/other": ""}),
                  lambda: client.ask("DeleteRange", key=b"/", range_end=b"\0").revision]

        def seen_after(write) -> bool:
            began = time.monotonic()
            revision = write()
            waited, seen = time.monotonic() - began, client.local(KEY).revision >= revision
            self.assertTrue(seen or waited >= OWN_WRITE_WAIT, f"not seen, and answered after {waited} s")
            return seen

        self.mock.filter("Watch", late)
        eventually(lambda: all([seen_after(write) for write in writes]))
        self.mock.hold("Watch")
        self.assertFalse(seen_after(writes[0]))

    def test_never_stale_is_read_linearizably(self) -> None:
        self.store.put("/locks/a", "mine")
        client = self.agent(prefix(), prefix("/locks/", policy="never-stale"), through=self.mock).client()
        for key, serializable in (("/locks/a", False), ("/", False), ("/other", True)):
            self.assertFalse(client.local(key).from_mirror)
            self.assertEqual([request.serializable for request in self.reads_of(key)], [serializable], key)
        client.range_stream(**span("/locks/"), serializable=True)
        self.assertFalse(self.mock.requests("RangeStream")[-1].serializable)
        response = client.ask("Txn", success=[get_op("/locks/a", serializable=True)])
        self.assertEqual(response.body.responses[0].response_range.kvs[0].value, b"mine")
        self.assertFalse(self.mock.requests("Txn")[-1].success[0].request_range.serializable)

    def test_an_unknown_method_is_forwarded_unchanged(self) -> None:
        def echo(call, requests):
            yield from (request[::-1] for request in requests)
            call.context.set_trailing_metadata([("tail", "last"), ("tail-bin", b"\xff\0")])
            call.context.abort(grpc.StatusCode.DATA_LOSS, "100 % ünknown")

        path = "/later.v9.Service/Method"
        self.mock.mocks[path] = echo
        messages = [b"\xff no message", b"", self.random.randbytes(1 << 20)]
        metadata = {"token": "the caller's", "own": "1", "own-bin": b"\0\1"}
        channel = self.agent(through=self.mock).client().channel
        call = channel.stream_stream(path)(iter(messages), 1000, metadata.items())
        self.assertTrue([next(call) for _ in messages] == [message[::-1] for message in messages])
        self.assertRaises(grpc.RpcError, next, call)
        self.assertEqual((call.code(), call.details()), (grpc.StatusCode.DATA_LOSS, "100 % ünknown"))
        self.assertEqual(dict(call.trailing_metadata()), {"tail": "last", "tail-bin": b"\xff\0"})
        [seen] = [one for one in self.mock.calls if one.path == path]
        self.assertEqual({name: seen.metadata.get(name) for name in metadata}, metadata)
        self.assertAlmostEqual(seen.seconds_left, 1000, delta=PATIENCE)

    def test_fields_of_later_releases_are_forwarded(self) -> None:
        later = b"\xc0\xbb\x01\x07"  # This is field 3000.
        request, response = b"\x0a\x09/config/k" + later, b"\x0a\x02\x18\x02" + later
        self.mock.mocks[path_of("Put")] = lambda call, requests: (response for _ in requests)
        put = self.agent(through=self.mock).client().channel.unary_unary(path_of("Put"))
        self.assertEqual(put(request, PATIENCE), response)
        self.assertEqual([call.requests for call in self.mock.calls if call.path == path_of("Put")], [[request]])

    def test_a_caller_that_leaves_ends_its_call_at_the_member(self) -> None:
        stream = Stream(self.agent(through=self.mock).client(), "LeaseKeepAlive")
        stream.send(ID=1)
        stream.next()
        [call] = [one for one in self.mock.calls if one.path == path_of("LeaseKeepAlive")]
        self.assertTrue(call.context.is_active())
        stream.close()
        eventually(lambda: not call.context.is_active())

    def test_a_write_whose_response_is_lost_is_not_sent_again(self) -> None:
        relays = [self.mock, self.relay()]
        client = self.agent(endpoints=[relay.address for relay in relays]).client()
        gates = [relay.hold("Put") for relay in relays]
        put = client.begin("Put", key=b"/once", value=b"1")
        eventually(lambda: any(gate.reached.is_set() for gate in gates))
        used = [gate.reached.is_set() for gate in gates].index(True)
        gates[1 - used].open()
        relays[used].simulate_crash()
        with self.refused("DATA_LOSS") as caught:
            put()
        self.assertNotIn("not sent", caught.exception.text)
        await_result(lambda: client.put("/next", "1"))
        self.assertEqual({request.key for request in relays[1 - used].requests("Put")}, {b"/next"})
        self.assertEqual(self.store.get("/once").body.kvs[0].version, 1)


class InvalidResponses(BehindARelay):
    """Tests invalid responses from a member.

    Each is sent once, to a new agent, because an agent backs off longer after every invalid
    response.
    """

    GARBAGE = b"\xff\xff\xff"

    def survives(self, method: str, corrupt, provoke) -> None:
        """Checks that the agent's data stays correct after one invalid response to `method`.

        `corrupt(response)` returns the messages to send instead, or None to leave that response
        alone.
        """
        def corrupt_once(call, response) -> list:
            if corrupted.is_set() or (responses := corrupt(response)) is None:
                return [response]
            corrupted.set()
            return responses

        def shows(revision: int) -> bool:
            response = client.local("/config/")
            self.assertGreaterEqual(response.revision, seen[-1])
            seen.append(response.revision)
            self.assertEqual(response.body.kvs, self.store.get("/config/", revision=response.revision).body.kvs)
            return response.revision >= revision

        agent, corrupted = self.agent(through=self.mock), threading.Event()
        client, seen = agent.client(), [self.store.get(KEY).revision]
        watch = client.watch("/config/")
        self.mock.filter(method, corrupt_once)
        provoke(client)
        eventually(lambda: shows(0) and corrupted.is_set())
        last = self.store.put("/config/last", str(self.random.random()))
        eventually(lambda: shows(last))

        expected, received = self.store.watch("/config/", start_revision=seen[0] + 1).events(last), []
        while received != expected and not (response := watch.next()).canceled:
            received += map(told, response.events)
            self.assertEqual(received, expected[:len(received)])
        client.close()
        agent.stop()
        holdfastctl("cache", "verify", agent.disk)
        records = map(json.loads, holdfastctl("cache", "export", agent.disk).splitlines())
        self.assertEqual({base64.b64decode(one["key"]).decode(): base64.b64decode(one["value"]).decode()
                          for one in records}, self.store.get("/config/").values)

    def corrupt_events(self, corrupt) -> None:
        self.survives("Watch", lambda response: corrupt(response) if response.events else None,
                      lambda client: self.store.put(KEY, "true"))

    def corrupt_load(self, *records: dict, revision: int) -> None:
        def corrupt(response) -> list:
            head = {"kind": "SNAPSHOT", "revision": revision, "incarnation": response.head.incarnation,
                    "cluster_id": response.head.cluster_id, "records": len(records),
                    "bytes": sum(len(record["key"] + record["value"]) for record in records)}
            return [response_type("Load")(head=head), response_type("Load")(records=records, last=True)]

        self.survives("Load", corrupt, lambda client: self.mock.cancel_calls("Watch"))

    @staticmethod
    def record(key: str, revision: int) -> dict:
        return {"key": key.encode(), "value": b"a lie", "version": 1, "create_revision": revision,
                "mod_revision": revision}

    def test_events_that_do_not_parse(self) -> None:
        def corrupt(response):
            yield self.GARBAGE
            # Otherwise the mirror would wait for its timeout of ten seconds.
            self.mock.cancel_calls("Watch")

        self.corrupt_events(corrupt)

    def test_an_event_outside_the_prefix(self) -> None:
        def corrupt(response) -> list:
            response.events.add(kv=self.record("/other", response.events[0].kv.mod_revision))
            return [response]

        self.corrupt_events(corrupt)

    def test_an_event_of_a_revision_that_is_past(self) -> None:
        self.corrupt_events(lambda response: [response, response_type("Watch")(header=response.header, watch_id=response.watch_id,
                                                                               events=[{"kv": self.record(KEY, 2)}])])

    def test_a_load_that_does_not_parse(self) -> None:
        self.survives("Load", lambda response: [self.GARBAGE], lambda client: self.mock.cancel_calls("Watch"))

    def test_a_load_with_a_key_outside_the_prefix(self) -> None:
        now = self.store.put(KEY, "true")
        self.corrupt_load(self.record(KEY, now), self.record("/other", now), revision=now)

    def test_a_load_of_a_revision_that_is_past(self) -> None:
        now = self.store.put(KEY, "true")
        self.corrupt_load(self.record(KEY, now - 1), revision=now - 1)

    def test_responses_to_the_revision_request(self) -> None:
        def read(client) -> None:
            self.assertEqual(client.get(KEY).value, "old")

        for corrupt in (self.GARBAGE, b"", response_type("Range")(header={"revision": -5}),
                        response_type("Range")(header={"revision": (1 << 63) - 1})):
            with self.subTest(corrupt):
                self.survives("Range", lambda response: [corrupt], read)

    def test_responses_to_forwarded_calls(self) -> None:
        agent = self.agent(through=self.mock)
        client = agent.client()
        for method, request in (("Put", b"\x0a\x09/config/k"), ("MemberList", b"")):
            self.mock.filter(method, lambda call, response: [self.GARBAGE])
            # The agent may either return an error or forward the member's bytes.
            with contextlib.suppress(grpc.RpcError):
                self.assertEqual(client.channel.unary_unary(path_of(method))(request, PATIENCE), self.GARBAGE)
        self.assertGreaterEqual(fetch(agent.address, "/v3/kv/put", {"key": base64_of("/config/k")}).status, 400)
        self.assertEqual(client.local(KEY).value, "old")
        agent.stop()


class Outage(AgentTest):
    def test_the_reported_age_is_never_too_low(self) -> None:
        self.start_store()
        revision = self.store.put(KEY, "old")
        line = self.line()
        agent = self.agent(through=line)
        client = agent.client()
        response = await_result(lambda: client.get(KEY, metadata=[("holdfast-max-age-ms", "60000")]))
        self.assertEqual((response.source, response.trailers["holdfast-proof"]), ("mirror", "proven"))
        self.assertEqual((response.revision, response.body.header.cluster_id),
                         (revision, self.store.get(KEY).body.header.cluster_id))
        self.assertEqual(client.local(KEY).consistency, "stale")
        self.assertEqual(client.get("/other").source, "leader")
        agent.await_disk(revision)
        line.cut()
        self.store.put(KEY, "missed")
        missed = time.monotonic()

        def age_ms(source: str) -> int:
            minimum = (time.monotonic() - missed) * 1000
            responses = [client.get(KEY), client.range_stream(**span(KEY)), client.ask("Txn", success=[get_op(KEY)])]
            for response in responses:
                self.assertEqual((response.revision, response.source, response.consistency), (revision, source, "stale"))
                self.assertGreaterEqual(response.age_ms, minimum)
            return minimum

        eventually(lambda: age_ms("mirror") > 1000)
        with self.refused("FAILED_PRECONDITION"):
            client.local(KEY, metadata=[("holdfast-max-age-ms", "1000")])
        for end in (agent.stop, agent.kill):
            end()
            client = agent.start().client()
            age_ms("disk")
        line.restore_connectivity()
        eventually(lambda: client.get(KEY).value == "missed")

    def test_every_policy(self) -> None:
        self.start_store()
        lease = self.store.lease()
        names = ("/config/", "/auth/", "/limits/", "/locks/", "/strict/", "/services/", "/other/")
        self.store.put_all({name + "k": "stored" for name in names})
        for name in ("/config/", "/services/", "/sessions/"):
            self.store.put(name + "leased", "alive", lease=lease)
        client = self.agent(prefix(), prefix("/auth/", policy="fail-closed", max_age="2s"),
                            prefix("/limits/", policy="fail-open", max_age="2s", defaults={"/limits/k": "safe"}),
                            prefix("/locks/", policy="never-stale"), prefix("/strict/", linearizable="strict"),
                            prefix("/services/", leased="keep"),
                            prefix("/sessions/", policy="fail-closed", max_age="1h")).client()
        for name in names:
            await_result(lambda: client.get(name + "k", metadata=HAS_LEADER).value == "stored")
        self.assertEqual(await_result(lambda: client.local("/sessions/leased")).value, "alive")
        self.kill_store()

        def expired(key: str, age_ms: int) -> bool:
            try:
                # The caller's higher limit does not relax that of the agent.
                response = client.local(key, metadata=[("holdfast-max-age-ms", "3600000")])
            except Refusal:
                return True
            self.assertLessEqual(response.age_ms, age_ms + 1)  # Ages are rounded up.
            return False

        eventually(lambda: expired("/auth/k", 2000) & expired("/sessions/leased", LEASED_AGE_MS))
        with self.refused("FAILED_PRECONDITION"):
            client.get("/auth/k")
        self.assertEqual(client.get("/config/").values, {"/config/k": "stored", "/config/leased": "alive"})
        self.assertRaises(Refusal, client.get, "/sessions/")
        self.assertRaises(Refusal, client.ask, "Txn", success=[get_op("/sessions/k")],
                          compare=[{**span("/sessions/leased"), "result": "GREATER", "version": 0}])
        eventually(lambda: client.get("/limits/k").value == "safe")
        response = client.get("/limits/k")
        self.assertEqual((response.source, response.age_unknown), ("default", True))
        self.assertEqual([client.get("/config/k").value, client.local("/strict/k").value,
                          client.get("/services/leased").value], ["stored", "stored", "alive"])
        for read in (lambda: client.get("/strict/k"), lambda: client.get("/config/k", metadata=HAS_LEADER)):
            with self.refused("FAILED_PRECONDITION", NO_LEADER):
                read()
        for call in (lambda: client.local("/locks/k"), lambda: client.local("/other/k"), client.lease,
                     lambda: client.put(KEY, "1"), lambda: client.local("/services/", sort_target="CREATE")):
            with self.refused("FAILED_PRECONDITION", NOT_SENT):
                call()

        self.restart_store()
        for name in names:
            await_result(lambda: client.get(name + "k", metadata=HAS_LEADER).value == "stored")
        self.assertIsNone(self.store.get(KEY).value, "a write that was not sent")

    def test_a_member_without_a_quorum(self) -> None:
        self.start_store(2)
        await_result(lambda: self.store.put_all({KEY: "1", "/strict/k": "2", "/other": "3"}))
        client = self.agent(prefix(), prefix("/strict/", linearizable="strict"),
                            endpoints=[self.member.client]).client()
        self.members[1].kill()
        response = client.get(KEY)
        self.assertEqual((response.value, response.consistency), ("1", "stale"))
        with self.refused("FAILED_PRECONDITION", NO_LEADER):
            client.get("/strict/k")
        self.assertEqual(client.local("/other").value, "3")
        self.members[1].start()
        eventually(lambda: client.get(KEY).consistency == "linearizable")

    def test_an_agent_that_has_no_data_yet(self) -> None:
        self.start_store()
        self.store.put_all({KEY: "1", "/flags/k": "stored"})
        line = self.line()
        line.cut()
        agent = self.new_agent(prefix(), prefix("/flags/", defaults={"/flags/k": "default"}), through=line).start()
        client = agent.client()
        for read in (client.get, client.local):
            with self.refused("FAILED_PRECONDITION", "holdfast: no data for /config/ yet"):
                read(KEY)
        response = client.get("/flags/k")
        self.assertEqual((response.value, response.source, response.age_unknown), ("default", "default", True))
        self.assertEqual([fetch(agent.address, path).status for path in ("/livez", "/readyz")], [200, 503])
        line.restore_connectivity()
        eventually(lambda: fetch(agent.address, "/readyz").status == 200)
        self.assertEqual(client.local(KEY).value, "1")
        eventually(lambda: client.local("/flags/k").value == "stored")
        line.cut()
        self.assertEqual(fetch(agent.address, "/readyz").status, 200)

    def test_reads_are_forwarded_until_the_mirror_is_loaded(self) -> None:
        self.start_store()
        self.store.put(KEY, "1")
        relay = self.relay()
        loads = relay.hold("Load")
        client = self.new_agent(through=relay).start().client()
        response = await_result(lambda: client.local(KEY))
        self.assertEqual((response.value, response.source), ("1", "leader"))
        loads.open()
        eventually(lambda: client.local(KEY).from_mirror)


class Clients(AgentTest):
    def test_json_and_grpc_on_both_kinds_of_socket(self) -> None:
        self.start_store()
        agent = self.new_agent()
        unix = agent.listen(address=f"unix:{self.folder}/agent.sock")
        agent.start().await_store()
        key = {"key": base64_of(KEY)}
        for address in (agent.address, unix):
            with contextlib.closing(connect(address)) as connection:
                connection.request("POST", "/v3/watch", json.dumps({"create_request": key}))
                lines = connection.getresponse()
                self.assertTrue(json.loads(lines.readline())["result"]["created"])
                self.assertEqual(fetch(address, "/v3/kv/put", {**key, "value": base64_of(address)}).status, 200)
                kvs = self.member.call("kv/range", **key)["kvs"]
                self.assertEqual(json.loads(lines.readline())["result"]["events"], [{"kv": kvs[0]}])
            self.assertEqual(fetch(address, "/v3/kv/range", {**key, "serializable": True}).json["kvs"], kvs)
            self.assertEqual(agent.client(address=address).local(KEY).value, address)
            self.assertEqual(fetch(address, "/v3/kv/put", {}).json, fetch(self.member.client, "/v3/kv/put", {}).json)
            self.assertEqual(fetch(address, "/v3/holdfast/overview", {}).json["header"]["member_id"], self.member.id())
            self.assertEqual(fetch(address, "/ui/").status, 404)
        self.kill_store()
        for address in (agent.address, unix):
            page = fetch(address, "/v3/kv/range", key)
            self.assertEqual(page.json["kvs"], kvs)
            self.assertEqual([page.headers[f"Grpc-Metadata-Holdfast-{name}"] for name in ("Source", "Consistency")],
                             ["mirror", "stale"])
            self.assertRegex(page.headers["Grpc-Metadata-Holdfast-Age-Ms"], r"^\d+$")
            self.assertEqual(fetch(address, "/v3/kv/put", key).status, 503)

    def reads_with_every_server_killed(self, command) -> None:
        self.start_store()
        revision = self.store.put(KEY, "200")
        agent = self.agent()
        agent.await_disk(revision)
        self.kill_store()
        self.assertIn("200", output(*command(agent.address)).split())
        agent.kill()
        self.assertIn("200", output(*command(agent.start().address)).split())

    def test_holdfastctl(self) -> None:
        self.reads_with_every_server_killed(
            lambda address: ["holdfastctl", "--endpoints", address, f"--timeout={PATIENCE}s", "get", KEY])

    def test_node(self) -> None:
        module = BUILD / "tools/node/node_modules/etcd3"
        if not module.exists():
            self.skipTest("Node's etcd3 is not there: ./dev setup")
        self.reads_with_every_server_killed(
            lambda address: ["node", SOURCE / "tests/agent/node_reader.js", module, address, KEY])

    def test_the_tutorial_of_the_manual_with_etcdctl_python_and_curl(self) -> None:
        self.start_store(3)
        agent = self.new_agent()
        ports = {"2379": self.members[0].client, "2479": agent.address}

        def with_test_ports(text: str) -> str:
            return re.sub(r"\b2[34]79\b", lambda port: ports[port[0]].split(":")[1], text)

        # The test starts and stops the processes itself, and skips those commands of the manual.
        page = "use/agent.md"
        write = with_test_ports(blocks(page, "2. Start the agent")[0].split("holdfast-agent --config")[0])
        use = with_test_ports(commands(page, "2. Start the agent")[-1] + commands(page, "3. Write a key through the agent")[0])
        read = with_test_ports("".join(commands(page, "5. Keep reading")[:3]))
        output("sh", "-ec", write, cwd=self.folder)
        agent.file, agent.disk = self.folder / "agent.json", self.folder / "cache"
        agent.environment["HOLDFAST_CACHE_DIR"] = "cache"
        agent.start()
        self.assertIn("OK", output("sh", "-ec", use))
        agent.await_disk(await_result(lambda: self.store.get(KEY)).revision)
        self.kill_store()
        for source in ("mirror", "disk"):
            printed = output("sh", "-ec", read).lower()
            self.assertRegex(printed, rf"^{KEY}\n200\nb'200'\n")
            self.assertRegex(printed, r"holdfast-age-ms: \d+\n")
            self.assertIn(f"holdfast-source: {source}\n", printed)
            agent.kill()
            agent.start()


if __name__ == "__main__":
    main()
