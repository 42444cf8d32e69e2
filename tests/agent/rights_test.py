#!/usr/bin/python3
"""Tests which callers may do what through the agent (A1 to A3 of docs/internals/agent.md).

rights_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd, holdfastctl)
"""

import json
import os
import pwd
import time

from agent.agents import AgentTest, Loops, await_result, main, output, prefix, refusal_of
from agent.calls import (DENIED, HAS_LEADER, NO_LEADER, Refusal, Stream, base64_of, fetch, get_op,
                         put_op, span)
from harness.waiting import eventually
from tls.manual import FUNCTIONS, SET_UP

import grpc

KEY, SECRET = "/config/k", "/secrets/k"
BOTH = (prefix(), prefix("/secrets/"))
EDGE = {"user": "edge", "password": "password of edge"}


class WithUsers(AgentTest):
    """A base class for tests with auth on.

    The agent logs in as `edge`, who may use every key of these tests except those under /root/.
    `alice` may use /config/, and `bob` may use /secrets/.
    """

    def start_store_with_users(self, size: int = 1, *flags: str) -> None:
        (self.folder / "root").write_text("password of root")
        self.start_store(size, f"--root-password-file={self.folder}/root", *flags)
        self.store.token = self.login("root")
        self.add_user("edge", "/config/", "/secrets/", "/other/")
        self.add_user("alice", "/config/")
        self.add_user("bob", "/secrets/")
        self.store.put_all({KEY: "plain", SECRET: "secret", "/other/k": "other"})

    def add_user(self, name: str, *keys: str) -> None:
        self.store.ask("UserAdd", name=name, password=f"password of {name}")
        self.add_role(name, name, *keys)

    def add_role(self, user: str, role: str, *keys: str) -> None:
        self.store.ask("RoleAdd", name=role)
        for key in keys:
            self.store.ask("RoleGrantPermission", name=role, perm={"permType": "READWRITE", **span(key)})
        self.store.ask("UserGrantRole", user=user, role=role)

    def login(self, name: str, at=None) -> str:
        return (at or self.store).ask("Authenticate", name=name, password=f"password of {name}").body.token

    def watch_refusal(self, client, key: str, **fields) -> str:
        stream = client.watches()
        stream.ask(key, **fields)
        response = stream.next()
        self.assertEqual((response.created, response.canceled, response.watch_id), (True, True, -1), response)
        stream.close()
        return response.cancel_reason


class CallerIdentity(WithUsers):
    def assert_identity_is_not_lent(self, agent) -> None:
        """Checks that a caller without a token gets the same errors as it would from a member."""
        client, anonymous = agent.client(), self.client(self.member.client)
        self.assertEqual(client.get(SECRET).value, "secret", "whoever reaches a listener reads its copies")
        for metadata in ([], [("token", "")], [("authorization", "Bearer ")], [("token", "made up")]):
            for method, fields in (("Put", span(KEY)), ("Range", span("/other/k")), ("DeleteRange", span(KEY)),
                                   ("Range", {**span(KEY), "sort_target": "MOD"}),
                                   ("Txn", {"success": [put_op(KEY, "lent")]}), ("LeaseGrant", {"TTL": 60}),
                                   ("Lock", {"name": b"/other/lock"}), ("WhoAmI", {})):
                with self.subTest(method, metadata=metadata):
                    with self.assertRaises(Refusal) as caught:
                        client.ask(method, metadata, **fields)
                    expected = refusal_of(lambda: anonymous.ask(method, metadata, **fields))
                    self.assertIn(caught.exception.code, (expected.code, "UNAUTHENTICATED"))
        self.assertRaises(Refusal, client.parts, "Load", prefix=b"/other/")
        self.assertIn("etcdserver: ", self.watch_refusal(client, "/other/k"))
        stream = agent.library().watches()
        stream.ask(KEY, start_revision=1)  # This revision is older than the event buffer.
        self.assertIn("etcdserver: ", stream.canceled().cancel_reason)
        self.assertIn(fetch(agent.address, "/v3/kv/put", {"key": base64_of(KEY)}).status, (400, 401))
        self.assertEqual(self.store.get(KEY).value, "plain")

        alice = agent.client(self.login("alice", at=client))
        self.assertEqual(alice.ask("WhoAmI").body.user, "alice")
        alice.put(KEY, "of alice")
        with self.refused("PERMISSION_DENIED", DENIED):
            alice.put(SECRET, "of alice")
        self.assertEqual(self.store.get("/").values, {KEY: "of alice", SECRET: "secret", "/other/k": "other"})

    def test_the_agent_does_not_lend_its_password(self) -> None:
        self.start_store_with_users()
        agent = self.new_agent(*BOTH, credentials=EDGE)
        own = agent.listen(identity="agent")
        agent.start().await_store()
        self.assertEqual(agent.client(address=own).get("/other/k").value, "other")
        self.assert_identity_is_not_lent(agent)

    def test_the_agent_does_not_lend_its_certificate(self) -> None:
        issue = "".join(SET_UP[2:5]).replace("alice", "edge")
        output("sh", "-ec", FUNCTIONS + issue, cwd=self.folder)
        secure = "https://" + self.address()
        self.start_store_with_users()
        self.member.stop()
        self.member.flags += [f"--listen-client-urls=http://{self.member.client},{secure}", "--client-cert-auth=true",
                              f"--cert-file={self.folder}/a.crt", f"--key-file={self.folder}/a.key",
                              f"--trusted-ca-file={self.folder}/ca.crt"]
        self.restart_store()
        agent = self.new_agent(*BOTH, endpoints=[secure], tls={
            "ca_file": f"{self.folder}/ca.crt", "cert_file": f"{self.folder}/edge.crt",
            "key_file": f"{self.folder}/edge.key"})
        own = agent.listen(identity="agent")
        agent.start().await_store()
        me = agent.client(address=own).ask("WhoAmI").body
        self.assertEqual((me.user, me.by_certificate), ("edge", True))
        self.assert_identity_is_not_lent(agent)


