#!/usr/bin/env python3
"""Tests what holdfastctl tells a writer about mirrors, with real members and services.

served_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)
"""

import json
import signal
import sys
from pathlib import Path

from ctl.changes_base import Changes, b64
from ctl.shell import ANN, ROOT, USAGE, http, main, read_until
from harness.programs import NEW, last_release
from harness.waiting import eventually

NOT_SERVED = 6
LARGE = "x" * 5000
SOURCE = Path(__file__).resolve().parents[2]
LIBRARY = {"PYTHONPATH": f"{SOURCE}/client/python:{SOURCE}/tests",
           "HOLDFAST_LIBRARY": str(Path(sys.argv[1]).resolve() / "client/libholdfast.so")}


class WithServices(Changes):
    def fill(self, prefix="/c/"):
        for key in [f"old/{i}" for i in range(4)] + list("abcdefgh"):
            revision = self.put(prefix + key, "on")
        self.await_applied(revision, *self.members)

    def service(self, prefix="/c/", client=None, live=None, default=None, **policy):
        """Starts a process with a mirror, by default with guards and on the last member."""
        policy.setdefault("policy", "fail-static")
        options = dict(name="shop", endpoints=[self.members[-1].client], disk_dir="cache",
                       prefixes=[dict(prefix=prefix, startup_wait="60s", **policy)]) | (client or {})
        options_of_live = {} if default is None else {"default": default}
        self.write("service.py", f"import holdfast\nclient = holdfast.Client(**{options!r})\n"
                                 f"live = {live!r} and client.live({live!r}, int, **{options_of_live!r})\n"
                                 "from harness.waiting import eventually\n"
                                 f"eventually(lambda: client.mirror({prefix!r}).status()['link'] == 'live')\n"
                                 "print('ready', flush=True)\ninput()".encode())
        process = self.spawn(f"{sys.executable} -B service.py", LIBRARY, stderr=None)
        read_until(process.stdout.fileno(), "ready\n")
        return process

    def told(self, words, code=0):
        self.ctl(words, code)
        return self.said


