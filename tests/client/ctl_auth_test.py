#!/usr/bin/env python3
"""Tests holdfastctl's logins and its user, role and auth commands against real servers.

ctl_auth_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl)
"""

import json
import os
import pty
import select
import shlex
import signal
import subprocess
import sys
import termios
import unittest
from pathlib import Path

from harness.members import FAST_HASHES, Cluster
from harness.waiting import PATIENCE

ENVIRONMENT = {"PATH": f"{Path(sys.argv[1]).resolve()}/bin:{os.environ['PATH']}", "ETCDCTL_API": "3"}
USAGE, UNAVAILABLE, REFUSED = 2, 3, 5
# Every password contains this word, and no output may contain it.
SECRET = "sesame"
ROOT, ANN = "--user root:sesame-r", "--user ann:sesame-a"
HASH = "$2b$04$38Li2XCJlgJGBlAroeRz6.FNGSnUGQKbHcM/d/48ynSQX2mGCs0RW"  # The hash of "sesame-h".


def read_until(fd: int, words: str) -> str:
    seen = b""
    while not seen.endswith(words.encode()):
        if not select.select([fd], [], [], PATIENCE)[0] or not (byte := os.read(fd, 1)):
            raise AssertionError(f"no {words!r} in {seen!r}")
        seen += byte
    return seen.decode()


class Base(Cluster):
    base_flags = (FAST_HASHES,)

    def setUp(self) -> None:
        super().setUp()
        self.endpoints = self.address()  # Nothing listens at this address.

    def spawn(self, line: str, variables: dict | None = None, **streams) -> subprocess.Popen:
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE) | streams
        process = self.enterContext(subprocess.Popen(shlex.split(line), cwd=self.folder,
                                                     env=ENVIRONMENT | (variables or {}), **streams))
        self.addCleanup(process.kill)
        return process

    def serve(self, size: int = 1, program: str = "holdfastd", scheme: str = "http", prepare=None,
              certificate: tuple[Path, Path] | None = None) -> str:
        """Starts another cluster, adds it to `members`, and returns its endpoints once all are healthy.

        Before each member starts, `prepare` is called with its flags for `snapshot restore`.
        """
        earlier = self.members
        for member in self.new_cluster(f"m{len(earlier) + i}" for i in range(size)):
            member.scheme, member.certificate, member.ready_path = scheme, certificate, "/health"
            member.env, member.cwd = ENVIRONMENT, self.folder
            if prepare:
                prepare(f"--name {member.name} --data-dir {member.name} {self.initial_cluster_flag()} "
                        f"--initial-advertise-peer-urls {member.peer}")
            member.launch(*program.split(), stdout=subprocess.DEVNULL)
        self.settle()
        self.endpoints = ",".join(member.url for member in self.members)
        self.members = earlier + self.members
        return self.endpoints

    def start(self, words: str, variables: dict | None = None, lead: str = "setsid", **streams) -> subprocess.Popen:
        """Starts holdfastctl in a new session, so that it cannot use the test runner's terminal."""
        timeout = "" if "--timeout" in words else f"--timeout {PATIENCE}s"
        return self.spawn(f"{lead} holdfastctl {timeout} {words}",
                          {"HOLDFAST_ENDPOINTS": self.endpoints} | (variables or {}), **streams)

    def ctl(self, words: str, code: int = 0, given: bytes = b"", **variables: str) -> str:
        """Runs holdfastctl and returns its stdout, plus its stderr if it is expected to fail."""
        process = self.start(words, {f"HOLDFAST_{name}": value for name, value in variables.items()})
        out, self.said = (text.decode(errors="replace") for text in process.communicate(given, 2 * PATIENCE))
        self.assertEqual(process.returncode, code, f"{words}\n{out}{self.said}")
        self.assertNotIn(SECRET, out + self.said)
        return out + self.said if code else out

    def json(self, words: str, **settings):
        return json.loads(self.ctl(f"-w json {words}", **settings))

    def write(self, name: str, content: bytes) -> None:
        (self.folder / "next").write_bytes(content)
        (self.folder / "next").replace(self.folder / name)

    def enable(self) -> None:
        for line in ("user add root:sesame-r", "user add ann:sesame-a", "role add app", "user grant-role ann app",
                     "role grant-permission app readwrite app/ --prefix", "put app/k v", "auth enable"):
            self.ctl(line)


