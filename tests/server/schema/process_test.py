#!/usr/bin/env python3
"""Tests schemas on real members, through every way in (G12).

process_test.py BUILD_DIR SOURCE_DIR [TEST...]
(built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)
"""

import base64
import concurrent.futures
import contextlib
import json

from agent.agents import await_result, main, refusal_of
from agent.calls import base64_of, connect, fetch, put_op
from harness.programs import NEW, last_release
from server.rollouts.staged import Staged, holdfast

DIFFERS, USAGE, REFUSED = 1, 2, 5
LIMIT = "/config/limit"
VALUE_OF = "holdfast: schema: the value of"
TYPO = f"{VALUE_OF} '{LIMIT}' does not fit its schema: it must be an integer"
INTEGER = {"type": "integer"}


class Typed(Staged):
    def rule(self, key, *options, code=0, given=""):
        return self.ctl("rule", "set", key, *options, code=code, given=given)

    def schemas(self):
        listed = json.loads(self.ctl(*self.login, "-w", "json", "rule", "list"))["schemas"]
        return {base64.b64decode(one["key"]).decode(): one["schema"] for one in listed}

    def misfit(self, text):
        return self.refused("FAILED_PRECONDITION", text)

    def value(self, key=LIMIT):
        return self.store.get(key).value


class Writes(Typed):
    def test_every_way_in_gets_the_same_error(self):
        self.start_store(3)
        self.store.put(LIMIT, "2000")
        self.rule(LIMIT, "--type=integer")
        revision = self.store.put("/other", "before")
        for address in *(member.client for member in self.members), self.agent().address:
            with self.misfit(TYPO):
                self.client(address).put(LIMIT, "2,500")
            with self.misfit(TYPO):
                self.client(address).put_all({"/other": "after", LIMIT: "2,500"})
            with holdfast.Client(endpoints=[address]) as library, self.assertRaisesRegex(holdfast.Error, TYPO):
                library.put(LIMIT, "2,500")
        self.assertIn(TYPO, fetch(self.member.client, "/v3/kv/put", {"key": base64_of(LIMIT), "value": base64_of("2,500")}).text)
        self.assertIn(TYPO, self.ctl("put", LIMIT, "2,500", "--push=urgent", "--accept", code=REFUSED))
        self.assertEqual(self.store.put("/config/limits", "another key"), revision + 1)

    def test_only_the_branch_that_runs_counts(self):
        self.start_store()
        self.rule("/config/", "--type=integer")
        holds, fails = ({"key": b"/absent", "target": "VERSION", "version": version} for version in (0, 1))
        good, bad = put_op(LIMIT, "1"), put_op(LIMIT, "x")
        self.store.ask("Txn", compare=[holds], success=[good], failure=[bad])
        self.store.ask("Txn", success=[{"request_txn": {"compare": [fails], "success": [bad], "failure": [good]}}])
        with self.misfit(f"{VALUE_OF} '{LIMIT}' does not fit the schema of /config/"):
            self.store.ask("Txn", compare=[fails], success=[good], failure=[{"request_txn": {"success": [bad]}}])

    def test_a_value_must_fit_each_schema_above_it_whatever_its_size(self):
        self.start_store()
        self.rule("/config/", "--type=json")
        self.rule("/config/lists/", "--schema=-", given='{"items": {"maximum": 9}}')
        with holdfast.Client(endpoints=[self.member.client]) as library:
            for count in 1, 700_000:
                library.put("/config/lists/a", json.dumps([0] * count, separators=",:"))
                with self.assertRaisesRegex(holdfast.Error, f"/config/lists/: at /{count}: it must be at most 9"):
                    library.put("/config/lists/a", json.dumps([0] * count + [10], separators=",:"))
        with self.misfit(f"{VALUE_OF} '/config/lists/a' does not fit the schema of /config/: it is not valid JSON"):
            self.store.put("/config/lists/a", "[1,")

    def test_a_required_key_ends_only_with_its_lease_or_an_undo(self):
        self.start_store()
        self.assertIn(f"{LIMIT}: it must exist", self.rule(LIMIT, "--must-exist", code=REFUSED))
        self.rule("/config/", "--must-exist", code=USAGE)
        created = self.store.put(LIMIT, "anything")
        self.rule(LIMIT, "--must-exist")
        self.assertIn("must exist", self.ctl("del", LIMIT, code=REFUSED))
        self.assertIn("must exist", self.ctl("del", "/config/", "--prefix", "--accept", code=REFUSED))
        self.ctl("undo", str(created), "/config/", "--yes")
        self.ctl("del", "/config/", "--prefix")
        self.store.put(LIMIT, "leased", lease=(lease := self.store.lease()))
        self.store.ask("LeaseRevoke", ID=lease)
        self.assertIsNone(self.value())

    def test_a_rollback_returns_to_a_value_that_no_longer_fits(self):
        self.start_store()
        before = self.store.put(LIMIT, "2,500")
        self.store.put(LIMIT, "2500")
        self.rule(LIMIT, "--type=integer")
        self.ctl("rollback", "/config/", "--to", str(before), "--yes")
        self.assertEqual((self.value(), self.schemas()), ("2,500", {LIMIT: INTEGER}))

    def test_writes_of_a_session_take_effect_once_while_the_schema_changes(self):
        self.start_store(3)
        self.rule("/config/", "--type=integer")
        library = self.enterContext(holdfast.Client(endpoints=[member.client for member in self.members]))
        with concurrent.futures.ThreadPoolExecutor(9) as pool:
            changes = pool.submit(lambda: [self.rule("/config/", f"--max={1000 + i}") for i in range(30)])

            def write(key):
                count = 0
                while not changes.done():
                    library.put(key, "1")
                    count += 1
                return count

            keys = [f"/config/{number}" for number in range(8)]
            counts = list(pool.map(write, keys))
            changes.result()
        self.assertEqual([self.store.get(key).body.kvs[0].version for key in keys], counts)

    def test_workers_kv_answers_400(self):
        self.start_store()
        spaces = "/client/v4/accounts/a/storage/kv/namespaces"
        space = json.loads(fetch(self.member.client, spaces, {"title": "site"}).text)["result"]["id"]
        self.rule(f"/kv/data/{space}/", "--type=string")
        for body, status, text in (b"text", 200, b""), (b"\xff", 400, b"not text"), (b"a" * 2_000_000, 400, b"in parts"):
            with contextlib.closing(connect(self.member.client)) as connection:
                connection.request("PUT", f"{spaces}/site/values/a", body)
                response = connection.getresponse()
                self.assertEqual((response.status, text in response.read()), (status, True))