class AgentIdentity(WithUsers):
    def client_with_agent_identity(self, **settings):
        agent = self.new_agent(credentials=EDGE, **settings)
        agent.settings["listen"][0]["identity"] = "agent"
        agent.write()
        return agent.start().await_store().client()

    def test_no_login_is_needed_and_errors_match_those_of_etcd(self) -> None:
        self.start_store_with_users()
        client, edge = self.client_with_agent_identity(), self.client(self.member.client, self.login("edge"))
        watch, lease = client.watch("/other/k"), client.lease()
        put = client.ask("Put", key=b"/other/k", value=b"new", prev_kv=True, lease=lease)
        self.assertEqual((put.body.prev_kv.value, put.body.header.cluster_id),
                         (b"other", edge.get(KEY).body.header.cluster_id))
        self.assertEqual(watch.events(put.revision), [(put.revision, "/other/k", "new")])
        keep_alive = Stream(client, "LeaseKeepAlive")
        keep_alive.send(ID=lease)
        self.assertEqual(keep_alive.next().TTL, 3600)
        txn = client.ask("Txn", success=[put_op(KEY, "2"), {"request_txn": {"success": [get_op("/other/k")]}}]).body
        self.assertEqual(txn.responses[1].response_txn.responses[0].response_range.kvs, edge.get("/other/k").body.kvs)
        deleted = client.ask("DeleteRange", **span("/other/"), prev_kv=True).body
        self.assertEqual((deleted.deleted, deleted.prev_kvs[0].value), (1, b"new"))
        for method, fields in (("Put", span("/root/k")), ("Range", span("/root/k")), ("DeleteRange", span("/")),
                               ("Put", {}), ("Put", {**span(KEY), "lease": 4711}), ("UserList", {}),
                               ("Put", {**span("/other/none"), "ignore_value": True}),
                               ("Put", {**span(KEY), "value": b"x" * 1_600_000}),
                               ("Txn", {"success": [put_op(KEY, "1"), put_op(KEY, "2")]}),
                               ("Txn", {"success": [put_op(f"/other/{number}", "") for number in range(129)]})):
            expected = refusal_of(lambda: edge.ask(method, **fields))
            with self.subTest(expected.text), self.refused(expected.code, expected.text) as caught:
                client.ask(method, **fields)
            self.assertEqual(caught.exception.text, expected.text)

    def test_it_logs_in_again_by_itself(self) -> None:
        self.start_store_with_users()
        client = self.client_with_agent_identity()
        watch = client.watch(KEY)
        for call in (lambda: client.get("/other/k"), lambda: client.put("/other/k", "1"), client.lease):
            self.store.ask("EndTokens", user="edge")
            call()
            # The mirror logs in again too. If a token is revoked before its first use, that counts
            # as a denial.
            watch.events(self.store.put(KEY, "after the login"))
        self.assertEqual(self.store.get("/other/k").body.kvs[0].version, 2)

    def test_a_write_whose_response_is_lost_takes_effect_once(self) -> None:
        def lose_the_first(call, response) -> list:
            if len(relay.requests("Put")) == 1:
                call.context.abort(grpc.StatusCode.UNAVAILABLE, "etcdserver: request timed out")
            return [response]

        self.start_store_with_users()
        relay = self.relay()
        relay.filter("Put", lose_the_first)
        revision = self.client_with_agent_identity(through=relay).put("/other/once", "1")
        [record] = self.store.get("/other/once").body.kvs
        self.assertEqual((record.version, record.mod_revision), (1, revision))
        self.assertGreater(len(relay.requests("Put")), 1)

    def test_a_write_waits_for_a_leader_unless_its_caller_requires_one(self) -> None:
        def as_in_an_election(call, response) -> list:
            if "hasleader" in call.metadata:
                call.context.abort(grpc.StatusCode.UNAVAILABLE, NO_LEADER)
            return [response]

        self.start_store_with_users()
        relay = self.relay()
        for method in ("Open", "Put"):
            relay.filter(method, as_in_an_election)
        client = self.client_with_agent_identity(through=relay)
        # This many writes exceed any retry budget.
        writes = [client.begin("Put", **span(f"/other/{number}")) for number in range(40)]
        self.assertEqual(len({response().revision for response in writes}), len(writes))
        with self.refused("FAILED_PRECONDITION", NO_LEADER):
            client.put("/other/impatient", "1", metadata=HAS_LEADER)

    def test_without_a_quorum_writes_are_refused_in_the_end(self) -> None:
        self.start_store(3)
        client = self.client_with_agent_identity()
        client.put(KEY, "1")
        for member in self.members[1:]:
            member.kill()
        eventually(lambda: refusal_of(lambda: client.put(KEY, "2")).text == NO_LEADER)

    def test_writes_outlast_a_change_of_leader(self) -> None:
        self.start_store(3)
        client = self.client_with_agent_identity()
        revisions = [[], [], []]

        def writer(index: int):
            return lambda: revisions[index].append(client.put(f"/config/{index}", "1"))

        with Loops(*map(writer, range(len(revisions)))) as writers:
            writers.await_progress(10)
            leader = await_result(lambda: [one for one in self.members if one.status().get("leader") == one.id()])[0]
            leader.kill()
            writers.await_progress(10)
        survivor = self.client(next(one for one in self.members if one is not leader).client)
        self.assertEqual([(kv.version, kv.mod_revision) for kv in await_result(lambda: survivor.get("/config/")).body.kvs],
                         [(len(own), own[-1]) for own in revisions])