class Commands(Base):
    def test_output_and_effects_match_etcdctl(self) -> None:
        etcd = self.serve(program="etcd")
        self.serve()
        script = f"""user add root:sesame-r; user add ann --interactive=false; user add 'Zoë B' --no-password
            user add a:b --new-user-password sesame; user add c:sesame:x; user list; role add app; role add user
            role list; role get app; role grant-permission app read a; role grant-permission app WRITE b d
            role grant-permission app readwrite e/ --prefix; role grant-permission app read x --from-key
            role grant-permission user read '' --prefix; role get app; user get ann; user grant-role ann app
            user grant-role ann user; user get ann; user get ann --detail; role revoke-permission app a
            role revoke-permission app b d; role revoke-permission app e/ --prefix
            role revoke-permission app x --from-key; role revoke-permission user '' --prefix; user get ann --detail
            auth enable; {ANN} user get ann; --user a:b --password sesame user get a:b; --user c:sesame:x user get c
            {ROOT} user get root; {ROOT} user passwd c --interactive=false; --user c:sesame-a user get c
            {ROOT} auth disable; user revoke-role ann app; role delete user; user get ann; user delete ann; user list"""
        for line in script.replace("\n", ";").split(";"):
            theirs = self.spawn(f"etcdctl --endpoints {etcd} --dial-timeout {PATIENCE}s --command-timeout {PATIENCE}s "
                                + line).communicate(b"sesame-a\n", PATIENCE)[0].decode()
            self.assertEqual(self.ctl(line, given=b"sesame-a\n"), theirs, line)

    def test_json_and_limits(self) -> None:
        self.serve()
        self.assertEqual(self.ctl("auth status"), "Authentication Status: false\nAuthRevision: 1\n")
        self.assertEqual(self.json("user list")["users"], [])
        self.assertIn("user add root", self.ctl("auth enable", REFUSED))
        self.enable()
        self.assertTrue(self.json("auth status")["enabled"])
        users = self.json(f"{ROOT} user list")
        self.assertEqual((users["users"], users["freshness"]["proof"], self.said), (["ann", "root"], "proven", ""))
        granted = [{"type": "readwrite", "permType": 2, "perm_type": 2, "key": "YXBwLw==", "range_end": "YXBwMA=="}]
        self.assertEqual(self.json(f"{ANN} role get app")["perm"], granted)
        self.assertEqual(self.json(f"{ANN} user get ann --detail")["permissions"], {"app": granted})
        self.assertEqual(self.ctl(f"{ROOT} auth limit user ann --max-age 4h"), "Limit of user ann: 4h\n")
        self.assertIn("cluster_id_hex", self.json(f"{ROOT} auth limit role app --max-age 300s")["header"])
        self.assertEqual(self.ctl(f"{ROOT} auth limits"), "user, ann, 4h\nrole, app, 5m\n")
        self.assertEqual(self.ctl(f"{ANN} auth whoami"), "User: ann\nRoles: app\nKnown by: token\nLimit: 4h\n")
        self.ctl(f"{ROOT} auth limit user ann --max-age 0")
        self.assertEqual(self.json(f"{ROOT} auth limits")["limits"], [{"role": "app", "max_age_ms": 300_000}])
        self.assertIn("user name not found", self.ctl(f"{ROOT} auth limit user bob --max-age 1s", REFUSED))

    def test_role_root_need_not_be_added_or_granted(self) -> None:
        self.serve()
        self.ctl("user add root:sesame-r")
        self.ctl("user grant-role root root")
        unadded = self.ctl("user get root --detail")
        self.ctl("user revoke-role root root")
        self.ctl("role add root")
        self.ctl("auth enable")
        self.assertEqual(self.ctl(f"{ROOT} user get root --detail"), unadded)

    def test_new_passwords_from_files_and_hashes(self) -> None:
        self.serve()
        self.enable()
        self.write("pw", "\ufeffsesame ö \r\n".encode())
        ways = [("--new-user-password-file pw", "sesame ö"), (f"--password-hash {HASH}", "sesame-h")]
        for user, order in (("bob", ways), ("cyd", ways[::-1])):
            for verb, (option, password) in zip(("add", "passwd"), order):
                self.ctl(f"{ROOT} user {verb} {user} {option}")
                self.ctl(f"--user '{user}:{password}' auth whoami")
        self.ctl(f"{ROOT} user add dan --password-hash sesame", REFUSED)

    def test_an_etcd_is_given_no_hash(self) -> None:
        self.serve(program="etcd")
        self.assertIn("it is etcd", self.ctl(f"user add ann --password-hash {HASH}", REFUSED))
        self.assertEqual(self.ctl("user list"), "")

    def test_wrong_usage_names_its_cause(self) -> None:
        self.write("wide", SECRET.encode("utf-16"))
        self.write("two", b"sesame\nsesame\n")
        for line, text in {
            "--user '' get k": "--user: it is empty", "--user ann: get k": "password is empty",
            "--user :sesame get k": "name is empty", "--password sesame get k": "but no user",
            f"{ANN} --token-file two get k": "both", "--user a --password sesame --password-file two get k": "both",
            "--user ann --password-file wide status": "UTF-16", "--token-file two status": "several lines",
            "--token-file none status": "no such file", "--user ann get k": "--password-file",
            "--pasword=sesame get k": "did you mean --password", "get k --user ann sesame": "too many",
            "user add ann sesame": "too many", "user add ann": "no password", "user add ann:": "--no-password",
            "user add ann --new-user-password= --interactive=false": "it is empty",
            "user add ann --no-password --new-user-password sesame": "excludes", "user get \udcff": "UTF-8",
            "user passwd ann --new-user-password-file wide": "UTF-16", "role add ''": "it is empty",
            "role grant-permission r all k": "readwrite", "role grant-permission r read ''": "--prefix",
            "role grant-permission r read b a": "ENDKEY", "role revoke-permission r a b --prefix": "excludes",
            "auth limit user ann": "--max-age", "auth limit role r --max-age 999ms": "from 1s",
            "auth limit role r --max-age 5": "such as", "auth limit role r --max-age inf": "0 removes",
            "auth token": "--user", "user list --consistency fresh": "stale-if-down",
            f"migrate --from {self.endpoints} --from-password sesame": "--from-user",
        }.items():
            with self.subTest(ascii(line)):
                self.assertIn(text, self.ctl(line, USAGE))
        # The first line of a value must not be mistaken for the password.
        self.assertIn("no terminal", self.ctl("--user ann put k", USAGE, given=b"one\ntwo\n"))
        self.assertIn("nothing was changed", self.ctl(f"{ROOT} --timeout 50ms role add r", UNAVAILABLE))

    def test_reads_work_without_a_quorum_and_report_their_age(self) -> None:
        first, second, _ = self.serve(3).split(",")
        self.enable()
        self.ctl(f"{ROOT} auth limit user ann --max-age 1s")
        self.endpoints = second
        before = {line: self.ctl(f"{ROOT} {line}") for line in (
            "user list", "user get ann --detail", "role list", "role get app", "auth status", "auth limits")}
        for member in self.members[::2]:
            member.kill()
        self.endpoints = f"{first},{second}"
        for line, answer in before.items():
            self.assertEqual(self.ctl(f"{ROOT} {line}"), answer)
            self.assertRegex(self.said, r"no quorum.* age=[\d.]+s proof=proven")
        self.assertRegex(self.ctl(f"{ROOT} user get bob", REFUSED), r"(?s)age=\d.*not found")
        self.assertGreater(self.json(f"{ROOT} user list --consistency bounded=1h")["freshness"]["age_seconds"], 0)
        for line in ("user list --consistency bounded=0s", "user list --consistency linearizable"):
            self.ctl(f"{ROOT} {line}", UNAVAILABLE)
        self.write("token", self.ctl(f"{ROOT} auth token").encode())
        self.assertEqual(self.json("--token-file token auth whoami")["user"], "root")
        self.endpoints = second
        self.assertIn("no leader", self.ctl(f"{ROOT} role add late", UNAVAILABLE))
        self.assertIn("unhealthy", self.ctl(f"{ROOT} endpoint health", UNAVAILABLE))
        # By now the member has had no leader for longer than ann's age limit.
        self.assertIn("RIGHTS_TOO_OLD", self.ctl(f"{ANN} user get ann", UNAVAILABLE))