class Served(WithServices):
    def test_a_hold_on_another_member_is_told_with_the_command_that_ends_it(self):
        self.serve(3)
        self.fill("/c d/")
        self.service("/c d/")
        self.service("/c d/", {"disk_dir": "other"}, policy="latest")
        self.endpoints = self.members[0].url
        self.assertEqual(self.ctl("del '/c d/old/' --prefix"), "4\n")
        self.assertRegex(self.said, r"1 mirror .*shop at .* held this change back \(guard\): it deletes 4 of 12")
        self.assertEqual(self.ctl("put '/c d/a' off"), "OK\n")
        accept = self.suggested("end the hold", self.said)
        self.assertEqual(self.told("put /other 1"), "")
        self.assertEqual(self.members[-1].metrics()["holdfast_mirrors_holding"], 1)
        self.assertRegex(self.told("put --wait-served '/c d/b' off", NOT_SERVED), "(?s)served by 1 of 2.*is committed")
        self.paste(accept)
        self.assertIn("served by 2 of 2", self.told("del '/c d/b' --wait-served"))
        self.assertEqual(self.members[-1].metrics()["holdfast_mirrors_holding"], 0)

    def test_a_write_that_corrects_the_held_change_causes_no_warning(self):
        self.serve()
        self.fill()
        self.service()
        self.ctl(f"put /c/large {LARGE} --wait-served", NOT_SERVED)
        self.assertEqual(self.told("del /c/large"), "")

    def test_a_revocation_that_waits_behind_a_typo_is_told_at_once(self):
        self.serve()
        self.fill()
        self.put("/c/n", "1")
        self.service(live="/c/n", policy="fail-closed", max_age="1h")
        self.ctl("put /c/n 2 --wait-served")
        self.write("c.json", b'{"n": "typo"}')
        self.assertIn("held this change back (validator)",
                      self.told("apply /c/ c.json --prune --yes", NOT_SERVED))

    def test_the_deletion_of_a_key_that_a_service_needs_is_not_served(self):
        self.serve()
        self.put("/c/n", "1")
        self.service(live="/c/n", policy="latest")
        why = "a new machine cannot start without the deleted key /c/n"
        self.assertIn(why, self.told("del /c/n --wait-served", NOT_SERVED))
        self.assertIn(f"({why})", self.ctl("clients"))
        self.assertIn("served by 1 of 1", self.told("put /c/n 2 --wait-served"))

    def test_the_deletion_of_a_live_value_causes_a_warning(self) -> None:
        self.serve(3)
        self.fill()
        for key in ("/c/needed", "/c/x/limit"):
            self.put(key, "1")
        self.service(live="/c/needed", policy="latest")
        self.service(live="/c/x/limit", default=7, policy="latest")
        self.service(live="/c/x/absent", default=7, policy="latest")
        self.endpoints = self.members[-1].url  # The command skips other members if they are slow.
        self.assertIn("served by 3 of 3", self.told("put /c/needed 2 --wait-served"))
        self.assertEqual(self.told("del /c/a") + self.told("put /c/needed 3"), "")
        self.assertEqual(self.ctl("del /c/needed"), "1\n")
        self.assertRegex(self.said, r"^holdfastctl: warning: .*\(shop at .* cannot start .* key /c/needed.*\n$")
        self.assertEqual(self.told("del /c/needed"), "")
        self.assertEqual(self.told("del /c/x/ --prefix"), "", "it has a default")
        self.ctl("put /c/needed 4 --wait-served")
        deletion = self.json("del /c/needed")
        query = json.dumps({"write": {"ranges": [{"key": b64("/c/needed"), "deletes": True}], "deleted_keys": 1,
                                      "revision": deletion["header"]["revision"], "prompt": True}})
        eventually(lambda: b64("/c/needed") in str(http(self.members[0].url, "POST", "/v3/holdfast/overview", query)),
                   "the key in another member's response")

    def test_only_root_learns_which_service_has_a_live_value(self) -> None:
        self.serve()
        self.enable()
        self.ctl(f"{ROOT} role grant-permission app write blind/ --prefix")
        for key in ("app/n", "blind/n"):
            self.ctl(f"{ROOT} put {key} 1")
            self.service(key[:-1], {"credentials": {"user": "root", "password": "sesame-r"}}, live=key, policy="latest")
            self.ctl(f"{ROOT} put {key} 2 --wait-served")
        self.assertIn("a connected service cannot start on a new machine without the deleted key app/n", self.told(f"{ANN} del app/n"))
        self.assertEqual(self.told(f"{ANN} del blind/ --prefix"), "")

    def test_mirrors_without_guards_cause_no_warning(self):
        self.serve()
        self.fill()
        self.write("c.json", b'{"a": "1"}')
        self.assertIn("--accept", self.ctl("apply /c/ c.json --prune --dry-run"))
        self.service(policy="latest")
        self.assertNotIn("accept", self.ctl("apply /c/ c.json --prune --yes") + self.said)
        self.assertEqual(self.told(f"put /c/large {LARGE}"), "")
        self.assertIn("served by 1 of 1", self.told("apply /c/ c.json --yes --wait-served"))

    def test_apply_tells_of_a_hold_and_waits_for_its_own_approval(self):
        self.serve()
        self.fill()
        self.service()
        self.write("c.json", json.dumps({f"k{i}": "x" * 50 for i in range(200)}).encode())
        self.assertIn("it grows the data", self.told("apply /c/ c.json --yes", NOT_SERVED))
        self.assertIn("served by 1 of 1", self.told("apply /c/ c.json --yes --accept --wait-served"))

    def test_accept_is_not_advised_where_it_does_not_help(self):
        self.serve()
        self.fill()
        self.service(ignore_accept=True)
        self.service(client={"disk_dir": "other"}, policy="latest", max_bytes=1000)
        self.ctl("put /c/a 1 --wait-served")
        self.assertRegex(self.told(f"put /c/large {LARGE}"), r"(?s)\(guard\).*\(size\)")
        self.assertNotIn("holdfastctl accept", self.said)

    def test_silent_mirrors_and_members_are_not_taken_for_served(self):
        self.serve(3)
        self.fill()
        service = self.service()
        service.send_signal(signal.SIGSTOP)
        self.assertIn("served by 0 of 1", self.told("put /c/a 1 --wait-served=1s", NOT_SERVED))
        service.send_signal(signal.SIGCONT)
        self.assertIn("served by 1 of 1", self.told("put /c/a 2 --wait-served"))
        service.kill()
        self.assertIn("served by 0 of 0", self.told("put /c/a 3 --wait-served"))
        follower = next(one for one in self.members if one.status()["leader"] != one.status()["header"]["member_id"])
        self.endpoints = ",".join(one.url for one in self.members if one is not follower)
        follower.signal(signal.SIGSTOP)
        self.assertEqual(self.told("put /c/a 4"), "")
        self.assertIn(f"member {follower.name}: it did not respond", self.told("put /c/a 5 --wait-served=1s", NOT_SERVED))

    def test_an_override_or_a_proposal_is_not_served(self):
        self.serve()
        self.fill()
        (self.folder / "cache").mkdir()
        self.ctl("cache override cache --prefix /c/ --put /c/a=mine --note test")
        self.service()
        self.assertIn("an override", self.told("put /c/a 1 --wait-served", NOT_SERVED))
        self.ctl("rule set /s/ --staged")
        self.assertIn("is proposed", self.told("put /s/a 1 --staged --no-wait --wait-served", NOT_SERVED))

    def test_through_an_agent_and_without_a_disk_cache(self):
        self.serve(3)
        self.fill()
        agent = self.address()
        self.write("agent.json", json.dumps({"endpoints": self.endpoints.split(","), "listen": [{"address": agent}],
                                             "disk_dir": "agent", "prefixes": [{"prefix": "/c/"}]}).encode())
        self.spawn("holdfast-agent --config agent.json")
        service = self.service(client={"endpoints": [agent], "disk_dir": "agent.json/cache"})
        eventually(lambda: "(no disk cache)" in self.ctl("clients"), "the service's first report")
        # The limit is below the time between two regular reports.
        self.assertIn("served by 2 of 2", self.told(f"--endpoints {agent} put /c/a 1 --wait-served=12s"))
        self.assertEqual([one["name"] for one in self.json("clients")["clients"] if one["prefixes"][0].get("disk_failing")], ["shop"])
        service.kill()
        self.assertIn("served by 1 of 1", self.told("put /c/a 2 --wait-served=12s"))

    def test_an_agent_with_files_serves_a_write_once_its_reload_has_succeeded(self):
        self.serve(1)
        self.fill()
        files = {"directory": str(self.folder / "files"), "reload_delay": "2s",
                 "reload": ["/bin/sh", "-c", 'cp "$0/a" "$0/../loaded" && ! grep -q bad "$0/a"', "{}"]}
        self.write("agent.json", json.dumps({"endpoints": self.endpoints.split(","), "listen": [{"address": self.address()}],
                                             "disk_dir": "agent", "prefixes": [{"prefix": "/c/", "files": files}]}).encode())
        self.spawn("holdfast-agent --config agent.json")
        eventually((self.folder / "loaded").exists, "the first reload")
        self.assertIn("served by 1 of 1", self.told("put /c/a good --wait-served"))
        self.assertEqual((self.folder / "loaded").read_text(), "good")
        self.assertIn("the reload command", self.told("put /c/a bad --wait-served", NOT_SERVED))

    def test_a_user_learns_nothing_of_keys_that_it_may_not_read(self):
        self.serve(program="holdfastd --audit-log audit")
        self.enable()
        self.service("ap", {"credentials": {"user": "root", "password": "sesame-r"}})
        self.assertIn("1 mirror held this change back (guard)\n", self.told(f"{ANN} put app/k {LARGE} --wait-served", NOT_SERVED))
        self.ctl(f"{ROOT} role grant-permission app read ap --prefix")
        self.assertRegex(self.told(f"{ANN} put app/j 1"), "1 mirror of ap held .* it grows")
        token = self.ctl(f"{ANN} auth token").strip()
        self.assertNotIn("denied", (self.folder / "audit").read_text().lower())
        query = json.dumps({"write": {"ranges": [{"key": b64("other")}], "revision": 1}})
        self.assertEqual(http(self.endpoints, "POST", "/v3/holdfast/overview", query, {"Authorization": token})[0], 403)

    def test_etcd_and_wrong_usage(self):
        self.serve(program="etcd")
        self.assertEqual(self.told("put k v") + self.told("del k"), "")
        self.assertIn("the write is committed", self.told("put k v --wait-served", NOT_SERVED))
        self.ctl("put k v --wait-served=soon", USAGE)