class Rollouts(Typed):
    def test_a_proposal_is_checked_when_it_is_made_and_when_it_is_committed(self):
        self.start_store()
        self.store.put("/config/a", "1")
        self.rule("/config/", "--type=integer", "--steps=1", "--step-time=200ms", "--plain-writes=propose")
        self.rule("/config/a", "--must-exist")
        self.assertIn("does not fit", self.ctl("put", "--staged", "/config/a", "x", code=REFUSED))
        self.assertIn("must exist", self.ctl("del", "--staged", "/config/", "--prefix", code=REFUSED))
        with self.misfit(VALUE_OF):
            self.store.put("/config/a", "x")
        self.propose("100")
        self.rule("/config/", "--max=99")
        self.mirror()
        self.assertIn("it must be at most 99", self.await_state("halted")["outcome"])
        self.assertEqual(self.stored(), "1")

    def test_a_revert_returns_to_a_value_that_no_longer_fits(self):
        self.stage("--steps=1", "--watch-time=1h")
        self.rule("/config/a", "--one-of=new,newer", "--accept")
        self.mirror()
        self.propose("new")
        self.await_state("watching")
        self.ctl("rollout", "halt", "/config/")
        self.assertEqual(self.stored(), "old")


class Rules(Typed):
    def test_a_command_changes_only_what_it_names(self):
        self.start_store()
        self.store.put(LIMIT, "5")
        self.rule(LIMIT, "--type=integer", "--min=1", "--max=10", "--must-exist")
        self.rule(LIMIT, "--max=20")
        self.rule(LIMIT, "--type=integer", "--min=none")
        self.assertEqual(self.schemas(), {LIMIT: {"type": "integer", "maximum": 20, "mustExist": True}})
        self.rule(LIMIT, "--one-of=5, 6")
        self.assertEqual(self.schemas(), {LIMIT: {"type": "string", "enum": ["5", "6"], "mustExist": True}})
        for options in (), ("--max=1",), ("--type=integer", "--min=2", "--max=1"), ("--type=number", "--max=2,500"), ("--one-of=a,,b",), ("--schema=absent",):
            self.rule(LIMIT, *options, code=USAGE)
        self.assertIn("maxItems", self.rule(LIMIT, "--schema=-", given='{"maxitems": 1}', code=USAGE))
        for key in "/", "/accounts/users/", "holdfast/rules/":
            self.rule(key, "--type=json", code=USAGE)
        self.ctl("rule", "remove", LIMIT, "--schema")
        self.assertEqual(self.schemas(), {})
        self.store.delete(LIMIT)

    def test_one_command_sets_all_parts_or_none_if_values_do_not_fit(self):
        self.start_store()
        for first in range(0, 2500, 125):
            self.store.put_all({f"/config/{number:04}": "x" if number % 2 else "1" for number in range(first, first + 125)})
        parts = "/config/", "--type=integer", "--max-keys=3000", "--max-delete=30%", "--steps=1"
        output = self.rule(*parts, code=REFUSED)
        self.assertIn("1250 keys do not fit:\n  /config/0001: it must be an integer\n", output)
        self.assertIn("No prefix", self.ctl("rule", "list"))
        self.assertIn("1250 keys do not fit", self.rule(*parts, "--accept"))
        self.assertRegex(self.ctl("rule", "list"), r"^/config/ is staged.*\n/config/ is limited.*\n/config/ has the schema.*\n$")
        self.ctl("rule", "remove", "/config/", "--staged", "--limits", "--schema")
        self.assertIn("No prefix", self.ctl("rule", "list"))

    def test_only_a_rule_command_with_its_permission_changes_a_schema(self):
        self.start_store()
        self.rule("/config/", "--type=integer")
        record = "holdfast/rules/holdfast/schemas//config/"
        self.assertIn("reserved", self.ctl("del", record, code=REFUSED))
        self.assertIn("reserved", self.ctl("del", "", "--prefix", "--accept", code=REFUSED))
        smuggled = {"schemas": [{"key": base64_of("/a"), "json": "{}"}], "changes": [{"key": base64_of(record), "deleted": True}]}
        self.assertIn("reserved", fetch(self.member.client, "/v3/holdfast/rollout/set-schemas", smuggled).text)
        for user in "root", "ci":
            self.ctl("user", "add", f"{user}:open-sesame-1")
            self.ctl("role", "add", user)
            self.ctl("user", "grant-role", user, user)
        self.ctl("role", "grant-permission", "ci", "readwrite", "/config/app/", "--prefix")
        self.ctl("auth", "enable")
        self.login = ["--user=ci:open-sesame-1"]
        (self.folder / "app.json").write_text('{"limit": "2,500"}')
        self.assertIn("does not fit", self.ctl(*self.login, "apply", "/config/app/", "app.json", "--dry-run", code=REFUSED))
        self.assertIn(record + "app/", self.ctl(*self.login, "rule", "set", "/config/app/", "--type=json", code=REFUSED))
        self.assertIn("permission denied", self.ctl(*self.login, "rule", "set", "/secrets/", "--type=json", code=REFUSED))
        self.assertEqual(self.schemas(), {})

    def test_a_restart_and_a_restore_keep_the_schemas(self):
        self.start_store()
        self.rule(LIMIT, "--type=integer")
        self.ctl("snapshot", "save", "backup")
        for restores in False, True:
            self.member.kill()
            if restores:
                self.member.data = self.folder / "restored"
                self.ctl("snapshot", "restore", "--replace-source", "backup", "--name=a", f"--data-dir={self.member.data}",
                         self.initial_cluster_flag(), f"--initial-advertise-peer-urls={self.member.peer}")
            self.restart_store()
            refusal = await_result(lambda: (one := refusal_of(lambda: self.store.put(LIMIT, "x"))).code != "UNAVAILABLE" and one)
            self.assertIn(TYPO, refusal.text)

    def test_schemas_wait_for_the_last_member_of_the_last_release(self):
        self.new_cluster("abc")
        self.member = self.start_members(NEW, NEW, last_release())[0]
        self.endpoints = self.member.client
        self.assertIn("upgrade and start all members", self.rule(LIMIT, "--type=integer", code=REFUSED))
        self.members[2].stop()
        self.members[2].start(NEW)
        self.rule(LIMIT, "--type=integer")
        self.endpoints = self.members[2].client
        self.assertIn(TYPO, self.ctl("put", LIMIT, "2,500", code=REFUSED))


