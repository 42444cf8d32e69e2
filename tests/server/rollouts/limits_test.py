#!/usr/bin/env python3
"""Tests the limits of prefixes on real members, through every way in.

limits_test.py BUILD_DIR SOURCE_DIR [TEST...]
(built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)
"""

import contextlib
import json
import shutil

from agent.agents import await_result, main, prefix, refusal_of
from agent.calls import base64_of, connect, fetch
from harness.waiting import PATIENCE, eventually
from server.rollouts.staged import Staged, holdfast

REFUSED, USAGE = 5, 2


class Limited(Staged):
    def limit(self, *options, of="/config/", code=0):
        return self.ctl("rule", "limit", of, *options, code=code)

    def limits(self):
        return json.loads(self.ctl("-w", "json", "rule", "list"))["limits"]

    def fill(self):
        self.store.put_all({f"/config/{number}": "v" for number in range(20)})

    def library(self, address):
        return self.enterContext(holdfast.Client(endpoints=[address]))

    def restore(self):
        self.member.kill()
        self.member.data = self.folder / "restored"
        self.ctl("snapshot", "restore", "--replace-source", "backup", "--name=a", f"--data-dir={self.member.data}",
                 self.initial_cluster_flag(), f"--initial-advertise-peer-urls={self.member.peer}")
        self.restart_store()


class Sizes(Limited):
    def test_every_way_in_gets_the_same_error(self):
        self.start_store()
        self.fill()
        self.limit("--max-keys=20")
        error = "holdfast: prefix limit: /config/ has 20 of at most 20 keys"
        # An etcd client would hold the member's code against an agent.
        for address, code in ((self.member.client, "RESOURCE_EXHAUSTED"), (self.agent().address, "FAILED_PRECONDITION")):
            with self.refused(code, error):
                self.client(address).put("/config/new", "v")
            with self.refused(code, error):
                self.client(address).put_all({"/other": "v", "/config/new": "v"})
            with self.assertRaisesRegex(holdfast.Error, error):
                self.library(address).put("/config/new", "v")
        self.assertIn(error, fetch(self.member.client, "/v3/lock/lock", {"name": base64_of("/config/lock"), "lease": self.store.lease()}).text)
        (self.folder / "source").mkdir()
        (self.folder / "source/new").write_text("v")
        self.assertIn(error, self.ctl("apply", "/config/", "source", "--yes", code=REFUSED))
        self.ctl("rule", "set", "/config/", "--staged")
        self.assertIn(error, self.ctl("put", "--staged", "/config/new", "v", code=REFUSED))
        self.assertIn('holdfast_prefix_use{prefix="/config/",resource="keys"} 20\n', fetch(self.member.client, "/metrics").text)

    def test_a_command_changes_only_what_it_names(self):
        self.stage()
        self.limit("--max-keys=5", "--max-bytes=1K")
        self.limit("--max-keys=none", "--max-delete=12.5%")
        for option in "--max-keys=0", "--max-keys=-1", "--max-keys=", "--max-delete=0.3", "--max-growth=1", "--why=nothing":
            self.limit(option, code=USAGE)
        self.ctl("rule", "remove", "/config/")
        self.assertEqual(self.ctl("rule", "list"), "/config/ is limited: 12 of 1024 bytes (1%); 1 key; deletion guard 12.5%\n")
        self.ctl("rule", "remove", "/config/", "--limits")
        self.assertEqual(self.limits(), [])

    def test_a_rollout_that_no_longer_fits_is_halted(self):
        self.stage("--steps=1")
        self.propose("much longer")
        self.limit("--max-value-bytes=5", of="/")
        self.canary("true")
        self.assertIn("may have 5 bytes", self.await_state("halted")["outcome"])

    def test_a_full_prefix_lets_accounts_be_revoked_but_not_added(self):
        self.start_store()
        for name in "ann", "bob":
            self.ctl("accounts", "add", name, "--no-password")
        self.limit("--max-bytes=1", "--max-keys=1", "--max-value-bytes=1", "--max-rate=1", "--max-delete=0%", of="/accounts/")
        self.assertIn("prefix limit", self.ctl("accounts", "add", "eve", "--no-password", code=REFUSED))
        self.ctl("accounts", "disable", "ann")
        self.ctl("accounts", "remove", "bob")

    def test_a_value_in_parts_counts_as_one_and_leaves_nothing_if_rejected(self):
        self.start_store()
        fetch(self.member.client, "/client/v4/accounts/a/storage/kv/namespaces", {"title": "site"})

        def put(mebibytes):
            with contextlib.closing(connect(self.member.client)) as connection:
                connection.request("PUT", "/kv/site/large", b"v" * (mebibytes << 20))
                return connection.getresponse().status

        self.limit("--max-value-bytes=3M", "--max-bytes=5M", of="/kv/data/")
        for mebibytes in 4, 6:
            self.assertEqual(put(mebibytes), 413)
            self.assertEqual(self.limits()[0]["keys"], 0)
        self.limit("--max-rate=1", of="/kv/data/")
        self.assertEqual(put(3), 200)


