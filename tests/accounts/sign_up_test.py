#!/usr/bin/env python3
"""Tests the writes of accounts through Python, the agent and holdfastctl, against real members.

$SIGN_UPS and $FLOOD_KEYS enlarge the tests of logins at other workers.

sign_up_test.py BUILD_DIR SOURCE_DIR [TEST...]
(built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)
"""

import contextlib
import json
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from agent.agents import main, prefix, run
from agent.calls import connect, fetch
from harness.waiting import eventually
from server.rollouts.staged import PYTHON_CLIENT, Staged, holdfast

SIGN_UPS = int(os.environ.get("SIGN_UPS", 200))
FLOOD_KEYS = int(os.environ.get("FLOOD_KEYS", 3000))
PREFIXES = [prefix("/accounts/", policy="fail-closed", max_age="24h"), prefix("/accounts-signing/")]
TOKEN = "0123456789abcdef0123456789abcdef"
BOTH = ["sessions", "account-writes"]
# Each line of its input is a method of Accounts with its arguments, and gets one line in response.
WORKER = """
import json, sys, holdfast
accounts = holdfast.Accounts(holdfast.Client(**json.loads(sys.argv[1])), "/accounts/")
accounts.log_in = lambda *given: accounts.issue_session(accounts.check_password(*given), 60)
for line in sys.stdin:
    method, arguments, options = json.loads(line)
    try:
        print(getattr(accounts, method)(*arguments, **options), flush=True)
    except holdfast.Error as error:
        print("refused:", error, flush=True)
"""


class WithSigner(Staged):
    size = 1

    def setUp(self):
        super().setUp()
        self.start_store(self.size)
        self.ctl("accounts", "signer")

    def settings(self, endpoint):
        return {"endpoints": [endpoint], "prefixes": PREFIXES,
                "disk_dir": str(self.folder / next(self._names))}

    def open_accounts(self):
        client = self.enterContext(holdfast.Client(**self.settings(self.member.client)))
        eventually(lambda: client.mirror("/accounts/").status()["fresh"].proof == "proven")
        return holdfast.Accounts(client, "/accounts/")

    def assert_fails(self, code, call, *arguments, **options):
        with self.assertRaises(holdfast.Error) as caught:
            call(*arguments, **options)
        self.assertEqual(caught.exception.code, code, caught.exception)
        self.assertFalse(caught.exception.maybe_committed)