class Logins(Base):
    def test_every_command_logs_in(self) -> None:
        self.serve()
        leader = self.json("status")[0]["leader_hex"]
        self.enable()
        self.write("token", self.ctl(f"{ROOT} auth token").encode())
        self.write("cut", (self.folder / "token").read_bytes()[:-5])
        users = ("get app/k", "put app/k v", "del app/x", "txn", "status", "endpoint health", "member list",
                 "auth whoami", "clients")
        roots = ("put k v", f"move-leader {leader}", "snapshot save file", "snapshot save -", "backup dir",
                 "user list", "role add r", f"member add b --learner --peer-urls http://{self.address()}")
        for line in (*users, *roots, "watch k"):
            with self.subTest(line):
                script = b"\nput app/k v\n"
                self.assertRegex(self.ctl(line, REFUSED, script), "(?s)user name is empty.*--user")
                self.assertIn("authentication failed", self.ctl(f"--user '{line}' --password sesame {line}", REFUSED, script))
                self.assertIn("invalid auth token", self.ctl(f"--token-file cut {line}", REFUSED, script))
                if line in users:
                    self.ctl(f"{ANN} {line}", given=script)
                else:
                    self.assertIn("permission denied", self.ctl(f"{ANN} {line}", REFUSED))
                if line != "watch k":
                    self.ctl(f"{line} --token-file token", given=script)
        self.assertEqual(self.json(f"{ANN} status")[0]["freshness"]["proof"], "proven")
        self.assertTrue(self.json(f"{ANN} endpoint health")[0]["health"])
        self.ctl("snapshot status file", USER="ann", PASSWORD_FILE="none")

    def test_while_auth_is_off_a_user_does_no_harm(self) -> None:
        self.serve()
        for line in ("put k v", "status", "role add r", "snapshot save file", "backup dir"):
            self.ctl(f"{ANN} {line}")
            self.assertEqual(self.said, "")
        self.assertFalse(self.json(f"{ANN} auth whoami")["auth_enabled"])
        self.assertIn("not enabled", self.ctl(f"{ANN} auth token", REFUSED))

    def test_options_override_environment_variables(self) -> None:
        self.serve()
        self.enable()
        self.write("pw", b"sesame-a\n")
        self.write("token", self.json(f"{ANN} auth token")["token"].encode())
        root = {"USER": "root", "PASSWORD": "sesame-r"}
        for options, settings in (
            ("", {"USER": "ann:sesame-a"}), ("", {"USER": "ann\r", "PASSWORD": "sesame-a\r"}),
            ("", {"USER": "ann", "PASSWORD_FILE": "pw"}), ("", {"TOKEN_FILE": "token"}),
            ("--user ann", {"PASSWORD": "sesame-a"}), ("--password-file pw", root | {"USER": "ann"}),
            (ANN, root), (ANN, {"TOKEN_FILE": "none"}), ("--token-file token", root),
            ("--user ann", root | {"given": b"\xef\xbb\xbfsesame-a\r\n"}),
        ):
            with self.subTest(options=options, settings=settings):
                self.assertEqual(self.json(f"{options} auth whoami", **settings)["user"], "ann")

    def test_a_certificate_names_the_user_unless_one_logs_in(self) -> None:
        self.assertEqual(self.spawn("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ann "
                                    "-addext subjectAltName=IP:127.0.0.1 -keyout key -out crt").wait(), 0)
        self.serve(program="holdfastd --cert-file crt --key-file key --trusted-ca-file crt --client-cert-auth",
                   scheme="https", certificate=(self.folder / "crt", self.folder / "key"))
        tls = "--cacert crt --cert crt --key key"
        watch = self.start(f"{tls} {ROOT} watch k --rev 1")
        self.ctl(f"{tls} put k before")
        read_until(watch.stdout.fileno(), "before\n")
        for line in ("user add root:sesame-r", "user add ann --no-password", "auth enable", f"{ROOT} put k after"):
            self.ctl(f"{tls} {line}")
        read_until(watch.stdout.fileno(), "after\n")
        self.assertIn("User: ann\nRoles:\nKnown by: certificate\n", self.ctl(f"{tls} auth whoami"))
        self.assertIn("User: root\n", self.ctl(f"{tls} {ROOT} auth whoami"))

    def run_at_tty(self, words: str, *answers: str) -> int:
        """Runs holdfastctl at a terminal, types `answers`, and returns the exit code."""
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        process = self.start(words, lead="""setsid --ctty sh -c 'eval exec "$*"' env""", stdin=terminal)
        for answer in answers:
            self.assertIn("assword", read_until(keyboard, ": "))
            os.write(keyboard, answer.encode())
            self.assertEqual(read_until(keyboard, "\n"), "\r\n")
        code = process.wait(PATIENCE)
        self.assertTrue(termios.tcgetattr(terminal)[3] & termios.ECHO)
        return code

    def test_password_prompts_do_not_echo(self) -> None:
        self.serve()
        self.enable()
        self.assertEqual(self.run_at_tty("--user root user add bob", "sesame-r\n", "sesame 1\n", "sesame 2\n"), USAGE)
        self.assertEqual(self.run_at_tty(f"{ROOT} user add bob", "sesame 1\n", "sesame 1\n"), 0)
        self.ctl("--user 'bob:sesame 1' auth whoami")
        self.assertEqual(self.run_at_tty(f"{ROOT} user passwd bob --interactive=false",
                                         "sesame 2\n"), 0)
        self.write("value", b"one\ntwo\n")
        self.assertEqual(self.run_at_tty("--user ann put app/k <value", "sesame-a\n"), 0)
        self.assertEqual(self.ctl(f"{ANN} get app/k --raw"), "one\ntwo\n")
        self.assertEqual(self.run_at_tty("--user ann status", "\x04"), USAGE)
        # A background job may ignore SIGINT.
        self.assertIn(self.run_at_tty("--user ann status", "ses\x03"), (-signal.SIGINT, USAGE))