class Guards(Limited):
    def test_mirrors_follow_what_the_rule_has_let_through(self):
        self.start_store()
        self.fill()
        self.limit("--max-delete=30%", "--max-growth=off")
        mirror = self.mirror()
        eventually(lambda: mirror.get("/config/1").value)
        self.assertIn("deletes 11 of the 20 keys", self.ctl("del", "--prefix", "/config/1", code=REFUSED))
        revision = self.member.revision()
        self.ctl("del", "--prefix", "/config/1", "--accept", "--wait-served")
        self.assertEqual(self.member.revision(), revision + 1)
        self.assertIsNone(mirror.get("/config/1").value)
        self.store.put("/config/1", "v" * 10_000)
        eventually(lambda: mirror.get("/config/1").value)
        self.library(self.member.client).write_accepted({f"/config/{number}": None for number in range(9)}, why="retired")
        eventually(lambda: mirror.get("/config/1").value is None)

    def test_a_change_in_batches_is_rejected_before_its_first(self):
        self.start_store()
        spaces = "/client/v4/accounts/a/storage/kv/namespaces"
        keys = f"/kv/data/{json.loads(fetch(self.member.client, spaces, {'title': 'site'}).text)['result']['id']}/"
        names = [str(number) for number in range(12_000)]

        def apply(value, code=0):
            (self.folder / "source.json").write_text(json.dumps(dict.fromkeys(names, value)))
            return self.ctl("apply", keys, "source.json", "--in-batches", "--yes", code=code)

        self.limit("--max-keys=11000", "--max-delete=90%", "--max-growth=2", of=keys)
        self.assertIn("need 12000 keys", apply("v", REFUSED))
        self.limit("--max-keys=none", of=keys)
        apply("v")
        before = self.limits()[0]["bytes"]
        self.assertIn("guards do not allow", apply("v" * 55, REFUSED))
        with contextlib.closing(connect(self.member.client)) as connection:
            connection.request("DELETE", spaces + "/site")
            self.assertIn(b"12000 of the 12000 keys", connection.getresponse().read())
        self.limit("--max-delete=10%", of=keys)
        for address in self.member.client, self.agent().address:
            self.assertIn("2000 of the 12000 keys", fetch(address, spaces + "/site/bulk/delete", names[:2000]).text)
        self.assertEqual(self.limits()[0]["bytes"], before)

    def test_a_restored_store_has_the_limits_but_is_not_approved(self):
        self.start_store()
        self.store.put("/config/a", "old")
        self.limit("--max-delete=off", "--max-growth=off", "--max-keys=99")
        saved = self.limits()
        self.ctl("snapshot", "save", "backup")
        self.fill()
        agent = self.agent(prefix(policy="fail-static"))
        self.restore()
        agent.await_rejected_or_denied()
        eventually(lambda: self.limits() == saved)
        eventually(lambda: "replaced" in self.ctl("clients"))
        self.assertIn("replaced_store", self.ctl("put", "/config/a", "new", "--wait-served", code=6))


