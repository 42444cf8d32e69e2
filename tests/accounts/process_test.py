#!/usr/bin/env python3
"""Tests `holdfastctl accounts`, the Python module and docs/use/accounts.md against a real member.

The Python module calls the C API, so the tests cover that too.

process_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast_c, fake_machine)
"""

import base64
import copy
import hashlib
import json
import os
import re
import shutil
import signal
import sys
import time
import uuid
from pathlib import Path
from unittest import mock

import jwt
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

SOURCE = Path(__file__).resolve().parents[2]
MODULE = {"HOLDFAST_LIBRARY": str(Path(sys.argv[1]).resolve() / "client/libholdfast.so"),
          "PYTHONPATH": str(SOURCE / "client/python")}
os.environ.update(MODULE)
sys.path.insert(0, MODULE["PYTHONPATH"])

import holdfast  # noqa: E402
from client.ctl_auth_test import HASH  # noqa: E402
from ctl.shell import ANN, REFUSED, ROOT, UNAVAILABLE, USAGE, Base, main, read_until  # noqa: E402
from harness.waiting import PATIENCE, eventually  # noqa: E402
from tls.manual import blocks, commands  # noqa: E402

NOT_FOUND = 1
PREFIXES = [{"prefix": prefix, "policy": "fail-static"} for prefix in ("/accounts/", "/accounts-signing/")]
FAIL_CLOSED = [{"prefix": "/accounts/", "policy": "fail-closed", "max_age": "24h"}]


class Store(Base):
    size = 1

    def setUp(self) -> None:
        super().setUp()
        self.serve(self.size)
        self.client = None

    def config(self, prefixes: list = PREFIXES) -> dict:
        return {"endpoints": self.endpoints.split(","), "disk_dir": str(self.folder / "cache"), "prefixes": prefixes}

    def open(self, prefixes: list = PREFIXES, **settings) -> None:
        self.client = self.enterContext(holdfast.Client(**self.config(prefixes) | settings))
        self.accounts = holdfast.Accounts(self.client, "/accounts/")

    def run_accounts(self, words: str, given: bytes = b""):
        """Runs a `holdfastctl accounts` command, and returns once the client has seen its effect."""
        response = self.json("accounts " + words, given=given)
        for key in ("/accounts/seen", "/accounts-signing/seen") if self.client else ():
            self.client.put(key, "")
            self.client.mirror(key).wait_for(self.client.delete(key).token, PATIENCE)
        return response

    def add_signer_and_user(self) -> None:
        self.signer = self.run_accounts("signer")["id"]
        self.run_accounts("add ann --cost 4 --scopes 'read, write' --fresh-scopes admin", b"sesame-h\n")

    def import_users(self, *names: str) -> None:
        self.write("users", "".join(f"{name}:{HASH}\n" for name in names).encode())
        self.run_accounts("import users")

    def guards(self, login: str = "") -> dict[str, float | None]:
        return {base64.b64decode(one["prefix"]).decode(): one.get("max_delete_percent")
                for one in self.json(f"{login} rule list")["limits"]}

    def unguarded(self) -> list[str]:
        """Returns the commands that `doctor` recommends for accounts."""
        return [one["command"] for one in self.json("doctor", code=1)["problems"] if one["kind"] == "unguarded-accounts"]

    def login(self, name: str = "ann", password: str = "sesame-h") -> holdfast.Identity:
        return self.accounts.check_password(name, password)

    def session(self) -> str:
        return self.accounts.issue_session(self.login(), 3600)

    def refused(self, why: str, check, *arguments) -> None:
        self.assertRaisesRegex(holdfast.Error, why, check, *arguments)

    def python(self, program: str):
        self.write("service.py", program.encode())
        return self.spawn(f"{sys.executable} -Bu service.py", MODULE | {"HOLDFAST_CACHE_DIR": "cache"})


