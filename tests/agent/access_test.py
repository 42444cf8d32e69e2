#!/usr/bin/python3
"""Tests that the agent admits no unauthorized caller in an outage, and denies no authorized one.

access_test.py BUILD_DIR SOURCE_DIR [TEST...]
"""

import importlib.util
import json
import os
import shutil
import signal
import sys
import time
import unittest

from agent.agents import (AGENT, BUILD, SOURCE, AgentTest, await_result, holdfastctl, main, output,
                          prefix, refusal_of, run)
from agent.calls import fetch
from agent.rights_test import EDGE, KEY, SECRET, WithUsers
from agent.service import Service
from harness.waiting import eventually
from tls.manual import FUNCTIONS, SET_UP

CLOSED = {"policy": "fail-closed", "max_age": "4h"}


class Tokens(WithUsers):
    def setUp(self) -> None:
        super().setUp()
        self.start_store_with_users()
        self.subject = self.new_agent(prefix(), prefix("/secrets/"), credentials=EDGE)
        self.by_token = self.subject.listen(readers="by-token")
        self.subject.start().await_store()

    def caller(self, token: str):
        return self.subject.client(token, self.by_token)

    def await_saved_denials(self, count: int) -> None:
        """Waits until the agent has saved `count` denials to disk, without using the denied tokens."""
        file = self.subject.disk / "agent.readers"
        eventually(lambda: file.read_bytes().count(b"etcdserver: ") >= count)

    def test_an_idle_token_that_was_revoked_stays_out_and_the_others_stay_in(self) -> None:
        alice, bob = self.caller(self.login("alice")), self.caller(self.login("bob"))
        self.assertEqual((alice.local(KEY).value, bob.local(SECRET).value), ("plain", "secret"))
        self.store.ask("UserDelete", name="bob")
        self.subject.await_disk(self.store.put(SECRET, "rotated"), "/secrets/")
        self.await_saved_denials(1)
        self.kill_store()
        for end in (lambda: None, self.subject.reload, self.subject.kill, self.subject.stop):
            end()
            if end in (self.subject.kill, self.subject.stop):
                self.subject.start()
            self.assertEqual(await_result(lambda: alice.local(KEY)).value, "plain")
            with self.refused("UNAUTHENTICATED"):
                self.caller(bob.token).local(SECRET)

    def test_a_caller_from_before_auth_was_turned_on_stays_out(self) -> None:
        self.store.ask("AuthDisable")
        nobody = self.caller("")
        self.assertEqual(await_result(lambda: nobody.local(SECRET)).value, "secret")
        self.store.ask("AuthEnable")
        self.await_saved_denials(1)
        self.kill_store()
        with self.refused("INVALID_ARGUMENT", "etcdserver: user name is empty"):
            nobody.local(SECRET)

    def test_a_token_from_the_file_is_dropped_if_it_cannot_be_renewed(self) -> None:
        bob, file = self.caller(self.login("bob")), self.subject.disk / "agent.readers"
        bob.local(SECRET)
        self.subject.stop()
        self.store.ask("UserDelete", name="bob")
        self.subject.start().await_store()
        forgotten = b"\x28\x01"  # This is the last field of the record for a dropped token.
        eventually(lambda: forgotten in file.read_bytes()[-200:])
        self.kill_store()
        with self.refused("FAILED_PRECONDITION"):
            self.caller(bob.token).local(SECRET)

    def test_an_empty_store_does_not_change_who_may_read_the_mirror(self) -> None:
        bob = self.caller(self.login("bob"))
        bob.local(SECRET)
        bootstrap_flags = self.member.flags[:]
        without_auth = [flag for flag in bootstrap_flags if "root-password" not in flag]
        # The agent caches a token's permissions for fewer clusters than this.
        for flags in [without_auth] * 4 + [bootstrap_flags]:
            self.kill_store()
            shutil.rmtree(self.member.data)
            self.member.flags = flags
            self.member.start()
            self.subject.await_rejected_or_denied()
            for _ in range(2):
                for unauthenticated in (self.caller(""), self.caller("made up")):
                    self.assertIsNotNone(refusal_of(lambda: unauthenticated.local(SECRET)))
                    self.assertIsNotNone(refusal_of(lambda: unauthenticated.parts("Load", prefix=b"/secrets/")))
                self.assertEqual(self.caller(bob.token).local(SECRET).value, "secret")
                self.subject.kill()
                self.subject.start()

    def test_a_read_does_not_wait_for_a_store_that_is_known_to_be_unreachable(self) -> None:
        """A request to the stopped member would take longer than this caller's deadline."""
        alice = self.caller(self.login("alice"))
        alice.local(KEY)
        self.member.signal(signal.SIGSTOP)
        eventually(lambda: self.subject.client().local(KEY).age_ms > 12_000)
        self.assertEqual(alice.local(KEY, patience=1).value, "plain")

    def test_an_idle_token_is_checked_again_before_it_is_served(self) -> None:
        """The deny-users file, like the expiry of a token, does not change the auth version."""
        idle, clock = self.caller(self.login("bob")), self.caller(self.login("alice"))
        idle.local(SECRET)
        clock.local(KEY)
        (self.member.data / "deny-users").write_text("bob\nalice\n")
        eventually(lambda: refusal_of(lambda: clock.local(KEY)))
        self.assertIsNotNone(refusal_of(lambda: idle.local(SECRET)))

    def test_a_load_needs_permission_for_the_whole_prefix(self) -> None:
        alice = self.caller(self.login("alice"))
        self.assertEqual(alice.parts("Load", prefix=b"/config/").body[1].records[0].value, b"plain")
        with self.refused("PERMISSION_DENIED"):
            alice.parts("Load", prefix=b"/secrets/")

    @unittest.skipUnless(importlib.util.find_spec("etcd3"), "Python's etcd3 is not installed")
    def test_python_etcd3_logs_in_over_tls(self) -> None:
        output("sh", "-ec", FUNCTIONS + "".join(SET_UP[2:5]), cwd=self.folder)
        address = self.address()
        self.subject.listen(address=f"https://{address}", readers="by-token",
                            cert_file=f"{self.folder}/a.crt", key_file=f"{self.folder}/a.key")
        self.subject.reload()
        script = (f"import etcd3; print(etcd3.client(*{address.split(':')}, ca_cert='ca.crt', "
                  f"user='alice', password='password of alice').get('{KEY}')[0])")
        self.assertEqual(output(sys.executable, "-c", script, cwd=self.folder), "b'plain'\n")
        (self.folder / "a.key").write_text("no key")
        self.assertIn("key_file=", self.subject.try_reload())


