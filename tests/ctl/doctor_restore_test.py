#!/usr/bin/env python3
"""Restores a backup under running services. `doctor` must list the lost revocations (Accounts U10).

doctor_restore_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)
"""

from ctl.doctor_test import Doctor
from ctl.shell import ANN, ROOT, main
from harness.waiting import PATIENCE, eventually

HASHES = "$2b$04$38Li2XCJlgJGBlAroeRz6.FNGSnUGQKbHcM/d/48ynSQX2mGCs0RW", "$2b$04$" + "a" * 53
USERS = "disabled", "removed", "password", "sessions", "scopes", "keeps"


class Restored(Doctor):
    def setUp(self):
        super().setUp()
        self.member, = self.start_cluster("a")
        self.endpoints = self.member.url
        self.restores = 0
        for user in USERS:
            self.accounts(f"add {user} --scopes read,write --password-hash {HASHES[0]}")

    def accounts(self, words):
        return self.json(f"{self.login} accounts {words}")

    def login_service(self, name="login", **options):
        prefix = {"prefix": "/accounts/", "policy": "fail-closed", "max_age": "1h", "startup_wait": "60s"}
        return self.service(name, {"prefixes": [prefix]} | options)

    def stop(self, service):
        service.communicate(b"client.close()", PATIENCE)

    def await_served(self):
        """Waits until all mirrors have the writes so far."""
        self.ctl(f"{self.login} put /accounts/removed/users/nobody '' --wait-served={PATIENCE}s")

    def restore(self):
        self.member.kill()
        self.restores += 1
        self.member.data = self.folder / f"restored{self.restores}"
        self.ctl(f"snapshot restore backups --replace-source --data-dir {self.member.data} --name a {self.initial_cluster_flag()} "
                 f"--initial-advertise-peer-urls {self.member.peer} --initial-cluster-token restored{self.restores}")
        self.member.start()
        self.settle()

    def lost(self):
        return [one for one in self.diagnosis()["problems"] if one["kind"] == "lost-revocation"]

    def await_commands(self, *wanted):
        def check():
            self.assertTrue(self.diagnosis()["outlook"], "no mirror has reported")
            self.assertCountEqual([one["command"].partition(" accounts ")[2] for one in self.lost()], wanted)
            return True
        eventually(check, tolerate=AssertionError, interval=0.3)

    def test_each_kind_has_a_command_that_ends_it(self):
        self.accounts("key removed")
        key, signer = self.accounts("key keeps")["id"], self.accounts("signer")["id"]
        self.ctl("backup backups")
        service = self.login_service()
        for words in ("disable disabled", "remove removed", f"password password --password-hash {HASHES[1]}", "end-sessions sessions",
                      "scopes scopes --scopes read", f"remove-key {key}", f"remove-signer {signer}", "add late --no-password"):
            self.accounts(words)
        self.await_served()
        self.restore()
        commands = ["disable disabled", "remove removed", "password password --no-password", "end-sessions sessions",
                    "scopes scopes --scopes read --fresh-scopes ''", f"remove-key {key}", f"remove-signer {signer}"]
        self.await_commands(*commands)
        self.assertIn("(lost revocations: 8)", self.ctl("clients"))
        self.assertNotIn("$2b$", str(self.diagnosis()))

        # The cache now has the restored records, so only the saved list can tell the next process.
        service.kill()
        self.login_service()
        self.await_commands(*commands)
        while commands:
            self.accounts(commands.pop())
            self.await_commands(*commands)
        eventually(lambda: not list(self.folder.glob("login.cache/*.regained")), "the removal of the list")

    def test_a_service_that_was_down_starts_from_its_cache(self):
        self.stop(self.login_service("early"))
        self.accounts("end-sessions keeps")
        self.ctl("backup backups")
        service = self.login_service()
        self.accounts("disable disabled")
        self.await_served()
        self.stop(service)
        self.restore()
        self.login_service("early")
        self.await_commands()
        self.login_service()
        self.await_commands("disable disabled")
        self.restore()
        self.await_commands("disable disabled")
        self.accounts("keep-restored")
        self.await_commands()
        self.ctl("accounts check")

    def test_a_service_that_rejects_the_restored_store(self):
        signer = self.accounts("signer")["id"]
        self.ctl("backup backups")
        for number in range(20):
            self.accounts(f"add late{number} --no-password")
        self.login_service()
        self.accounts("signer --after 0 --keep 1h")
        self.await_served()
        self.restore()
        eventually(lambda: any(one["kind"] == "held" for one in self.diagnosis()["problems"]))
        problem, = eventually(self.lost)
        self.assertIn(f"the retired signer {signer}", problem["text"])
        self.follow(problem)
        self.await_commands()

    def test_an_agent_and_a_library_behind_it(self):
        self.ctl("backup backups")
        agent = self.agent({"prefix": "/accounts/", "policy": "fail-closed", "max_age": "1h"})
        eventually(lambda: self.diagnosis()["outlook"])
        self.login_service(endpoints=[agent])
        self.accounts("remove removed")
        self.await_served()
        self.restore()
        self.await_commands("remove removed")
        eventually(lambda: self.ctl("clients").count("(lost revocations: 1)") == 2)
        self.accounts("remove removed")
        eventually(lambda: "lost revocations" not in self.ctl("clients"))

    def test_only_readers_of_the_accounts_see_them(self):
        self.enable()
        self.login = ROOT
        self.ctl(f"{ROOT} backup backups")
        self.write("password", b"sesame-r")
        self.login_service(credentials={"user": "root", "password_file": "password"})
        self.accounts("disable disabled")
        self.await_served()
        self.restore()
        self.await_commands("disable disabled")
        self.login = ANN
        self.assertNotIn("accounts", str(self.diagnosis()))
        self.ctl(f"{ROOT} role grant-permission app read /accounts/ --prefix")
        self.await_commands("disable disabled")


if __name__ == "__main__":
    main()