class Manual(Store):
    def test_its_commands_and_programs_run(self) -> None:
        page, sections = "use/accounts.md", ("Try it", "In other languages")
        script = "".join(line for section in sections for line in commands(page, section)
                         if "holdfastctl" in line)
        program = "".join(code for section in sections for code in blocks(page, section, "python"))
        program = program.replace("127.0.0.1:2379", self.endpoints)
        printed = blocks(page, "Try it")[-1].splitlines()[-2:] + re.findall(r"(?m)^print.*# (.*)", program)
        self.write("start.sh", script.encode())
        shell = self.spawn("sh -e start.sh", {"HOLDFAST_ENDPOINTS": self.endpoints})
        self.assertEqual(shell.wait(PATIENCE), 0, shell.stderr.read())
        for _ in ("with the store", "without"):
            out, errors = self.python(program).communicate(timeout=PATIENCE)
            self.assertEqual(out.decode().splitlines(), printed, errors)
            self.members[0].kill()


class Commands(Store):
    def test_the_life_cycle_of_a_user(self) -> None:
        self.open()
        self.add_signer_and_user()
        key = self.run_accounts("key ann --expires-in 1h --note deploys")
        self.assertEqual(self.accounts.check_api_key(key["key"]).scopes, ["read", "write"])
        self.assertEqual(self.accounts.check_api_key(key["key"]).expires, self.run_accounts("show ann")["keys"][0]["expires"])
        self.assertNotIn(key["key"].split(".")[1], self.ctl("get / --prefix"))
        self.assertRegex(self.ctl("accounts list"), "^user ann  fresh_scopes=admin  scopes=read,write\nkey .*\nsigner ")
        self.write("new", b"\xef\xbb\xbfsesame-h\r\n")
        for command in ("end-sessions ann", "end-sessions ann", "password ann --new-user-password-file new", "disable ann"):
            session = self.session()
            self.run_accounts("enable ann")
            self.accounts.check_session(session)
            self.run_accounts(command)
            self.refused("ended|disabled", self.accounts.check_session, session)
        self.refused("disabled", self.login)
        self.run_accounts("enable ann")
        self.refused("ended", self.accounts.check_session, session)
        self.run_accounts("scopes ann --scopes ''")
        # A member that has just started reports no age.
        self.client.mirror("/accounts/").wait_fresh(PATIENCE, PATIENCE)
        self.assertEqual(self.login().scopes, ["admin"])
        self.run_accounts("password ann --no-password")
        self.refused("wrong", self.login)
        self.run_accounts("remove-key " + key["key"])
        self.refused("API key", self.accounts.check_api_key, key["key"])
        for number in range(150):
            self.client.put(f"/accounts/keys/{number}", json.dumps({"user": "ann", "sha256": "0" * 64}))
        self.assertEqual(self.run_accounts("remove ann")["keys"], 150)
        self.assertEqual(self.run_accounts("check"), {"users": 0, "keys": 0, "signers": 1, "bad": []})

    def test_an_api_key_has_all_its_scopes_however_many(self) -> None:
        self.add_signer_and_user()
        self.open()
        for count in (0, 64):  # The second list does not fit into the reply of the check.
            scopes = [f"scope-{number:040}" for number in range(count)]
            self.run_accounts(f"add u{count} --no-password --scopes '{','.join(scopes)}'")
            who = self.accounts.check_api_key(self.run_accounts(f"key u{count}")["key"])
            self.assertEqual((who.name, who.scopes, who.withheld_scopes), (f"u{count}", scopes, []))

    def test_a_rejected_command_writes_nothing(self) -> None:
        self.add_signer_and_user()
        before = self.ctl("get / --prefix")
        for words, code, why in [
                ("add ann --no-password", REFUSED, "exists"), ("add bob", USAGE, "no password"),
                ("add bob:sesame", USAGE, "colon"), ("add bob sesame", USAGE, "too many"),
                ("add 'bob ' --no-password", USAGE, "spaces"), ("add bob --password-hash sesame", USAGE, "bcrypt"),
                ("add bob --password-hash ''", USAGE, "empty"), ("add bob --cost 17", USAGE, "16"),
                ("add bob --scopes 'a b'", USAGE, "each scope"), ("scopes ann", USAGE, "--scopes"),
                ("key ann --scopes root", REFUSED, "does not have the scope root"), ("key ann --expires-in 0", USAGE, "duration"),
                ("key ann --expires-in ''", USAGE, "duration"), ("disable bob", NOT_FOUND, "users/bob"),
                ("remove ''", USAGE, "empty"), ("remove-key k.sesame", NOT_FOUND, "keys/k"),
                ("remove-signer s", NOT_FOUND, "signers/s"), ("list --prefix /accounts", USAGE, "ends with"),
                ("disable ann --prefix ''", USAGE, "ends with"), ("--prefix /other/ check", NOT_FOUND, "/other/"),
                ("signer --signing-prefix /accounts/x/", USAGE, "overlaps"), ("import nowhere", USAGE, "No such file"),
                ("import .", USAGE, "directory")]:
            with self.subTest(words):
                self.assertIn(why, self.ctl("accounts " + words, code))
        good = f"bob:{HASH}\n"
        for content, why in [(good.encode("utf-16"), "UTF-16"), (good.encode() * 2, "same name"), (b"", "no user"),
                             (b"# staff\reve:x\r", "CR alone"),
                             (f"{good}eve:sesame".encode(), "line 2"), (b"eve:\n", "NAME:HASH"), (b"x" * 99999, "long")]:
            self.write("users", content)
            self.assertIn(why, self.ctl("accounts import users", USAGE))
        self.assertEqual(self.ctl("get / --prefix"), before)
        self.members[0].kill()
        self.ctl("accounts disable ann --timeout 200ms", UNAVAILABLE)

    def test_concurrent_changes_are_not_lost(self) -> None:
        far = 10**11
        self.ctl("put /accounts/users/ann", given=json.dumps({"sessions_after": far}).encode())
        for process in [self.start("accounts end-sessions ann") for _ in range(10)]:
            self.assertEqual(process.wait(PATIENCE), 0)
        self.assertEqual(self.run_accounts("show ann")["users"][0]["sessions_after"], far + 10)

    def test_check_names_each_bad_record(self) -> None:
        self.add_signer_and_user()
        orphan = "/accounts/keys/" + self.run_accounts("key ann")["id"]
        bad = ["/accounts/users/ann", "/accounts/stray", "/accounts-signing/" + self.signer, "/accounts-signing/x"]
        for key in bad:
            self.ctl(f"put {key} sesame")
        self.assertCountEqual([one["key"] for one in self.json("accounts check", code=REFUSED)["bad"]], bad + [orphan])
        for words in ("check", "show ann", "enable ann"):
            self.assertIn('"/accounts/users/ann": it is not valid JSON', self.ctl("accounts " + words, REFUSED))
        self.run_accounts("remove ann")

    def test_an_import_applies_at_once_and_a_mass_deletion_once_it_is_accepted(self) -> None:
        self.open()
        self.add_signer_and_user()
        names = ["ann"] + [f"u{number}" for number in range(2500)]
        self.write("users", "\r\n".join(["# staff", ""] + [f"{name}:{HASH}" for name in names]).encode("utf-8-sig"))
        self.assertEqual(self.run_accounts("import users --scopes read"),
                         {"added": 2500, "existing": 1, "other_hash": mock.ANY, "removed": 0})
        self.assertEqual(self.run_accounts("import users")["existing"], 2501)
        self.refused("--accept", self.client.delete_prefix, "/accounts/users/u")
        self.assertEqual(self.login("u2499").scopes, ["read"])
        self.ctl("del /accounts/users/u --prefix --accept")
        self.run_accounts(f"add new --password-hash {HASH}")
        self.refused("user", self.login, "u2499")
        self.login("new")

    def test_the_approval_of_an_earlier_release_is_no_bad_record(self) -> None:
        self.add_signer_and_user()
        self.ctl("put /accounts/approved", given=b'{"users":1,"keys":0,"at":1}')
        self.assertEqual(self.run_accounts("check")["bad"], [])

    def test_a_repeated_import_neither_changes_a_user_nor_adds_a_removed_one(self) -> None:
        self.write("users", f"bob:{HASH}:until March: ask Ann\neve:{HASH}\n".encode())
        self.assertEqual(self.run_accounts("import users")["added"], 2)
        self.run_accounts("remove eve")
        self.run_accounts("password bob --no-password")
        said = self.ctl("accounts import -", given=f"bob:{HASH}\neve:{HASH}\n".encode())
        self.assertRegex(said, r"another hash.*: 1 \(bob\)\nRemoved earlier.*: 1 \(eve\)")
        self.assertEqual(self.ctl("get /accounts/users/ --prefix --keys-only").split(), ["/accounts/users/bob"])

    def test_an_import_lists_every_user_whose_hash_cannot_be_checked(self) -> None:
        self.write("users", f"ann:$apr1$salt$digest\nbob:{HASH}\neve:{{SHA}}digest\n".encode())
        self.assertRegex(self.ctl("accounts import users", USAGE), "line 1: ann\n +line 3: eve\n.*htpasswd -B")
        self.assertEqual(self.run_accounts("list")["users"], [])

    def test_a_waiting_signer_does_not_take_over_from_a_newer_one(self) -> None:
        self.run_accounts("signer")
        waiting = self.run_accounts("signer --after 1h")["id"]
        newest = self.run_accounts("signer --after 0 --keep 2h")
        record = json.loads(self.ctl(f"get /accounts/signers/{waiting} --print-value-only"))
        self.assertLess(record["from"], newest["from"])

    def test_rotation_logs_nobody_out_unless_asked_to(self) -> None:
        self.open()
        self.add_signer_and_user()
        self.run_accounts("signer")
        first = self.session()
        self.assertEqual(jwt.get_unverified_header(first)["kid"], self.signer)
        self.accounts.check_session(first)
        third = self.run_accounts("signer --after 0 --keep 0")["id"]
        self.refused("retired", self.accounts.check_session, first)
        self.assertEqual([key["kid"] for key in self.run_accounts("jwks")["keys"]], [third])
        self.run_accounts("remove-signer " + third)
        self.refused("accounts signer", self.session)
        self.run_accounts("signer")
        self.assertEqual(self.run_accounts("check")["signers"], 1)