class ByToken(WithUsers):
    def setUp(self) -> None:
        super().setUp()
        self.start_store_with_users()
        self.proxy = self.line()
        self.subject = self.new_agent(*BOTH, credentials=EDGE, through=self.proxy)
        self.address_by_token = self.subject.listen(readers="by-token")
        self.subject.start().await_store()

    def caller(self, name: str):
        return self.subject.client(self.login(name), self.address_by_token)

    def assert_reads_only_config(self, client) -> None:
        response = client.local(KEY)
        self.assertEqual((response.value, response.from_mirror), ("plain", True))
        secret_is = {**span(SECRET), "target": "VALUE", "value": b"secret"}
        for read in (lambda: client.get(SECRET), lambda: client.local("/secrets/", count_only=True),
                     lambda: client.range_stream(**span(SECRET), serializable=True),
                     lambda: client.ask("Txn", compare=[secret_is]),
                     lambda: client.ask("Txn", failure=[{"request_txn": {"success": [get_op(SECRET)]}}])):
            with self.refused("PERMISSION_DENIED", DENIED):
                read()
        self.assertIn(DENIED, self.watch_refusal(client, SECRET))
        page = fetch(self.address_by_token, "/v3/kv/range", {"key": base64_of(SECRET)}, Authorization=client.token)
        self.assertEqual((page.status, page.json["message"]), (403, DENIED))
        client.watch(KEY).close()

    def test_another_users_prefix_is_denied_also_in_an_outage_and_after_a_reload(self) -> None:
        alice, late = self.caller("alice"), self.caller("bob")
        self.assert_reads_only_config(alice)
        self.proxy.cut()
        for _ in range(2):
            self.assert_reads_only_config(alice)
            with self.refused("FAILED_PRECONDITION"):
                late.local(SECRET)
            self.subject.reload()
            self.subject.await_predecessors()
        self.subject.stop()
        for file in self.subject.disk.iterdir():
            self.assertFalse(file.is_file() and alice.token.encode() in file.read_bytes(), file)
        self.assertNotIn(alice.token, self.subject.log)
        self.subject.start()
        self.assert_reads_only_config(self.subject.client(alice.token, self.address_by_token))

    def test_a_reload_to_a_user_that_may_not_follow_a_prefix_fails(self) -> None:
        alice = {"user": "alice", "password": "password of alice"}
        self.subject.file.write_text(json.dumps({**self.subject.settings, "credentials": alice}))
        self.assertIn("gets no updates of /secrets/", self.subject.try_reload())
        self.store.put(SECRET, "revoked")
        bob = self.caller("bob")
        eventually(lambda: bob.local(SECRET).value == "revoked")

    def test_permissions_are_checked_as_by_a_member(self) -> None:
        self.add_user("carol", "/config/a/", "/config/single")
        self.add_role("carol", "second", "/config/a0")
        self.store.ask("RoleGrantPermission", name="second", perm={"permType": "WRITE", **span("/secrets/")})
        ranges = [span(SECRET), *(span("/config/" + key) for key in ("", "a/", "a/k", "single", "single2"))]
        ranges += [{"key": b"/config/a/", "range_end": end} for end in (b"/config/a0\0", b"/config/a0\0\0")]
        for token in (self.login("carol"), self.login("root"), "", "made up"):
            at_agent, at_member = self.subject.client(token, self.address_by_token), self.client(self.member.client, token)
            for keys in ranges:
                with self.subTest(token[:8], **keys):
                    refusals = [refusal_of(lambda: who.ask("Range", **keys, serializable=True))
                                for who in (at_agent, at_member)]
                    self.assertEqual(*(refusal and refusal.args for refusal in refusals))

    def test_a_revoked_permission_ends_reads_and_watches(self) -> None:
        alice, bob, edge = map(self.caller, ("alice", "bob", "edge"))
        watches = [alice.watch(KEY), bob.watch(SECRET)]
        untouched = edge.watch(KEY)
        self.store.ask("UserRevokeRole", name="alice", role="alice")
        self.store.ask("EndTokens", user="bob")
        for watch in watches:
            with self.refused("UNAVAILABLE"):
                watch.next()
        with self.refused("PERMISSION_DENIED", DENIED):
            alice.local(KEY)
        with self.refused("UNAUTHENTICATED", "etcdserver: invalid auth token"):
            bob.local(SECRET)
        revision = self.store.put(KEY, "later")
        self.assertEqual(untouched.events(revision), [(revision, KEY, "later")])

    def test_cached_permissions_expire_after_an_outage_has_ended(self) -> None:
        """Once `clock` is denied, the cached permissions of `idle` must have expired too."""
        idle, clock = self.caller("alice"), self.caller("alice")
        self.assertEqual(idle.local(KEY).value, "plain")
        self.proxy.cut()
        self.subject.reload()  # The new process asks for the permissions again, which fails here.
        self.subject.await_predecessors()
        self.assertEqual(idle.local(KEY).value, "plain")
        self.proxy.restore_connectivity()
        await_result(lambda: clock.local(KEY))
        self.store.ask("UserRevokeRole", name="alice", role="alice")
        eventually(lambda: refusal_of(lambda: clock.local(KEY)))
        with self.refused("PERMISSION_DENIED", DENIED):
            idle.local(KEY)

    def test_cached_permissions_obey_their_age_limits_also_after_a_reload(self) -> None:
        limit = 2  # In seconds.
        self.add_role("bob", "limited", "/config/")
        for of in ({"user": "alice"}, {"role": "limited"}):
            self.store.ask("SetLimit", limit={**of, "max_age_ms": limit * 1000})
        alice, bob = self.caller("alice"), self.caller("bob")
        for client in (alice, bob):
            await_result(lambda: client.local(KEY))
        self.proxy.cut()
        cut = time.monotonic()

        def too_old(client) -> bool:
            age = time.monotonic() - cut
            refusal = refusal_of(lambda: client.local(KEY))
            self.assertTrue(refusal.code == "FAILED_PRECONDITION" if refusal else age <= limit, (refusal, age))
            return bool(refusal)

        eventually(lambda: too_old(alice) & too_old(bob))
        self.subject.reload()
        self.subject.await_predecessors()
        self.assertTrue(too_old(alice) and too_old(bob))
        self.assertEqual(bob.local(SECRET).value, "secret", "by a role without a limit")
        self.proxy.restore_connectivity()
        self.assertEqual(await_result(lambda: alice.local(KEY)).value, "plain")