class Python(WithSigner):
    def test_the_life_cycle_of_a_user(self):
        accounts = self.open_accounts()
        accounts.add_user("zoë", "first", scopes=["read", "write"], fresh_scopes=("admin",),
                          fields={"email": "zoë@example.com", "plan": None}, cost=4, why="a test")
        self.assertIn("a test", self.ctl("history", "/accounts/"))
        self.assert_fails("ALREADY_EXISTS", accounts.add_user, "zoë", "other", cost=4)
        self.assert_fails("UNAUTHENTICATED", accounts.change_password, "zoë", "x", "y", cost=4)
        accounts.change_password("zoë", "first", "second", cost=4)
        accounts.set_scopes("zoë", fresh_scopes=[])
        accounts.set_fields("zoë", {"email": None, "plan": "gold"})
        who = accounts.check_password("zoë", "second")
        self.assertEqual((who.scopes, who.fields), (["read", "write"], {"plan": "gold"}))
        key = accounts.create_api_key("zoë", scopes=["read"], life=60, note="deploys")
        by_key = accounts.check_api_key(key)
        self.assertEqual((by_key.scopes, by_key.fields), (["read"], {"plan": "gold"}))
        self.assertIsNotNone(by_key.expires)
        session = accounts.issue_session(who, 60)
        accounts.end_sessions("zoë")
        self.assert_fails("UNAUTHENTICATED", accounts.check_session, session)
        accounts.disable_user("zoë")
        accounts.reset_password("zoë", "third", cost=4)
        self.assert_fails("UNAUTHENTICATED", accounts.check_password, "zoë", "third")
        accounts.enable_user("zoë")
        accounts.check_password("zoë", "third")
        accounts.remove_api_key("zoë", key.split(".")[0])
        self.assert_fails("UNAUTHENTICATED", accounts.check_api_key, key)
        accounts.remove_user("zoë")
        self.assert_fails("NOT_FOUND", accounts.disable_user, "zoë")
        self.assertIn("users: 0, API keys: 0, signers: 1, bad records: 0",
                      self.ctl("accounts", "check"))

    def test_what_a_visitor_types_is_an_error_and_a_wrong_type_is_not(self):
        accounts = self.open_accounts()
        for text in ("a\0b", "\udc80"):
            self.assert_fails("INVALID_ARGUMENT", accounts.add_user, text, "x", cost=4)
            self.assert_fails("INVALID_ARGUMENT", accounts.add_user, "ann", "x", cost=4,
                              fields={"email": text})
        self.assert_fails("INVALID_ARGUMENT", accounts.add_user, "ann")
        accounts.add_user("ann", no_password=True)
        self.assert_fails("INVALID_ARGUMENT", accounts.create_api_key, "ann", life=0)
        for wrong in ({"scopes": "read"}, {"fields": {"age": 3}}, {"fields": ["a"]}):
            self.assertRaises(TypeError, accounts.add_user, "bob", "x", **wrong)

    def test_without_a_member_writes_fail_and_checks_go_on(self):
        accounts = self.open_accounts()
        accounts.add_user("ann", "first", cost=4)
        self.kill_store()
        self.assert_fails("UNAVAILABLE", accounts.disable_user, "ann", deadline=0.3)
        self.assert_fails("UNAVAILABLE", accounts.add_user, "bob", "x", cost=4, deadline=0.3)
        accounts.check_password("ann", "first")

    def test_a_staged_prefix_delays_no_write(self):
        self.ctl("rule", "set", "/app/", "--staged", "--step-time=1h")
        settings = self.settings(self.member.client) | {"prefixes": [prefix("/app/accounts/")]}
        client = self.enterContext(holdfast.Client(**settings))
        accounts = holdfast.Accounts(client, "/app/accounts/")
        accounts.add_user("ann", "first", cost=4)
        accounts.check_api_key(accounts.create_api_key("ann"))
        accounts.remove_user("ann")

    def test_an_operator_sees_and_changes_fields(self):
        self.ctl("accounts", "add", "ann", "--no-password", "--field", "a=x=1", "--field=b=")
        self.ctl("accounts", "fields", "ann", "--field", "c=é", "--remove-field", "b")
        for words in (["show", "ann"], ["list"]):
            shown = json.loads(self.ctl("accounts", *words, "-w", "json"))
            self.assertEqual(shown["users"][0]["fields"], {"a": "x=1", "c": "é"})
        for wrong in ([], ["--field=a"], ["--remove-field=a=1"], ["--field=a=1", "--field=a=2"]):
            self.ctl("accounts", "fields", "ann", *wrong, code=2)
        self.ctl("del", "/accounts/users/ann", "--accept")
        self.assertIn("/accounts/fields/ann", self.ctl("accounts", "check", code=5))

    def test_a_mistaken_deletion_of_fields_is_undone_but_a_change_is_not_rolled_back(self):
        accounts = self.open_accounts()
        accounts.add_user("ann", "first", fields={"plan": "gold"}, cost=4)
        accounts.set_fields("ann", {"plan": "free"})
        before = self.store.get("/accounts/fields/ann").revision - 1
        self.ctl("del", "/accounts/", "--prefix", "--accept")
        self.ctl("undo", str(self.store.get("/accounts/fields/ann").revision), "--yes")
        self.assertEqual(accounts.check_password("ann", "first").fields, {"plan": "free"})
        skipped = run("holdfastctl", "--endpoints", self.member.client, "rollback", "/accounts/",
                      f"--to={before}", "--yes")
        self.assertIn("earlier fields come back", skipped.stdout + skipped.stderr)
        self.assertEqual(accounts.check_password("ann", "first").fields, {"plan": "free"})