class Guard(Store):
    def test_each_command_that_creates_records_sets_it(self) -> None:
        self.write("users", f"bob:{HASH}\n".encode())
        for words in ("add ann --no-password", "import users", "key ann"):
            self.run_accounts(words)
            self.assertEqual(self.guards(), {"/accounts/": 30})
            self.assertNotIn("warning", self.said)
            self.ctl("rule remove /accounts/ --limits")
        self.run_accounts("disable ann")
        self.assertEqual(self.guards(), {})
        self.run_accounts("signer --prefix /people/")
        self.assertEqual(self.guards(), {"/people/": 30, "/people-signing/": 30})
        self.ctl("del /people-signing/ --prefix", REFUSED)

    def test_the_limits_of_an_operator_stay(self) -> None:
        self.ctl("rule set /accounts/ --max-keys 7")
        self.run_accounts("add ann --no-password")
        self.assertEqual([(one["max_keys"], one["max_delete_percent"]) for one in self.json("rule list")["limits"]], [(7, 30)])
        for share, stored in (("5%", 5), ("off", 100)):
            self.ctl(f"rule set /accounts/ --max-delete {share}")
            self.run_accounts("key ann")
            self.assertEqual((self.guards(), self.unguarded()), ({"/accounts/": stored}, []))

    def test_it_blocks_no_revocation(self) -> None:
        self.add_signer_and_user()
        for prefix in ("/accounts/", "/accounts-signing/"):
            self.ctl(f"rule set {prefix} --max-delete 0%")
        key = self.run_accounts("key ann")["id"]
        for number in range(150):
            self.ctl(f"put /accounts/keys/{number}", given=json.dumps({"user": "ann", "sha256": "0" * 64}).encode())
        self.run_accounts("remove-key " + key)
        self.run_accounts("signer --after 0 --keep 0")
        last = self.run_accounts("signer --after 0 --keep 0")["id"]  # It deletes the first one.
        self.assertEqual(self.run_accounts("check")["signers"], 2)
        self.run_accounts("remove-signer " + last)
        self.assertEqual(self.run_accounts("remove ann")["keys"], 150)

    def test_a_user_who_may_not_set_it_still_creates_accounts(self) -> None:
        self.enable()
        self.ctl(f"{ROOT} role grant-permission app readwrite /accounts/ --prefix")
        self.ctl(f"{ANN} accounts add bob --no-password")
        self.assertRegex(self.said, "could not be set .* rule set /accounts/ --max-delete 30%")
        self.assertEqual(self.guards(ROOT), {})
        self.ctl(f"{ROOT} rule set /accounts/ --max-delete 30%")
        self.ctl(f"{ANN} accounts add eve --no-password")
        self.assertEqual(self.said, "")

    def test_doctor_names_the_accounts_that_lack_it(self) -> None:
        self.assertEqual(self.unguarded(), [])
        for prefix in ("/accounts/", "/people/"):
            self.ctl(f"put {prefix}users/ann", given=json.dumps({"hash": HASH}).encode())
        self.ctl("put /tokens/users/ann other")
        self.open([FAIL_CLOSED[0] | {"prefix": prefix} for prefix in ("/accounts/", "/people/", "/tokens/")])
        eventually(lambda: len(self.unguarded()) > 1)
        commands = [f"rule set {prefix} --max-delete 30%" for prefix in ("/accounts/", "/people/")]
        self.assertEqual([one[one.index("rule"):] for one in self.unguarded()], commands)
        for command in commands:
            self.ctl(command)
        self.assertEqual(self.unguarded(), [])