class LongRunning(Base):
    def test_a_watch_survives_auth_and_a_new_password_but_not_a_revocation(self) -> None:
        self.serve()
        self.write("pw", b"sesame-a")
        watch = self.start("--user ann --password-file pw watch app/k --rev 1")
        self.ctl("put app/k first")
        read_until(watch.stdout.fileno(), "first\n")
        self.enable()
        self.ctl(f"{ROOT} put app/k second")
        self.assertEqual(read_until(watch.stdout.fileno(), "second\n"), "PUT\napp/k\nv\nPUT\napp/k\nsecond\n")
        self.ctl(f"{ROOT} user passwd ann --new-user-password sesame-2")
        self.ctl(f"{ROOT} put app/k third")
        self.write("pw", b"sesame-2")
        self.assertEqual(read_until(watch.stdout.fileno(), "third\n"), "PUT\napp/k\nthird\n")
        self.ctl(f"{ROOT} user revoke-role ann app")
        self.ctl(f"{ROOT} put app/k fourth")
        out, error_text = watch.communicate(timeout=PATIENCE)
        self.assertEqual((watch.returncode, out), (REFUSED, b""))
        self.assertIn(b"permission denied", error_text)

    def test_backups_take_a_new_token(self) -> None:
        self.serve()
        self.enable()
        self.ctl(f"{ROOT} snapshot save file")
        self.assertEqual(self.said, "")
        self.write("token", self.ctl(f"{ROOT} auth token").encode())
        backup = self.start("--token-file token backup dir --every 100ms")
        read_until(backup.stdout.fileno(), "auth on")
        self.ctl(f"{ROOT} user passwd root --new-user-password sesame-r")
        read_until(backup.stderr.fileno(), "invalid auth token")
        revision = self.json(f"{ROOT} put k v")["header"]["revision"]
        self.write("token", self.ctl(f"{ROOT} auth token").encode())
        read_until(backup.stdout.fileno(), f"{revision}.hfb")
        backup.terminate()
        self.assertNotIn(b"no users or roles", backup.communicate()[1])

    def test_migrate_logs_in_again_on_both_sides(self) -> None:
        for program in ("etcd", "holdfastd"):
            with self.subTest(program):
                source = self.serve(program=program)
                self.enable()
                self.serve()
                self.enable()
                migrate = f"{ROOT} migrate --from {source}"
                self.assertRegex(self.ctl(migrate, REFUSED), "the source: .*user name is empty.*--from-user")
                migrate += " --from-user root:sesame-r"
                watch = self.start(f"{ANN} watch app/new --rev 1")
                following = self.start(f"{migrate} --force")
                read_until(following.stderr.fileno(), "lag 0")
                for side in (source, self.endpoints):
                    self.ctl(f"{ROOT} user passwd root --new-user-password sesame-r", ENDPOINTS=side)
                self.ctl(f"{ROOT} put app/new moved", ENDPOINTS=source)
                read_until(watch.stdout.fileno(), "moved\n")
                following.terminate()
                self.assertEqual(following.wait(PATIENCE), 0)
                self.ctl(f"{migrate} --until-caught-up --verify --finish")
                self.assertIn("2 keys equal", self.said)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