class LibraryThroughAgent(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()
        self.store.put_all({"/auth/ann": "ok", "/auth/eve": "ok"})
        self.proxy = self.line()
        self.subject = self.new_agent(prefix("/auth/", **CLOSED), through=self.proxy)
        self.socket = self.subject.listen(address=f"unix://{self.folder}/agent%.sock")
        self.subject.start().await_store()

    def service(self, name: str = "", *prefixes: dict) -> Service:
        settings = {"disk_dir": str(self.folder / name), "prefixes": prefixes} if name else {}
        return Service(self, BUILD, SOURCE, endpoints=[self.socket], **settings).start()

    def test_no_kind_of_read_reports_stale_data_as_fresh(self) -> None:
        plain, strict = self.service(), self.service("strict", prefix("/auth/", policy="never-stale"))
        self.assertEqual(strict.get("/auth/eve")["value"], "ok")
        self.proxy.cut()
        token = json.loads(holdfastctl("--endpoints", self.member.client, "put", "/auth/eve", "no",
                                       "-w", "json"))["token"]
        revoked = time.monotonic()
        eventually(lambda: self.subject.client().get("/auth/eve").age_ms > 4000)
        for options in ({}, {"or_stale": 60}, {"level": "bounded", "max_age": 60}):
            age, response = time.monotonic() - revoked, plain.get("/auth/eve", **options)
            self.assertEqual((response["value"], response["source"]), ("ok", "mirror"))
            self.assertGreater(response["max_age"], age)
        for options in ({"or_stale": 1}, {"level": "bounded", "max_age": 1},
                        {"level": "at-least", "token": token}):
            self.assertIn("error", plain.get("/auth/eve", deadline=0.5, **options))
        self.assertIn("error", strict.get("/auth/eve", deadline=0.5))
        result = run("holdfastctl", "--endpoints", self.socket, "get", "/auth/eve")
        self.assertRegex(result.stderr, r"may be stale: rev=\d+ age=([4-9]|\d\d)")

    def test_a_new_service_starts_from_the_agents_mirror_in_an_outage(self) -> None:
        for batch in range(3):
            last = self.store.put_all({f"/auth/many/{batch}/{i}": "x" * 10_000 for i in range(100)})
        eventually(lambda: self.subject.client().local("/auth/ann").revision == last)
        self.proxy.cut()
        cut = time.monotonic()
        whole = self.service("whole", prefix("/auth/", **CLOSED))
        part = self.service("part", prefix("/auth/many/2/", **CLOSED))
        for service in (whole, part):
            age, response = time.monotonic() - cut, service.local("/auth/many/2/99")
            self.assertEqual((len(response["value"]), response["proof"]), (10_000, "proven"))
            self.assertGreater(response["max_age"], age)
        self.proxy.restore_connectivity()
        self.store.delete("/auth/eve")
        eventually(lambda: whole.local("/auth/eve")["value"] is None)

    def test_the_agents_override_reaches_the_service_but_not_its_disk_cache(self) -> None:
        service = self.service("pod", prefix("/auth/", **CLOSED))
        self.proxy.cut()
        override = ("cache", "override", self.subject.disk, "--prefix", "/auth/")
        holdfastctl(*override, "--put", "/auth/eve=disabled", "--note", "stolen")
        eventually(lambda: service.local("/auth/eve")["value"] == "disabled")
        for one in (service, self.service("new", prefix("/auth/", **CLOSED))):
            self.assertEqual(one.local("/auth/eve")["source"], "override")
            self.assertEqual(one.local("/auth/ann")["proof"], "proven")
        exported = await_result(lambda: run("holdfastctl", "cache", "export", self.folder / "new").stdout)
        self.assertEqual(exported.count('"b2s="'), 2, exported)
        self.subject.kill()
        service.kill()
        self.assertEqual(service.start().local("/auth/eve")["value"], "disabled")
        self.subject.start()
        holdfastctl(*override, "--clear")
        eventually(lambda: service.local("/auth/eve")["value"] == "ok")

    def test_a_revocation_after_a_rejected_value_reaches_the_service(self) -> None:
        self.subject.settings["prefixes"][0]["check"] = self.rejecting_check()
        self.subject.write()
        self.subject.reload()
        self.subject.await_predecessors()
        service = self.service("pod", prefix("/auth/", **CLOSED))
        bad_revision = self.store.put("/auth/ann", "bad")
        self.subject.await_log("is rejected")
        self.store.delete("/auth/eve")
        eventually(lambda: "error" in service.local("/auth/eve"))
        self.assertIn("of /auth/ is rejected", fetch(self.subject.address, "/readyz").text)
        service.kill()
        for one in (service.start(), self.service("new", prefix("/auth/", **CLOSED))):
            self.assertIn("has changed in the store", one.local("/auth/eve")["error"])
            self.assertEqual(one.local("/auth/ann")["value"], "ok")
        self.assertGreater(self.store.put("/auth/ann", "mended"), bad_revision)
        eventually(lambda: service.local("/auth/eve").get("value", "refused") is None)

    def test_a_chained_agent_does_not_keep_asking_for_a_revision_that_the_first_lacks(self) -> None:
        self.proxy.cut()
        holdfastctl("cache", "override", self.subject.disk, "--prefix", "/auth/", "--put", "/auth/x=1",
                    "--note", "no revision is known before the ring")
        eventually(lambda: self.subject.client().local("/auth/x").value)
        self.new_agent(prefix("/auth/"), endpoints=[self.socket]).start().await_log("/auth/ is live")

    def test_an_agent_with_an_older_cache_does_not_roll_a_service_back(self) -> None:
        service = self.service("pod", prefix("/auth/", **CLOSED))
        self.subject.stop()
        shutil.copytree(self.subject.disk, self.folder / "older")
        self.subject.start()
        self.store.delete("/auth/eve")
        eventually(lambda: service.local("/auth/eve")["value"] is None)
        self.proxy.cut()
        self.subject.kill()
        shutil.rmtree(self.subject.disk)
        (self.folder / "older").rename(self.subject.disk)
        client = self.subject.start().client()
        self.assertEqual(client.local("/auth/eve").value, "ok")
        incarnation = int(client.local("/auth/eve").trailers["holdfast-incarnation"], 16)
        with self.refused("UNAVAILABLE", "holdfast: the agent cannot serve /auth/"):
            client.parts("Load", prefix=b"/auth/", incarnation=incarnation,
                         revision=service.local("/auth/eve")["revision"])
        self.assertIsNone(service.local("/auth/eve")["value"])


class Process(AgentTest):
    def test_a_wrapper_sees_one_process_through_all_reloads(self) -> None:
        self.start_store()
        for end, code in ((signal.SIGTERM, 0), (signal.SIGKILL, -signal.SIGKILL)):
            agent = self.agent()
            first = agent.first
            for _ in range(2):
                since = len(agent.log)
                os.kill(first.pid, signal.SIGHUP)
                last = agent.await_log(r"handed over to pid (\d+)", since)[1]
                agent.await_log(r"pid \d+ has stopped", since)
                self.assertIsNone(os.waitid(os.P_PID, first.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))
                self.assertEqual(fetch(agent.address, "/readyz").status, 200)
            os.kill(first.pid, end)
            self.assertEqual(agent.exit_code(), code)
            # The pipe closes when no process is left to write to it.
            eventually(lambda: first.stderr.closed)
            self.assertEqual(f"pid {last} has stopped" in agent.log, end == signal.SIGTERM)

    def test_the_first_process_exits_when_its_successor_dies(self) -> None:
        self.start_store()
        agent = self.agent()
        agent.reload()
        os.kill(agent.pid, signal.SIGKILL)
        self.assertEqual(agent.exit_code(), 128 + signal.SIGKILL)

    def test_a_failed_cache_write_shows_in_the_metrics_and_the_probe(self) -> None:
        self.start_store()
        agent = self.new_agent()
        agent.install(self.script("limited", f'ulimit -f 64; exec {AGENT} "$@"'))
        agent.start().await_store()
        self.assertIn("\nholdfast_agent_disk_failing 0\n", fetch(agent.address, "/metrics").text)
        self.store.put(KEY, "x" * 100_000)
        eventually(lambda: "\nholdfast_agent_disk_failing 1\n" in fetch(agent.address, "/metrics").text)
        probe = fetch(agent.address, "/readyz")
        self.assertEqual((probe.status, probe.text),
                         (200, "ok\nwarning: /config/ cannot be written to disk\n"))


if __name__ == "__main__":
    main()
