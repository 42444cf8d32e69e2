#!/usr/bin/env python3
"""Tests logins and watches through the agent, and the examples in docs/use/languages.md.

proxies_test.py runs the page's recipes for nginx and Traefik.

languages_test.py BUILD_DIR SOURCE_DIR [TEST...]
(built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)
"""

import contextlib
import json
import re
import shutil
import subprocess
from urllib.parse import unquote

from agent.agents import BUILD, SOURCE, main, prefix
from agent.calls import base64_of, connect, fetch
from harness.waiting import eventually
from server.rollouts.staged import Staged, holdfast

PAGE = (SOURCE / "docs/use/languages.md").read_text()
KEY = re.search(r'"(/config/[\w-]+)"', PAGE)[1]  # The last release's page may have another.
PASSWORD = "correct: horse"


def block(language, index=0):
    return re.findall(f"(?s)```{language}\n(.*?)```", PAGE)[index]


def basic(name, password):
    return "Basic " + base64_of(f"{name}:{password}")


class WithAccounts(Staged):
    """An agent with the page's settings, and the user ann, whose API key is `key`."""

    def setUp(self):
        super().setUp()
        self.start_store()
        self.store.put(KEY, "200")
        self.ctl("accounts", "signer")
        self.key = self.add_user("ann")
        settings = json.loads(block("json"))
        self.subject = self.new_agent(*settings["prefixes"])
        self.logins = self.subject.address  # One port serves reads and checks.
        self.without_keys = self.subject.listen(serves="logins")
        self.subject.start().await_store()

    def add_user(self, name):
        self.ctl("accounts", "add", name, "--scopes=read", given=PASSWORD)
        printed = self.ctl("accounts", "key", name, "--scopes=read")
        return re.search(r"(?m)^\S+\.\S{22,}$", printed)[0]

    def check(self, credential, query="", **headers):
        return fetch(self.logins, "/login/check" + query, Authorization=credential, **headers)

    def example(self, language, index=0):
        text = block(language, index).replace("127.0.0.1:2479", self.subject.address)
        return text.replace("127.0.0.1:2480", self.without_keys)  # On the last release's page.