class ThreeMembers(Store):
    size = 3

    def test_an_account_and_its_guard_are_created_while_a_member_is_silent(self) -> None:
        leader = next(one for one in self.members if one.metrics()["etcd_server_is_leader"])
        silent = next(one for one in self.members if one is not leader)
        silent.signal(signal.SIGSTOP)
        self.endpoints = leader.url
        self.assertEqual(self.ctl("accounts add ann --no-password"), "User ann added\n")
        self.assertEqual(self.said, "")
        silent.signal(signal.SIGCONT)
        self.settle()
        self.assertEqual(self.guards(), {"/accounts/": 30})

    def test_a_rebooted_survivor_gives_a_new_machine_an_estimated_age(self) -> None:
        survivor, record = self.members[0], self.members[0].data / "freshness"
        survivor.env = {"FAKE_MACHINE": str(self.folder),
                        "LD_PRELOAD": str(Path(sys.argv[1]).resolve() / "tests/agent/libfake_machine.so")}

        def reboot() -> None:
            survivor.kill()
            self.write("boot_id", f"{uuid.uuid4()}\n".encode())
            survivor.start()

        self.write("synchronized", b"")
        reboot()
        self.settle()
        self.import_users("ann")
        self.settle()
        for _ in range(2):  # The second record is certainly from after the import.
            before = record.read_text()
            eventually(lambda: record.read_text() != before)
        for other in self.members[1:]:
            other.kill()
        (self.folder / "synchronized").unlink()
        reboot()
        self.open(FAIL_CLOSED)
        self.refused("unknown", self.login)
        self.write("synchronized", b"")
        eventually(lambda: self.client.mirror("/accounts/").status()["fresh"].proof == "estimated")
        self.assertEqual(self.login().freshness().proof, "estimated")
        self.open([FAIL_CLOSED[0] | {"at_least": "proven", "memory_only": True}])
        self.refused("estimated", self.login)


