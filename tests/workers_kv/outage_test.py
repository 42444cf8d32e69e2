#!/usr/bin/python3
"""Tests Workers KV through the agent and at a member during outages and rejected updates.

outage_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent)
"""

import signal

import time

from agent.agents import main, prefix
from agent.calls import fetch, span
from harness.waiting import eventually
from workers_kv.kv import ALL_OF_KV, MIB, KvTest, WallClock


class Outages(KvTest):
    def test_the_agent_serves_every_kind_of_read_without_the_store_and_after_a_restart(self):
        self.start_store(3)
        agent = self.agent(ALL_OF_KV)
        kv = self.namespace().at(agent.address)
        large = self.random.randbytes(25 * MIB)
        kv.put("large", large)
        kv.put("session", "ann", "expiration_ttl=3600")
        self.assertEqual(kv.plain("PUT", "k", "v", {"CF-KV-Metadata": "[1]"}).status, 200)
        eventually(lambda: kv.get("k").cache == "HIT" and kv.get("k").status == 200)
        agent.await_disk(self.store.get("k").revision, "/kv/")

        def check_reads(names):
            self.assertEqual((kv.get("k").body, kv.get("k").headers["CF-KV-Metadata"]), (b"v", "[1]"))
            self.assertEqual((kv.get("none").status, kv.get("none").cache), (404, "STALE"))
            self.assertTrue(kv.get("large").body == large)
            self.assertEqual(kv.names("key_count_limit=1"), names)
            self.assertEqual(kv.binding("POST", "bulk/get", {"keys": ["k"]}).json, {"k": "v"})
            self.assertEqual(kv.rest("GET", "/values/k").cache, "STALE")
            self.assertEqual(kv.at(kv.address, Holdfast_Max_Age_Ms="1000").get("k").status, 503)

        for member in self.members:
            member.signal(signal.SIGSTOP)
        eventually(lambda: kv.get("k").cache == "STALE")
        check_reads(["k", "large", "session"])
        self.kill_store()
        agent.kill()
        for saved in list(self.folder.rglob("agent.time")):  # An agent saves it every 30 seconds.
            saved.unlink()
        clock = WallClock(self.folder / "agent.clock")
        agent.environment.update(clock.environment)
        agent.start()
        check_reads(["k", "large", "session"])
        response = kv.binding("PUT", "k", "new")
        self.assertEqual(response.status, 503)
        self.assertIn("the write was not done", response.reason)
        # The agent has not received the cluster's time since it started, so it uses its own clock.
        clock.set_ahead(3700)
        eventually(lambda: kv.get("session").status == 404)
        self.assertEqual(kv.names(), ["k", "large"])
        self.restart_store()
        eventually(lambda: kv.get("session").status == 200 and kv.get("k").cache == "HIT")

    def test_a_logout_arrives_while_a_guard_holds_an_update_back(self):
        self.start_store()
        direct = self.namespace()
        for name in ("ann", "bob", "eve"):
            direct.put(name, "in")
        agent = self.agent(prefix("/kv/", hold_if_grows=2))
        kv = direct.at(agent.address)
        direct.put("page", "x" * 5000)
        for name in ("ann", "eve"):
            self.assertEqual(direct.binding("DELETE", name).status, 200)
        direct.put("eve", "another login")
        eventually(lambda: kv.get("eve").body == b"another login")
        self.assertEqual((kv.get("ann").status, kv.get("bob").cache), (404, "STALE"))
        self.assertNotIn("ann", kv.names())
        self.assertIn("of /kv/ is rejected (guard) until it is approved or reverted",
                      fetch(agent.address, "/readyz").text)
        self.kill_store()
        self.assertEqual((kv.get("ann").status, kv.get("bob").status), (503, 200))

    def assert_logouts_survive_restarts(self, reject, **settings):
        """`reject(namespace)` makes a change that the agent rejects."""
        self.start_store()
        direct = self.namespace()
        for name in ("ann", "bob", "eve", "joe", *(f"k{i}" for i in range(12))):
            direct.put(name, "in")
        line = self.line()
        agent = self.agent(prefix("/kv/", **settings), through=line)
        agent.stop()
        kv = direct.at(agent.start().address)
        kv.binding("DELETE", "joe")  # This comes too soon for a cache file.
        eventually(lambda: kv.get("joe").status == 404)
        reject(direct)
        agent.await_log("is rejected")
        for name in ("ann", "eve"):
            direct.binding("DELETE", name)
        direct.put("eve", "another login")
        eventually(lambda: kv.get("ann").status != 200 and kv.get("eve").body != b"in")
        line.cut()
        for end in (agent.kill, agent.stop, None):
            if end:
                end()
                agent.start()
            else:
                agent.reload()
                agent.await_predecessors()
            self.assertEqual([kv.get(name).status for name in ("ann", "eve", "joe", "bob", "k0")], [503, 503, 404, 200, 200])
        line.restore_connectivity()
        eventually(lambda: "is rejected" in fetch(agent.address, "/readyz").text)
        self.assertEqual((kv.get("ann").status != 200, kv.get("bob").status), (True, 200))
        return agent, kv, direct, line

    def test_a_logout_behind_a_guard_survives_a_restart_in_an_outage(self):
        self.assert_logouts_survive_restarts(lambda direct: direct.put("page", "x" * 50_000), hold_if_grows=2)

    def test_a_logout_behind_a_mass_deletion_survives_a_restart_in_an_outage(self):
        self.assert_logouts_survive_restarts(lambda direct: direct.rest("POST", "/bulk/delete", [f"k{i}" for i in range(12)]),
                                             hold_if_deletes=0.3)

    def test_a_logout_behind_a_check_survives_a_restart_until_the_update_is_corrected(self):
        agent, kv, direct, line = self.assert_logouts_survive_restarts(lambda direct: direct.put("page", "bad"),
                                                                       check=self.rejecting_check())
        direct.put("page", "good")
        eventually(lambda: kv.get("eve").body == b"another login")
        line.cut()
        agent.kill()
        agent.start()
        self.assertEqual((kv.get("ann").status, kv.get("eve").body), (404, b"another login"))

    def test_a_full_sync_that_is_too_large_for_a_guarded_mirror_may_hide_any_logout(self):
        self.start_store()
        direct = self.namespace()
        direct.put("ann", "in")
        agent = self.agent(prefix("/kv/", hold_if_deletes=0.3, max_bytes=10_000))
        agent.stop()
        direct.put("large", "x" * 20_000)
        direct.binding("DELETE", "ann")
        self.store.ask("Compact", revision=self.store.put("/elsewhere", "1"))
        kv = direct.at(agent.start().address)
        eventually(lambda: kv.get("ann").status == 404)
        agent.kill()
        self.kill_store()
        agent.start()
        self.assertEqual(kv.get("ann").status, 503)

    def test_a_guard_keeps_the_keys_of_a_mass_deletion_until_they_are_written_again(self):
        self.start_store()
        direct = self.namespace()
        names = [f"k{i}" for i in range(12)]
        for name in names:
            direct.put(name, "in")
        kv = direct.at(self.agent(prefix("/kv/", hold_if_deletes=0.3)).address)
        self.assertEqual(direct.rest("POST", "/bulk/delete", names[:10]).status, 200)
        eventually(lambda: kv.get("k0").cache == "STALE")
        direct.put("k1", "another login")
        eventually(lambda: kv.get("k1").body == b"another login")
        self.assertEqual(kv.get("k0").body, b"in")

    def test_by_default_any_growth_and_any_deletion_arrive(self):
        self.start_store()
        direct = self.namespace()
        names = [f"k{i}" for i in range(12)]
        for name in names:
            direct.put(name, "in")
        kv = direct.at(self.agent(ALL_OF_KV).address)
        direct.put("page", "x" * 50_000)
        direct.rest("POST", "/bulk/delete", names)
        eventually(lambda: kv.names() == ["page"] and kv.get("page").cache == "HIT")

    def test_a_logout_survives_a_crash_in_an_outage(self):
        self.start_store()
        direct = self.namespace()
        for name in ("ann", "bob"):
            direct.put(name, "in")
        agent = self.agent(ALL_OF_KV)
        agent.stop()
        kv = direct.at(agent.start().address)
        kv.binding("DELETE", "ann")
        self.assertEqual(kv.get("ann").status, 404)
        agent.kill()
        self.kill_store()
        agent.start()
        self.assertEqual((kv.get("ann").status, kv.get("bob").status), (404, 200))

    def test_a_mirror_over_its_size_limit_never_serves_a_key_that_has_changed_since(self):
        self.start_store()
        direct = self.namespace()
        for name in ("k", "ann", "bob"):
            direct.put(name, "old")
        agent = self.agent(prefix("/kv/", max_bytes=10_000))
        agent.stop()
        kv = direct.at(agent.start().address)
        direct.put("large", "x" * 20_000)
        direct.binding("DELETE", "ann")
        direct.put("k", "new")
        eventually(lambda: kv.get("k").body == b"new")
        self.assertEqual((len(kv.get("large").body), kv.get("ann").status), (20_000, 404))
        agent.kill()
        self.kill_store()
        agent.start()
        self.assertEqual([kv.get(name).status for name in ("k", "ann", "bob")], [503, 503, 200])

    def test_an_agent_that_restarts_in_an_outage_uses_the_time_of_the_cluster(self):
        self.start_store()
        direct = self.namespace()
        # For this agent, the cluster's clock is right, and its own is a day behind.
        self.member.clock.set_ahead(86400)
        eventually(lambda: self.member.metrics()["holdfast_clock_seconds"] > time.time() + 3600)
        direct.put("stays", "in", "expiration_ttl=3600")
        self.store.put(direct.prefix + "goes", "in", holdfast_ttl=8)
        agent = self.agent(ALL_OF_KV)
        eventually(lambda: list(self.folder.rglob("agent.time")))
        self.kill_store()
        agent.stop()
        kv = direct.at(agent.start().address)
        eventually(lambda: kv.get("goes").status == 404)
        self.assertEqual(kv.get("stays").status, 200)

    def test_ordinary_keys_under_the_data_prefix_cause_no_warning(self):
        self.start_store()
        agent = self.agent(prefix("/kv/data/app/"))
        readiness = fetch(agent.address, "/readyz")
        self.assertEqual(readiness.status, 200)
        self.assertNotIn("Workers KV", readiness.text)

    def test_a_policy_limits_the_age(self):
        self.start_store()
        kv = self.namespace()
        kv.put("k", "v")
        agent = self.agent(prefix("/kv/ns/"), prefix(kv.prefix, policy="fail-closed", max_age="2s"))
        self.assertEqual(kv.at(agent.address).get("k").body, b"v")
        self.assertIn("warning: /kv/title/ is not mirrored", fetch(agent.address, "/readyz").text)
        self.kill_store()
        eventually(lambda: kv.at(agent.address).get("k").status == 503)

    def test_the_last_member_serves_workers_but_not_the_rest_api(self):
        self.start_store(3)
        kv = self.namespace()
        kv.put("k", "v")
        through_agent = kv.at(self.agent().address)  # It does not mirror the namespace.
        for member in self.members[1:]:
            member.kill()
        eventually(lambda: kv.get("k").cache == "STALE")
        eventually(lambda: through_agent.get("k").body == b"v")
        self.assertEqual(kv.get("k").body, b"v")
        for space in kv, through_agent:
            self.assertEqual(space.at(space.address, Holdfast_Max_Age_Ms="1000").get("k").status, 503)
        self.assertEqual(kv.rest("GET", "/values/k").code, (503, 90503))

    def test_a_rejected_update_does_not_reach_a_worker(self):
        self.start_store()
        kv = self.namespace(prefix="/config/")
        kv.put("k", "good")
        worker = kv.at(self.agent(ALL_OF_KV, prefix(check=self.rejecting_check())).address)
        kv.put("k", "bad")
        eventually(lambda: worker.get("k").cache == "STALE")
        self.assertEqual(worker.get("k").body, b"good")

    def test_the_agent_checks_tokens_or_lends_its_identity(self):
        (self.folder / "root").write_text("secret")
        self.start_store(1, f"--root-password-file={self.folder}/root")
        self.store.token = self.store.ask("Authenticate", name="root", password="secret").body.token
        kv = self.namespace(headers={"Authorization": f"Bearer {self.store.token}"})
        self.store.ask("UserAdd", name="edge", password="password")
        self.store.ask("RoleAdd", name="edge")
        self.store.ask("UserGrantRole", user="edge", role="edge")
        self.store.ask("RoleGrantPermission", name="edge", perm={"permType": "READWRITE", **span("/kv/")})
        agent = self.new_agent(ALL_OF_KV, credentials={"user": "edge", "password": "password"})
        by_token = agent.listen(readers="by-token")
        lent = kv.at(agent.listen(address=f"unix:{self.folder}/agent.sock", identity="agent"))
        agent.start().await_store()
        eventually(lambda: lent.get("k").status == 404)
        lent.put("k", "v", "expiration_ttl=60")
        self.assertEqual(kv.at(agent.address).binding("PUT", "k", "v").status, 401)
        known = kv.at(by_token, X_Auth_Email="edge", X_Auth_Key="password")
        eventually(lambda: known.get("k").body == b"v")
        self.assertEqual(kv.at(by_token).get("k").status, 401)
        self.kill_store()
        self.assertEqual([known.get("k").body, lent.get("k").body], [b"v", b"v"])
        self.assertNotEqual(kv.at(by_token, Authorization="Bearer unknown").get("k").status, 200)


if __name__ == "__main__":
    main()