class Rates(Limited):
    def test_plain_clients_are_told_to_wait_and_the_library_does(self):
        self.start_store()
        self.limit("--max-rate=2")
        for address in self.member.client, self.agent().address:
            plain, library = self.client(address), self.library(address)
            refusal = await_result(lambda: refusal_of(lambda: [plain.put("/config/a", "v") for _ in range(9)]))
            self.assertEqual(refusal.text, "etcdserver: too many requests")
            self.assertIn(int(refusal.trailers["holdfast-retry-after-ms"]), range(1, 501))
            self.assertIn("/config/ is limited to 2 writes", refusal.trailers["holdfast-rate-limit"])
            plain.delete("/config/a")
            for _ in range(5):
                library.put("/config/a", "v", deadline=PATIENCE)

    def test_a_rate_in_bytes_stops_overwrites_and_survives_a_restore(self):
        self.start_store()
        self.assertIn("10 bytes per second", self.limit("--max-byte-rate=10"))
        for is_restored in False, True:
            self.assertRegex(self.ctl("-w", "json", "status"), r'"level": ?1[01]\b')
            plain = self.client(self.member.client)
            plain.put("/config/a", "v" * 100_000)
            refusal = refusal_of(lambda: plain.put("/config/a", "v"))
            self.assertEqual(refusal.text, "etcdserver: too many requests")
            self.assertIn("/config/ is limited to 10 bytes", refusal.trailers["holdfast-rate-limit"])
            self.ctl("put", "/config/a", "v", "--push=urgent")
            plain.delete("/config/a")
            if not is_restored:
                self.ctl("backup", "backup")
                self.restore()
        self.assertIn("no longer limited", self.limit("--max-byte-rate=none"))

    def test_a_put_that_keeps_its_value_is_charged_for_it(self):
        self.start_store()
        plain = self.client(self.member.client)
        plain.put("/config/a", "v" * 100_000)
        self.limit("--max-byte-rate=100")
        body = {"key": base64_of("/config/a"), "ignore_value": True}
        self.assertEqual([fetch(self.member.client, "/v3/kv/put", body).status for _ in range(2)], [200, 429])

    def test_a_share_refers_to_the_disk(self):
        self.start_store()
        self.limit("--max-byte-rate=50%")
        history_bytes = self.limits()[0]["max_bytes_per_second"] * 2 * 16 * 60
        self.assertAlmostEqual(history_bytes, shutil.disk_usage(self.folder).total / 8, delta=2 * 16 * 60)
        for wrong in "", "0", "0%", "101%", "nan%", "%", "fast", "-1":
            self.limit(f"--max-byte-rate={wrong}", code=USAGE)

    def test_doctor_names_limits_that_do_not_protect_the_history(self):
        def problems():
            found = json.loads(self.ctl("-w", "json", "doctor", code=1))["problems"]
            return "\n".join(one["text"] for one in found if one["kind"] == "wide-limits")

        self.start_store()
        self.limit("--max-delete=30%")
        self.assertEqual(problems(), "")
        self.limit("--max-bytes=1M", "--max-rate=100")
        self.assertIn("/config/ have no rate in bytes", problems())
        self.limit("--max-value-bytes=1024G")
        self.assertRegex(problems(), "^member a has room for .* those of /config/$")
        self.limit("--max-byte-rate=1K", of="/conf")
        self.assertEqual(problems(), "")

    def test_a_denied_user_neither_uses_the_rate_nor_sees_or_changes_it(self):
        self.start_store()
        self.limit("--max-rate=1")
        for line in "user add root:r", "user add bob:b", "auth enable":
            self.ctl(*line.split())
        for line in "put /config/a v", "put /config/a v --why=unary", "rule remove /config/ --limits":
            self.assertIn("denied", self.ctl("--user=bob:b", *line.split(), code=REFUSED))
        self.assertNotIn("/config/", self.ctl("--user=bob:b", "rule", "list"))
        self.assertIn('result="admitted"} 0\n', fetch(self.member.client, "/metrics").text)


if __name__ == "__main__":
    main()