class Services(Store):
    def setUp(self) -> None:
        super().setUp()
        self.add_signer_and_user()

    def test_a_disabled_user_stays_disabled_after_a_kill(self) -> None:
        self.run_accounts(f"add eve --password-hash {HASH}")
        self.open()
        self.client = self.client.close()
        service = self.python(f"import holdfast\nclient = holdfast.Client(**{self.config()})\n"
                              "holdfast.Accounts(client, '/accounts/')\ninput('ready')")
        read_until(service.stdout.fileno(), "ready")
        self.run_accounts("disable eve")
        signer = self.run_accounts("signer --after 0 --keep 0")["id"]
        for key in (f"/accounts/signers/{signer}", f"/accounts-signing/{signer}"):
            eventually(lambda: any(key.encode() in self.bytes_of(file) for file in (self.folder / "cache").iterdir()
                                   if not file.suffix.startswith((".part", ".trial"))))
        self.members[0].kill()
        service.kill()
        service.wait()
        self.open()
        self.refused("disabled", self.login, "eve")
        self.assertEqual(jwt.get_unverified_header(self.session())["kid"], signer)
        self.assertEqual(self.accounts.check_session(self.session()).freshness().source, "disk")

    @staticmethod
    def bytes_of(file: Path) -> bytes:
        try:
            return file.read_bytes()
        except FileNotFoundError:
            return b""

    def test_a_misspelled_override_still_locks_a_user_out_in_an_outage(self) -> None:
        self.run_accounts(f"add eve --password-hash {HASH}")
        self.open()
        self.members[0].kill()
        self.ctl("""cache override cache --note why --prefix /accounts/ --put '/accounts/users/eve={"disabled":"yes"}'""")
        eventually(lambda: self.client.mirror("/accounts/").status()["overridden"])
        self.refused("true or false", self.login, "eve")
        self.assertEqual(self.login().withheld_scopes, ["admin"])

    def test_a_machine_that_is_seeded_with_a_cache_directory_keeps_its_override(self) -> None:
        self.import_users("eve")
        self.open(FAIL_CLOSED)
        self.client.close()
        self.members[0].kill()
        self.ctl("""cache override cache --note why --prefix /accounts/ --put '/accounts/users/eve={"disabled":true}'""")
        shutil.copytree(self.folder / "cache", self.folder / "seeded")
        self.open(FAIL_CLOSED, disk_dir=self.folder / "seeded")
        self.login()
        self.refused("disabled", self.login, "eve")

    def revoke_behind_a_rejected_update(self, **policy) -> None:
        prefixes = [{"prefix": "/accounts/", "cluster_wait": "1h", **policy}]
        validators = {"/accounts/": lambda records: b"/accounts/typo" not in records}
        revoked = ["away", "disabled", "removed", "deleted", "before"]
        self.import_users(*revoked)
        self.open(prefixes, validators=validators)
        self.client.close()
        for words in ("del /accounts/users/before", "put /accounts/typo 1", "accounts disable away"):
            self.ctl(words)
        self.open(prefixes, validators=validators)
        for words in ("accounts disable disabled", "accounts remove removed", "del /accounts/users/deleted"):
            self.ctl(words)
        revision = self.client.put("/accounts/seen", "").revision
        mirror = self.client.mirror("/accounts/")
        eventually(lambda: mirror.status()["refused_revision"] == revision)
        for why in ["is disabled|was removed"] * 2 + ["has changed in the store"] * 2:
            self.client.close()
            if "store" in why:
                self.members[0].kill()
            self.open(prefixes, validators=validators)
            self.login()
            for name in revoked:
                self.refused(why, self.login, name)

    def test_no_restart_undoes_a_revocation_behind_a_rejected_update(self) -> None:
        self.revoke_behind_a_rejected_update()

    def test_no_restart_undoes_a_revocation_under_fail_closed(self) -> None:
        self.revoke_behind_a_rejected_update(policy="fail-closed", max_age="1h")

    def test_a_call_in_flight_survives_close(self) -> None:
        self.open()
        client, mirror = self.client, self.client.mirror("/accounts/")

        def close_and_read(*arguments, read=holdfast._read):
            client.close()
            return read(*arguments)

        with mock.patch.object(holdfast, "_read", close_and_read):
            self.assertIsNotNone(client.get("/accounts/users/ann").value)
        for call in (client.dump, mirror.status, self.login):
            self.assertRaises(ValueError, call)

    def test_a_forked_child_checks_and_issues_sessions(self) -> None:
        self.open()
        if (child := os.fork()) == 0:
            try:
                inherited = self.session()
                os._exit(holdfast.Accounts(self.client, "/accounts/").check_session(inherited).name != "ann")
            finally:
                os._exit(2)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_the_module(self) -> None:
        self.open()
        self.run_accounts("password ann --password-hash " + holdfast.hash_password("sesame-h", 4))
        who = self.login()
        self.assertIsNone(who.expires)
        self.assertEqual([holdfast._lib.hf_identity_has(who._handle, holdfast._bytes(scope))
                          # This is the only C function that the module does not use.
                          for scope in ("read", "rea")], [1, 0])
        who.scopes = ["read", "root"]
        session = self.accounts.issue_session(who, 600)
        for owner in (who, self.accounts, self.client, self.client.get("k")):
            self.assertRaises(TypeError, copy.copy, owner)
        self.assertRaises(TypeError, self.login, "ann", 7)
        self.refused("wrong", self.login, "ann", "\ud800")
        self.client.close()
        self.assertRaises(ValueError, self.login)
        self.assertRaises(ValueError, holdfast.Accounts, self.client, "/accounts/")
        self.open(PREFIXES[:1])
        self.assertEqual(self.accounts.check_session(session).scopes, ["read"])
        self.refused("accounts-signing.* no mirror", self.session)

    def test_sessions_signed_with_pyjwt(self) -> None:
        self.open()
        ann, private, public = (json.loads(self.client.get(key).value) for key in (
            "/accounts/users/ann", "/accounts-signing/" + self.signer, "/accounts/signers/" + self.signer))
        right = Ed25519PrivateKey.from_private_bytes(base64.urlsafe_b64decode(private["private_key"] + "="))
        now = int(time.time())
        claims = {"aud": "/accounts/", "sub": "ann", "iat": now, "exp": now + 3600, "scope": "read root", "jti": "x",
                  "stamp": hashlib.sha256(f"{ann['id']}\n{ann['hash']}\n0\n".encode()).hexdigest()[:32]}

        def token(key=right, algorithm="EdDSA", kid=self.signer, **changes) -> str:
            kept = {name: value for name, value in (claims | changes).items() if value is not None}
            return jwt.encode(kept, key, algorithm, {"kid": kid})

        self.assertEqual(self.accounts.check_session(token()).scopes, ["read"])
        self.assertEqual(self.accounts.check_session(token(scope=None)).scopes, [])
        for wrong, why in [(token(None, "none"), "signature"), (token(Ed25519PrivateKey.generate()), "signature"),
                           (token(base64.urlsafe_b64decode(public["public_key"] + "="), "HS256"), "signature"),
                           (token(kid="../users/ann"), "malformed session"), (token(kid=""), "malformed session"),
                           (token(kid="other"), "signer"), (token(aud="/other/"), "aud"), (token(aud=None), "aud"),
                           (token(exp=None), "exp"), (token(exp="never"), "exp"), (token(exp=2 * now), "exp"),
                           (token(nbf=now + 3000), "future"), (token(stamp=None), "stamp"), (token(stamp=""), "ended")]:
            self.refused(why, self.accounts.check_session, wrong)


if __name__ == "__main__":
    main()