class Apply(Typed):
    def setUp(self):
        super().setUp()
        self.start_store()
        (self.folder / "source").mkdir()

    def apply(self, values, schemas, *options, code=0):
        for name, text in {**values, "schemas.json": json.dumps(schemas)}.items():
            (self.folder / "source" / name).write_text(text)
        return self.ctl("apply", "/config/", "source", "--schemas=source/schemas.json", "--yes", *options, code=code)

    def test_a_schema_and_its_values_change_in_one_revision(self):
        self.apply({"limit": "2000\n"}, {"limit": INTEGER})
        before = self.store.put("/other", "")
        changed = {"limit": "[2000]", "limit.schema.json": '{"type": "array"}'}, {"limit": "limit.schema.json"}
        self.assertIn('schema  /config/limit: {"type":"array"}', self.apply(*changed, "--dry-run"))
        self.apply(*changed)
        self.assertEqual(self.store.put("/other", ""), before + 2)
        self.assertEqual((self.value(), self.schemas()), ("[2000]", {LIMIT: {"type": "array"}}))
        self.assertEqual(self.ctl("get", "/config/", "--prefix", "--keys-only").split(), [LIMIT])
        self.apply(*changed, "--exit-code")
        self.apply(changed[0], {"limit": {"minItems": 1}}, "--exit-code", "--exclude=*.schema.json", code=DIFFERS)

    def test_each_value_that_does_not_fit_is_named_before_the_write(self):
        self.apply({"limit": "2000", "mode": "fast"}, schemas := {"limit": INTEGER, "mode": {"type": "string", "enum": ["fast"]}})
        for options in (), ("--dry-run",), ("--in-batches",), ("--accept",):
            output = self.apply({"limit": "2,500", "mode": "fsat"}, schemas, *options, code=REFUSED)
            self.assertIn(f'2 keys do not fit:\n  {LIMIT}: it must be an integer\n  /config/mode: it must be "fast"\n', output)
            self.assertNotIn("fsat", output)
        self.assertIn(LIMIT, self.ctl("apply", "/config/", "source", "--dry-run", code=REFUSED))
        self.assertEqual(self.value(), "2000")

    def test_a_new_schema_must_fit_the_values_that_stay(self):
        self.store.put("/config/stray", "x")
        source = {"limit": "1"}, {"": INTEGER}
        self.assertIn("/config/stray: it must be an integer", self.apply(*source, code=REFUSED))
        self.assertEqual(self.schemas(), {})
        self.apply(*source, "--prune")
        self.assertEqual(self.schemas(), {"/config/": INTEGER})

    def test_only_prune_removes_a_schema(self):
        self.apply({"limit": "1", "a": "1"}, {"limit": {"mustExist": True}})
        (self.folder / "source/limit").unlink()
        self.assertIn("it must exist", self.ctl("apply", "/config/", "source", "--prune", "--yes", code=REFUSED))
        self.apply({}, {})
        self.assertEqual(list(self.schemas()), [LIMIT])
        self.apply({}, {}, "--prune")
        self.assertEqual((self.value(), self.schemas()), (None, {}))

    def test_the_schema_comes_before_a_rollout(self):
        self.apply({"a": "1"}, {"a": INTEGER})
        self.rule("/config/", "--steps=1", "--step-time=200ms")
        self.mirror()
        self.apply({"a": "true"}, {"a": {"type": "boolean"}})
        self.assertEqual((self.stored(), self.schemas()), ("true", {"/config/a": {"type": "boolean"}}))

    def test_a_wrong_file_of_schemas_changes_nothing(self):
        (self.folder / "secret.json").write_text('{"title": "hunter2"}')
        for schemas in [], {"a": 1}, {"/config/a": {}}, {"a": "absent.json"}, {"a": "../secret.json"}, {"a": {"tpye": "x"}}:
            self.assertNotIn("hunter2", self.apply({"a": "1"}, schemas, code=USAGE))
        self.assertIsNone(self.stored())


if __name__ == "__main__":
    main()