class Logins(WithAccounts):
    def test_each_credential_gives_the_user_the_scopes_and_the_age(self):
        prefixes = [prefix(name, memory_only=True) for name in ("/accounts/", "/accounts-signing/")]
        with holdfast.Client(endpoints=[self.member.client], prefixes=prefixes) as client:
            accounts = holdfast.Accounts(client, "/accounts/")
            session = accounts.issue_session(accounts.check_api_key(self.key), 3600)
        for credential in (basic("ann", PASSWORD), "Bearer " + self.key, "bearer " + session, ""):
            headers = {"Cookie": f"sid2=x; sid={session}", "Origin": "https://app.example"}
            who = json.loads(self.check(credential, "?scope=read&cookie=sid", **headers).text)
            self.assertEqual((who["user"], who["scopes"], type(who["age_ms"])),
                             ("ann", ["read"], int))
        for query, status in ("?scope=read&scope=admin", 403), ("?scope=", 400), ("?scop=a", 400):
            self.assertEqual(self.check("Bearer " + self.key, query).status, status)
        self.assertEqual(fetch(self.without_keys, "/v3/kv/range", {"key": "YQ=="}).status, 404)
        self.assertEqual(fetch(self.without_keys, "/login/check").status, 401)

    def test_no_header_turns_a_check_into_another_call(self):
        self.assertEqual(self.check("", **{"Holdfast-Namespace": "any"}).status, 401)

    def test_no_method_passes_without_a_credential(self):
        for method in ("OPTIONS", "HEAD", "POST", "DELETE"):
            with contextlib.closing(connect(self.logins)) as connection:
                connection.request(method, "/login/check")
                self.assertEqual(connection.getresponse().status, 401, method)

    def test_a_name_stays_text(self):
        name = 'zoë+%0d;"x",y'
        credential = "Bearer " + self.add_user(name)
        eventually(lambda: self.check(credential).status == 200)
        headers = self.check(credential).headers
        for start in "Holdfast", "Holdfast-":
            user, scopes = headers[start + "User"], headers[start + "Scopes"]
            self.assertRegex(user, r"(?a)^[\w%]+$")
            self.assertEqual((unquote(user), scopes), (name, "read"))

    def test_guesses_are_limited_and_reveal_no_name(self):
        self.kill_store()
        known, unknown = ([(one.status, one.text) for one in (
            self.check(basic(name, f"guess {number}")) for number in range(11))]
            for name in ("ann", "absent"))
        self.assertEqual(known, unknown)
        self.assertEqual([status for status, _ in known], [401] * 10 + [429])
        right = basic("ann", PASSWORD)
        self.assertEqual(self.check(right).status, 429)
        self.assertEqual([self.check(one, **{"X-Forwarded-For": "192.0.2.1"}).status
                          for one in [basic("ann", "outdated")] * 11 + [right]], [401] * 11 + [200])
        self.assertNotRegex(self.subject.log, "guess|horse|absent")

    def limit_the_age(self):
        self.subject.settings["prefixes"][1]["max_age"] = "3s"
        self.subject.write()
        self.subject.reload()
        self.subject.await_predecessors()

    def test_old_accounts_admit_no_user(self):
        self.limit_the_age()
        self.kill_store()
        eventually(lambda: self.check("Bearer " + self.key).status == 503)

    def run_example(self, language, file, *command, build=()):
        if not shutil.which((build or command)[0]):
            self.skipTest(f"{(build or command)[0]} is not installed")
        (self.folder / file).write_text(self.example(language))
        if build:
            subprocess.run([*build, file], cwd=self.folder, check=True)
        lines = self.run_program(command, {"API_KEY": self.key}).stdout
        self.assertEqual(lines.readline(), "user ann\n")
        self.assertRegex(lines.readline(), r"^200 age_ms=\d+")
        self.store.put(KEY, "300")
        self.assertRegex(lines.readline(), r"^300 age_ms=\d+")
        self.kill_store()
        self.subject.stop()
        self.subject.start()
        self.assertRegex(lines.readline(), r"^300 age_ms=\d+")

    def test_go(self):
        self.run_example("go", "service.go", "./service", build=("go", "build"))

    def test_node(self):
        self.run_example("js", "service.mjs", "node", "service.mjs")

    def test_nodes_etcd3_is_told_of_the_age_limit_and_follows_again_after_the_outage(self):
        if not (BUILD / "tools/node/node_modules/etcd3").exists():
            self.skipTest("Node's etcd3 is not there: ./dev setup")
        (self.folder / "node_modules").symlink_to(BUILD / "tools/node/node_modules")
        (self.folder / "follow.mjs").write_text(self.example("js", 1))
        self.limit_the_age()
        lines = self.run_program(("node", "follow.mjs"), {}).stdout

        def await_users(*names):
            expected = " ".join(f"/accounts/users/{name}" for name in names) or "unknown"
            self.assertIn(expected + "\n", iter(lines.readline, ""))

        await_users("ann")
        self.kill_store()
        await_users()
        self.restart_store()
        await_users("ann")
        self.add_user("bob")
        await_users("ann", "bob")
        self.subject.kill()
        await_users()
        self.subject.start()
        self.add_user("cat")
        await_users("ann", "bob", "cat")

    def test_java(self):
        self.run_example("java", "Service.java", "java", "Service", build=("javac",))


class Watches(Staged):
    def test_a_librarys_watch_survives_trials_and_gets_only_the_commit(self):
        self.stage("--step-time=1h")
        client = self.agent().library()
        watch = client.watch("/config/")
        self.propose("dropped")
        eventually(lambda: client.get("/config/a").value == "dropped")
        during_dropped = client.watch("/config/")
        self.ctl("rollout", "halt", "/config/")
        self.propose("new")
        eventually(lambda: client.get("/config/a").value == "new")
        late = client.watch("/config/")
        self.ctl("rollout", "push", "/config/", "--why=test")
        revision = int(self.rollout()["committed_revision"])
        for one in (watch, during_dropped, late):
            self.assertEqual(one.events(revision), [(revision, "/config/a", "new")])

    def test_etcdctl_finds_a_secured_agent_healthy(self):
        self.start_store()
        agent = self.agent()
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            subprocess.run(["etcdctl", "--endpoints", self.member.client, *words.split()],
                           check=True, capture_output=True)
        subprocess.run(["etcdctl", "--endpoints", agent.address, "endpoint", "health"], check=True)


if __name__ == "__main__":
    main()