class Http(WithSigner):
    def setUp(self):
        super().setUp()
        self.token_file = self.folder / "token"
        self.token_file.write_text(TOKEN + "\r\n", "utf-8-sig")
        self.subject = self.new_agent(*PREFIXES)
        self.granted = self.subject.listen(grants=BOTH, token_file=str(self.token_file))
        self.sessions = self.subject.listen(serves="logins", grants=["sessions"],
                                            token_file=str(self.token_file))
        self.subject.start().await_store()

    def call(self, path, expected=200, **body):
        response = fetch(self.granted, path, body, Authorization="Bearer " + TOKEN)
        self.assertEqual(response.status, expected, response.text)
        return response.json

    def write(self, call, expected=200, name="ann", **body):
        return self.call("/accounts/" + call, expected, name=name, **body)

    def check(self, credential):
        return fetch(self.subject.address, "/login/check", Authorization="Bearer " + credential)

    def test_the_life_cycle_of_a_user(self):
        self.write("add-user", password="first", scopes=["read", "write"], fields={"a": "é"}, cost=4)
        self.write("add-user", 409, password="other", cost=4)
        login = self.call("/login/session", name="ann", password="first", scopes=["read", "root"],
                          life="30d")
        self.assertEqual((login["user"], login["scopes"], login["fields"]),
                         ("ann", ["read"], {"a": "é"}))
        self.assertEqual(self.call("/login/session", session=login["session"], life="30d")["expires"],
                         login["expires"])
        self.write("set-fields", fields={"a": None, "b": "2"})
        self.assertEqual(self.check(login["session"]).json["fields"], {"b": "2"})
        self.write("change-password", 401, old_password="guess", new_password="second", cost=4)
        self.write("change-password", old_password="first", new_password="second", cost=4)
        self.assertEqual(self.check(login["session"]).status, 401)
        self.write("create-api-key", 412, scopes=["root"])
        key = self.write("create-api-key", life="1h")
        self.write("set-scopes", scopes=["write"])
        session = self.call("/login/session", api_key=key["key"])["session"]
        self.assertEqual(self.check(session).json["scopes"], ["write"])
        self.write("end-sessions")
        self.assertEqual(self.check(session).status, 401)
        self.write("disable-user", why="abuse")
        self.write("reset-password", new_password="third", cost=4)
        self.call("/login/session", 401, name="ann", password="third")
        self.write("enable-user")
        self.call("/login/session", name="ann", password="third")
        self.write("remove-api-key", 404, name="bob", id=key["id"])
        self.write("remove-api-key", id=key["id"])
        self.assertEqual(self.check(key["key"]).status, 401)
        self.write("remove-user")
        self.write("remove-user", 404)
        self.assertNotRegex(self.subject.log, f"first|second|third|{TOKEN}")

    def test_only_named_callers_write_and_get_sessions(self):
        user, right = {"name": "ann", "password": "x"}, {"Authorization": "Bearer " + TOKEN}
        for address, headers in [(self.subject.address, right), (self.granted, {}),
                                 (self.granted, {"Authorization": f"Bearer {TOKEN}0"}),
                                 (self.granted, {"Authorization": "Bearer "}),
                                 (self.granted, right | {"Origin": "https://app.example"})]:
            for path in ("/accounts/add-user", "/login/session"):
                self.assertEqual(fetch(address, path, user, **headers).status, 403, headers)
        self.assertEqual(fetch(self.sessions, "/accounts/add-user", user, **right).status, 403)
        self.assertEqual(fetch(self.sessions, "/login/session", user, **right).status, 401)
        self.assertEqual(fetch(self.granted, "/accounts/add-user", **right).status, 405)
        self.assertEqual(self.store.get("/accounts/users/").values, {})
        self.token_file.write_text("short")
        self.assertIn("at least 22", self.subject.try_reload())

    def test_a_socket_admits_only_its_users(self):
        sockets = [self.subject.listen(address=f"unix:{self.folder}/{user}.sock", grants=BOTH,
                                       allow_users=[user]) for user in (os.getuid(), 12345)]
        self.subject.reload()
        self.assertEqual([fetch(one, "/accounts/add-user", {"name": "ann", "no_password": True}).status
                          for one in sockets[::-1]], [403, 200])

    def test_a_bad_request_names_its_cause_and_no_secret(self):
        for path, body, why in [
                ("/accounts/add-user", {"name": "ann"}, '"password" is missing'),
                ("/accounts/add-user", {"name": "ann", "pasword": "sesame"}, 'mean "password"'),
                ("/accounts/add-user", {"name": "ann", "password": "sesame" * 20}, "72"),
                ("/accounts/add-user", {"name": "ann", "password": "sesame", "cost": 2**33}, "cost"),
                ("/accounts/add-user", {"name": "ann", "password": "sesame", "fields": {"a": 1}},
                 "only strings"),
                ("/accounts/add-user", {"name": "x" * 20_000, "password": "sesame"}, "limit"),
                ("/accounts/create-api-key", {"name": "ann", "life": "soon"}, "duration"),
                ("/accounts/disable-user?name=ann", {"name": "ann"}, "no query"),
                ("/login/session", {"password": "sesame"}, "needed"),
                ("/login/session", {"api_key": "sesame", "session": "sesame"}, "needed")]:
            error = self.call(path, 400, **body)["error"]
            self.assertIn(why, error)
            self.assertNotIn("sesame", error)
        self.assertIn("add-user", self.write("add", 404)["error"])
        with contextlib.closing(connect(self.granted)) as connection:
            connection.request("POST", "/login/session", "name=ann&password=sesame",
                               {"Authorization": "Bearer " + TOKEN})
            response = connection.getresponse()
            self.assertEqual((response.status, b"sesame" in response.read()), (400, False))

    def test_every_call_with_a_password_shares_the_limit_on_guesses(self):
        self.write("add-user", password="first", cost=4)
        for number in range(5):
            self.call("/login/session", 401, name="ann", password=f"a{number}")
            self.write("change-password", 401, old_password=f"b{number}", new_password="x")
        self.write("change-password", 429, old_password="first", new_password="x")
        self.call("/login/session", 429, name="ann", password="first")

    def test_without_a_member_writes_fail_and_logins_go_on(self):
        self.write("add-user", password="first", cost=4)
        self.kill_store()
        self.await_no_member(self.subject.client())
        self.assertEqual(self.write("disable-user", 503)["code"], "UNAVAILABLE")
        session = self.call("/login/session", name="ann", password="first")["session"]
        self.assertEqual(self.check(session).status, 200)