class Listeners(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()
        self.store.put(KEY, "plain")
        self.subject = self.new_agent()

    def test_allow_users(self) -> None:
        me, read = os.getuid(), {"key": base64_of(KEY)}
        names = [user.pw_name for user in pwd.getpwall() if user.pw_uid == me]
        allowed = [self.subject.listen(address=f"unix:{self.folder}/{index}.sock", allow_users=[str(me + 1), user])
                   for index, user in enumerate([str(me), *names[:1]])]
        others = self.subject.listen(address=f"unix:{self.folder}/others.sock", allow_users=[str(me + 1)])
        self.subject.start().await_store()
        for address in allowed:
            self.assertEqual(self.subject.client(address=address).get(KEY).value, "plain")
            self.assertEqual(fetch(address, "/v3/kv/range", read).status, 200)
        client = self.subject.client(address=others)
        for call in (lambda: client.local(KEY), lambda: client.range_stream(**span(KEY)), lambda: client.get("/other"),
                     lambda: client.put(KEY, "in"), lambda: client.watch(KEY), client.lease):
            with self.refused("PERMISSION_DENIED", DENIED):
                call()
        page = fetch(others, "/v3/kv/range", read)
        self.assertEqual((page.status, page.json["message"]), (403, DENIED))
        self.assertEqual(self.store.get(KEY).value, "plain")

    def test_a_mode_that_is_taken_out_of_the_file_is_gone_after_a_reload(self) -> None:
        agent, path = self.new_agent(), self.folder / "socket"
        agent.listen(address=f"unix:{path}", mode="0666")
        agent.start()
        self.assertEqual(path.stat().st_mode & 0o777, 0o666)
        del agent.settings["listen"][-1]["mode"]
        agent.write()
        agent.reload()
        self.assertEqual(path.stat().st_mode & 0o777, 0o660)

    def test_by_token_without_auth_lets_everybody_read(self) -> None:
        address = self.subject.listen(readers="by-token")
        response = self.subject.start().await_store().client(address=address).local(KEY)
        self.assertEqual((response.value, response.from_mirror), ("plain", True))

    def test_requests_from_web_pages_are_rejected(self) -> None:
        unix = self.subject.listen(address=f"unix:{self.folder}/agent.sock")
        tcp = self.subject.start().await_store().address
        port, request = tcp.split(":")[1], {"key": base64_of(KEY)}
        for address, headers in ((tcp, {"Origin": "http://page.example"}), (tcp, {"Origin": "null"}),
                                 (tcp, {"Origin": f"http://{tcp}"}), (unix, {"Origin": "http://page.example"}),
                                 (tcp, {"Host": f"page.example:{port}"}), (tcp, {"Host": "localhost.page.example"})):
            with self.subTest(address, **headers):
                for path in ("/v3/kv/range", "/v3/kv/put"):
                    page = fetch(address, path, request, **headers)
                    self.assertIn(page.status, range(400, 500))
                    self.assertNotIn(base64_of("plain"), page.text)
                for path in ("/livez", "/readyz", "/metrics", "/version"):
                    self.assertEqual(fetch(address, path, **headers).status, 200, path)
                self.assertEqual(fetch(address, "/dump", **headers).status, 403)
        for address, host in ((tcp, f"localhost:{port}"), (tcp, f"[::1]:{port}"), (unix, "any.example")):
            self.assertEqual(fetch(address, "/v3/kv/range", request, Host=host).json["kvs"][0]["value"],
                             base64_of("plain"))

    def test_a_listener_for_health_serves_no_data(self) -> None:
        address = self.subject.listen(serves="health")
        self.subject.start().await_store()
        for path in ("/livez", "/readyz", "/metrics"):
            self.assertEqual(fetch(address, path).status, 200, path)
        self.assertIn(fetch(address, "/v3/kv/range", {"key": base64_of(KEY)}).status, range(400, 500))
        client = self.subject.client(address=address)
        for call in (lambda: client.local(KEY), lambda: client.put(KEY, "in"), lambda: client.watch(KEY)):
            self.assertRaises(Refusal, call)


if __name__ == "__main__":
    main()