class Verdicts(WithServices):
    """Tests the commands that wait for the readers by default."""

    def apply(self, values, code=0, options="", prefix="/c/"):
        self.write("c.json", json.dumps(values).encode())
        return self.told(f"apply {prefix} c.json --yes {options}", code)

    def reader(self, prefix="/c/", login="", **options):
        """Starts a service that parses the key n, and waits until the members count it."""
        self.ctl(f"{login} put {options.setdefault('live', '/c/n')} 1")
        service = self.service(prefix, **{"policy": "latest"} | options)
        self.ctl(f"{login} put {options['live']} 1 --wait-served")
        return service

    def test_apply_fails_only_for_its_own_keys(self):
        self.serve(3)
        self.reader()
        eventually(lambda: self.members[-1].identity().get("level", 0) > 10, "a version at which members pass on keys")
        self.endpoints = self.members[0].url
        self.assertNotIn("holdfastctl:", self.apply({"n": "2", "m": "a"}))
        said = self.apply({"n": "2,500", "m": "b"}, NOT_SERVED)
        self.assertRegex(said, r"(?s)shop at .* \(validator\) because of the key /c/n;.*is committed, but")
        self.assertNotIn("2,500", said)
        self.assertEqual(self.held("/c/")["n"], b"2,500")
        self.assertIn("2,500", self.apply({"n": "2,500", "m": "b"}, NOT_SERVED, "--show-secrets"), "a second run")
        self.assertNotIn("mirror", self.apply({"n": "x"}, 0, "--dry-run"))
        for values in ({"n": "2,500", "m": "c"}, {"m": "c"}):
            self.assertRegex(self.apply(values), "(?s)because of the key /c/n.*none of its keys")
        self.write("c.json", b'{"n": "2.500"}')
        self.assertTrue(json.loads(self.ctl("-w json apply /c/ c.json --yes", NOT_SERVED).splitlines()[0])["changed"])
        self.assertNotIn("holdfastctl:", self.apply({"n": "2500"}))

    def test_a_process_that_began_with_its_default_blames_no_other_key(self):
        self.serve()
        self.put("/c/n", "typo")
        self.service(live="/c/n", default=7, policy="latest")
        self.assertNotIn("mirrors reject it", self.apply({"m": "a"}))

    def test_a_hold_that_names_no_key_is_due_to_the_change_that_began_it(self):
        self.serve()
        self.fill()
        self.reader(policy="fail-static")
        self.assertIn("(guard): it grows", self.apply({"large": LARGE}, NOT_SERVED))
        self.assertIn("none of its keys", self.apply({"a": "off"}))
        self.assertNotIn("held", self.apply({"large": LARGE}, 0, "--accept"))

    def test_many_keys_and_batches(self):
        self.serve()
        self.reader()
        around = {f"{letter}{i}": "1" for letter in "az" for i in range(100)}
        self.ctl("put /c/n typo --wait-served", NOT_SERVED)
        for _ in ("changes the keys", "finds them unchanged"):
            self.assertIn("none of its keys", self.apply(around))
        large = {key: "x" * 8000 for key in around} | {"n": "other typo"}
        self.write("c.json", json.dumps(large).encode())
        self.assertIn("batches, from revision", self.ctl("apply /c/ c.json --yes --in-batches", NOT_SERVED))
        self.apply(large, NOT_SERVED, "--in-batches")

    def test_a_user_who_has_only_a_part_of_the_mirrored_prefix(self):
        self.serve()
        self.enable()
        self.reader("ap", ROOT, live="app/n", client={"credentials": {"user": "root", "password": "sesame-r"}})
        self.assertIn("1 mirror held this change back (validator) because of the key app/n\n",
                      self.apply({"n": "typo"}, NOT_SERVED, ANN, "app/"))
        revision = self.json(f"{ANN} get app/n")["header"]["revision"]
        self.assertIn("served by 1 of 1", self.told(f"{ANN} undo {revision} --yes --wait-served"))
        self.reader("ap", ROOT, live="apx", client={"credentials": {"user": "root", "password": "sesame-r"}, "disk_dir": "x"})
        self.ctl(f"{ROOT} put apx typo --wait-served", NOT_SERVED)
        self.assertIn("1 mirror held this change back (validator)\n", self.apply({"n": "2"}, 0, ANN, "app/"))

    def test_a_staged_change_is_judged_after_its_commit(self):
        self.serve()
        self.ctl("put /c/n 1")
        self.ctl("rule set /c/ --staged --steps check=any:1 --watch-time 1s")
        self.spawn("holdfastctl canary /c/ --label check=any --check true", {"HOLDFAST_ENDPOINTS": self.endpoints})
        service = self.service(policy="latest")
        self.assertNotIn("warning", self.apply({"n": "2"}))
        service.send_signal(signal.SIGSTOP)
        self.assertIn("did not confirm", self.apply({"n": "3"}))
        self.assertNotIn("warning", self.apply({"n": "4"}, 0, "--no-wait"))

    def test_undo_and_rollback_report_a_rejection_and_succeed(self):
        self.serve()
        self.reader()
        typo = self.put("/c/n", "typo")
        fix = self.put("/c/n", "2")
        self.assertIn("because of the key /c/n", self.told(f"undo {fix} --yes"))
        self.assertIn("served by 0 of 1", self.told(f"rollback /c/ --to {typo} --yes --wait-served", NOT_SERVED))
        self.assertNotIn("holdfastctl:", self.told(f"rollback /c/ --to {fix} --yes"))
        self.assertIn("served by 0 of 0", self.told(f"undo {self.put('/other', '1')} --yes --wait-served"))
        self.ctl("rollback /c/ --abandon --wait-served", USAGE)

    def test_a_mirror_that_has_yet_to_reconnect_is_not_overlooked(self):
        self.serve()
        service = self.reader()
        service.send_signal(signal.SIGSTOP)
        self.members[0].kill()
        self.members[0].start()
        self.assertIn("yet to reconnect", self.apply({"n": "2"}))
        self.assertRegex(self.apply({"n": "3"}, NOT_SERVED, "--wait-served=1s"), "(?s)0 of 0 known.*yet to reconnect")
        self.assertIn("yet to reconnect", self.ctl("doctor -w json", 1))
        service.send_signal(signal.SIGCONT)
        self.assertIn("because of the key /c/n", self.apply({"n": "typo"}, NOT_SERVED, "--wait-served"))
        self.assertIn("served by 1 of 1 connected", self.apply({"n": "4"}, 0, "--wait-served"))

    def test_silent_mirrors_and_members_fail_nothing(self):
        self.serve(3)
        self.members.sort(key=lambda one: one.status()["leader"] == one.status()["header"]["member_id"])
        self.endpoints = self.members[-1].url
        self.reader().send_signal(signal.SIGSTOP)
        self.members[0].signal(signal.SIGSTOP)
        silent = f"member {self.members[0].name}: it did not respond"
        self.assertRegex(self.apply({"n": "typo"}), f"(?s)did not confirm.*{silent}")
        self.assertIn("did not confirm", self.told(f"undo {self.revision()} --yes"))
        self.ctl("user add bob --no-password")
        self.assertIn(silent, self.told("auth end-tokens bob"))
        self.assertIn(silent, self.told("user delete bob --wait-served=1s", NOT_SERVED))
        self.assertEqual(self.ctl("user list"), "")

    def test_apply_through_an_agent(self):
        self.serve()
        agent = self.address()
        self.write("agent.json", json.dumps({"endpoints": [self.endpoints], "listen": [{"address": agent}],
                                             "disk_dir": "agent", "prefixes": [{"prefix": "/c/"}]}).encode())
        self.spawn("holdfast-agent --config agent.json")
        self.reader(client={"endpoints": [agent]})
        eventually(lambda: "served by 2 of 2" in self.told("put /c/n 1 --wait-served"), "both mirrors")
        self.assertIn("the key /c/n", self.apply({"n": "typo"}, NOT_SERVED, f"--endpoints {agent}"))

    def test_revocations_of_accounts_wait_and_record_their_reason(self):
        self.serve()
        self.ctl("accounts add bob --no-password --scopes a")
        key, signer = (self.json(f"accounts {words}")["id"] for words in ("key bob", "signer"))
        service = self.service("/accounts/", policy="latest")
        self.ctl("put /accounts/removed/users/nobody '' --wait-served")
        for words in ("password bob --no-password", "scopes bob --scopes ''", "end-sessions bob", "disable bob",
                      f"remove-key -- {key}", "signer --after 0 --keep 0", f"remove-signer -- {signer}", "remove bob"):
            name, rest = words.split(maxsplit=1)
            self.assertIn("served by 1 of 1", self.told(f"accounts {name} --wait-served --why 'for {name}' {rest}"))
            self.assertIn(f"why: for {name}\n", self.ctl("history /accounts/ --limit 1"))
        service.send_signal(signal.SIGSTOP)
        self.ctl("accounts add cyd --no-password")
        self.assertEqual(self.said, "")
        self.assertIn("did not confirm", self.told("accounts disable cyd"))
        self.ctl("accounts remove cyd --wait-served=1s", NOT_SERVED)

    def test_revocations_of_users_wait_for_the_members_and_log_their_reason(self):
        self.serve(3, program="holdfastd --audit-log audit")
        self.enable()
        commands = {"role grant-permission app read app/ --prefix": "RoleGrantPermission",
                    "role revoke-permission app app/ --prefix": "RoleRevokePermission",
                    "user revoke-role ann app": "UserRevokeRole", "role delete app": "RoleDelete",
                    "auth end-tokens ann": "EndTokens", "user delete ann": "UserDelete",
                    "user passwd root --new-user-password sesame-new": "UserChangePassword"}
        for words, call in commands.items():
            self.assertEqual(self.told(f"{ROOT} {words} --wait-served --why 'for {call}'"),
                             "holdfastctl: enforced by 3 of 3 members\n")

        def logged():
            lines = (self.folder / "audit").read_text().split("\n")[:-1]
            return {one["call"].split("/")[1]: one["why"] for one in map(json.loads, lines) if "why" in one}
        eventually(lambda: logged() == {call: f"for {call}" for call in commands.values()}, "the reasons")

    def test_a_reason_is_logged_without_an_audit_log(self):
        member, = self.start_cluster("a")
        self.endpoints = member.url
        self.ctl("user add bob --no-password")
        self.assertEqual(self.told("user delete bob --why 'has left'"), "")
        member.await_log('name="bob" why="has left"')

    def test_a_member_of_the_last_release_confirms_no_revocation(self):
        old, new, _ = self.found(last_release(), NEW, NEW)
        for member in (old, new):
            self.endpoints = member.url
            self.ctl("role add app")
            self.assertRegex(self.told("role delete app --wait-served --why unused", NOT_SERVED),
                             "(?s)may not be recorded.*unknown which members")

    def test_revocations_at_etcd(self):
        self.serve(program="etcd")
        self.ctl("accounts add bob --no-password")
        self.assertEqual(self.told("accounts disable bob"), "")
        for role in "abc":
            self.ctl(f"role add {role}")
        self.assertEqual(self.told("role delete a"), "")
        self.assertIn("the reason may not be recorded", self.told("role delete b --why unused"))
        self.assertIn("the write is committed", self.told("role delete c --wait-served", NOT_SERVED))


if __name__ == "__main__":
    main()