class OtherWorkers(WithSigner):
    size = 3

    def worker(self, endpoint):
        process = self.run_program([sys.executable, "-Bc", WORKER, json.dumps(self.settings(endpoint))],
                                   PYTHON_CLIENT)

        def call(method, *arguments, **options):
            print(json.dumps([method, arguments, options]), file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        # It says so only with fresh data.
        eventually(lambda: "no such" in call("check_api_key", "none." + "x" * 22))
        return call

    def test_a_login_right_after_its_write_succeeds_at_another_worker(self):
        behind_agent = self.agent(*PREFIXES).address
        workers = [self.worker(one) for one in [*(m.client for m in self.members), behind_agent]]
        workers[0]("add_user", "first", "x", cost=4)  # Unknown names then cost as little.
        refused = []
        for number in range(SIGN_UPS):
            writer, other = self.random.sample(workers, 2)
            name = f"user-{number}"
            results = [writer("add_user", name, "old", cost=4), other("log_in", name, "old")]
            if number % 10 == 0:
                results += [writer("change_password", name, "old", "new", cost=4),
                            other("check_session", writer("log_in", name, "new")),
                            other("check_api_key", writer("create_api_key", name))]
            refused += [one for one in results if one.startswith("refused") or not one]
        self.assertEqual(refused, [])

    def test_a_refusal_comes_although_all_members_are_silent(self):
        worker, subject = self.worker(self.member.client), self.agent(*PREFIXES)
        accounts = self.open_accounts()
        accounts.add_user("ann", no_password=True)
        known = accounts.create_api_key("ann")

        def at_agent(key):
            return fetch(subject.address, "/login/check", Authorization="Bearer " + key).status

        self.assertEqual((worker("check_api_key", known), at_agent(known)), ("<ann, scopes []>", 200))
        for member in self.members:
            member.signal(signal.SIGSTOP)
        with ThreadPoolExecutor(4) as pool:
            unknown = [pool.submit(at_agent, "none." + "x" * 22) for _ in range(4)]
            self.assertEqual(at_agent(known), 200)
            self.assertEqual([one.result() for one in unknown], [401] * 4)
        self.assertIn("refused", worker("check_api_key", "none." + "x" * 22))
        self.assertEqual(worker("check_api_key", known), "<ann, scopes []>")

    def test_a_flood_of_unknown_keys_does_not_reach_the_members(self):
        def received():
            return sum(value for member in self.members for name, value in member.metrics().items()
                       if name.startswith("grpc_server_msg_received_total"))

        accounts = self.open_accounts()
        began, before = time.monotonic(), received()
        for number in range(FLOOD_KEYS):
            self.assert_fails("UNAUTHENTICATED", accounts.check_api_key, f"{number}." + "x" * 22)
        calls, seconds = received() - before, time.monotonic() - began
        print(f"{FLOOD_KEYS} keys in {seconds:.1f} s caused {calls:.0f} calls", file=sys.stderr)
        self.assertGreater(calls, 0)
        self.assertLessEqual(calls, 20 * (seconds + 1))


if __name__ == "__main__":
    main()
