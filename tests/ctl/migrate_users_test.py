#!/usr/bin/python3
"""Tests `holdfastctl migrate --users` with a real etcd and with Holdfast as the source."""

import gzip
import json
from contextlib import closing

from agent.stand_ins import Relay, unimplemented
from ctl.shell import ANN, REFUSED, ROOT, Base, http, main, read_until
from harness.waiting import PATIENCE

FINISH = "--until-caught-up --verify --finish"


class UserMigration(Base):
    def start_both(self, source: str = "etcd --heartbeat-interval 20 --election-timeout 200", target: str = "holdfastd",
                   size: int = 1) -> None:
        self.source = self.serve(program=source)
        self.enable()
        self.serve(size, target)
        self.migrate = f"migrate --from {self.source} --from-user root:sesame-r --users"

    def on_source(self, *lines: str) -> None:
        for line in lines:
            self.ctl(f"{ROOT} {line}", ENDPOINTS=self.source)

    def post(self, path: str, *requests: dict) -> None:
        """Sends auth requests directly to the source. holdfastctl would reject them or be slow."""
        token = {"Authorization": self.ctl(f"{ROOT} auth token", ENDPOINTS=self.source).strip()}
        for request in requests:
            status, body = http(self.source, "POST", f"/v3/auth/{path}", json.dumps(request), token)
            self.assertEqual(status, 200, body)

    def save(self) -> bytes:
        self.assertEqual(self.spawn(f"etcdctl --endpoints {self.source} --dial-timeout {PATIENCE}s {ROOT} "
                                    "snapshot save file").wait(PATIENCE), 0)
        return (self.folder / "file").read_bytes()

    def refused(self, more: str, words: str) -> None:
        """Checks that the migration is rejected with `words` in its message, and writes nothing."""
        before = self.json("auth status")
        self.assertIn(words, self.ctl(f"{self.migrate} {FINISH} {more}", REFUSED))
        after = self.json("auth status")
        self.assertEqual(*((seen["auth_revision"], seen["header"]["revision"]) for seen in (before, after)))

    def test_one_command_preserves_every_login(self) -> None:
        self.start_both(target="holdfastd --password-min-length 20", size=3)
        self.post("user/add", {"name": "empty"}, *({"name": f"u{i}", "password": f"sesame{i}"} for i in range(150)))
        self.on_source("user add cert --no-password", "user add Zoë:sesame-ü", "role add odd", "user grant-role Zoë odd",
                       f"role grant-permission app read {'b' * 4000} {'c' * 4000}",
                       "role grant-permission app write x --from-key",
                       f"user add long:{'sesame' * 20}")
        self.post("role/grant", *({"name": "odd", "perm": {"range_end": end}} for end in ("", "AA==", "eg==")))
        self.ctl(f"{self.migrate} {FINISH}")
        self.assertRegex(self.said, r"(?s)'odd': 3 permissions.*'empty' is left without.*156 users and 3 roles.*auth is on")
        self.assertEqual(self.said.count("WARNING"), 2)
        for line in (f"{ANN} get app/k", f"{ANN} user get ann --detail", f"{ROOT} user list", f"{ANN} put y 1",
                     "--user u149:sesame149 user get u149", f"{ROOT} get '' --prefix",
                     f"--user long:{'sesame' * 20} user get long"):
            self.assertEqual(self.ctl(line), self.ctl(line, ENDPOINTS=self.source))
        for side in (self.source, self.endpoints):
            for line in (f"{ANN} get y", "--user Zoë:sesame-ü get app/k"):
                self.assertIn("permission denied", self.ctl(line, REFUSED, ENDPOINTS=side))
        for name, code in (("cert", REFUSED), ("empty", 0)):
            self.ctl(f"{ROOT} user passwd {name} --new-user-password {'sesame' * 4}")
            self.ctl(f"--user {name}:{'sesame' * 4} auth whoami", code)

    def test_it_converges_and_keeps_the_targets_own_users(self) -> None:
        self.start_both()
        self.on_source("user add bob:sesame", "user add eve:sesame", "role add old", "user grant-role ann old",
                       "user grant-role ann root", "role grant-permission app read gone")
        self.ctl("user add own:sesame")
        self.ctl("role add app")
        self.refused("--force", "role 'app' already exists in the target")
        self.ctl("role delete app")
        killed = self.start(self.migrate)
        self.assertIn("open to any client", read_until(killed.stderr.fileno(), "lag 0"))
        killed.kill()
        self.assertIn("finish with --users", self.ctl(self.migrate.replace("--users", FINISH), REFUSED))
        self.assertEqual(self.ctl("user list").split(), ["ann", "bob", "eve", "own", "root"])
        self.on_source("user delete bob", "role delete old", "user revoke-role ann root", "role revoke-permission app gone",
                       "user delete eve", "user add eve --no-password", "role grant-permission app read app/ --prefix")
        following = self.start(f"{self.migrate} --verify --finish")
        read_until(following.stderr.fileno(), "lag 0")
        self.on_source("user passwd ann --new-user-password sesame-late")
        following.terminate()
        self.assertEqual(following.wait(PATIENCE), 0)
        self.assertEqual(self.ctl(f"{ROOT} user list").split(), ["ann", "eve", "own", "root"])
        user_detail = "--user ann:sesame-late user get ann --detail"
        self.assertEqual(self.ctl(user_detail), self.ctl(user_detail, ENDPOINTS=self.source))
        for login, code in ((ANN, REFUSED), ("--user eve:sesame", REFUSED), ("--user own:sesame", 0)):
            self.ctl(f"{login} auth whoami", code)

    def test_no_signal_cuts_over_a_target_that_lags(self) -> None:
        self.start_both("holdfastd")
        self.on_source("auth disable")
        migrate = f"migrate --from {self.source} --finish"
        self.ctl(migrate.replace("--finish", "--until-caught-up"))
        for number in range(1000, 1500):
            self.assertEqual(http(self.source, "POST", "/v3/kv/put", json.dumps({"key": str(number)}))[0], 200)
        for words in (" --until-caught-up", ""):
            running = self.start(migrate + words)
            read_until(running.stderr.fileno(), "resuming")
            running.terminate()
            if running.wait(PATIENCE) == 0:
                break
        self.assertEqual(running.returncode, 0)
        count = json.dumps({"key": "AA==", "range_end": "AA==", "count_only": True})
        self.assertEqual(*(json.loads(http(side, "POST", "/v3/kv/range", count)[1])["count"] for side in (self.source, self.endpoints)))

    def test_a_snapshot_must_be_intact_current_and_from_this_etcd(self) -> None:
        self.start_both()
        whole = self.save()
        member = self.json(f"{ROOT} user list", ENDPOINTS=self.source)["header"]["member_id_hex"].encode()
        for content, words in ((whole[:9000], "truncated"), (whole.replace(b"$2a$", b"$2b$"), "SHA-256"),
                               (gzip.compress(whole), "not an etcd snapshot"), (b"", "not an etcd snapshot"),
                               (whole[:-32].replace(b"authUsers", b"authUserz"), "not etcd's"),
                               (whole[:-32].replace(member, b"f" * len(member)), "another cluster")):
            self.write("bad", content)
            self.refused("--etcd-snapshot bad", words)
        no_tmpdir = self.spawn(f"holdfastctl --endpoints {self.endpoints} {self.migrate} {FINISH} --etcd-snapshot file", {"TMPDIR": "nowhere"})
        self.assertIn(b"a fresh snapshot", no_tmpdir.communicate(timeout=PATIENCE)[1])
        self.refused("--etcd-snapshot m0", "a directory")
        for lines in (["user passwd ann --new-user-password sesame-2"], ["role add new"],
                      ["user delete ann", "user add ann:sesame-3", "user grant-role ann app"]):
            self.on_source(*lines)
            self.refused("--etcd-snapshot file", "older than the last change")
            self.save()
        self.ctl(f"{self.migrate} --until-caught-up --etcd-snapshot file")
        self.write("db", (self.folder / "m0/member/snap/db").read_bytes())
        self.ctl(f"{self.migrate} {FINISH} --etcd-snapshot db")
        self.assertIn("after 0 changes", self.said)
        self.ctl("--user ann:sesame-3 get app/k")

    def test_the_auth_revision_validates_a_file_if_no_snapshot_can_be_fetched(self) -> None:
        self.start_both()
        revision = max(rest[7] for rest in self.save().split(b"authRevision")[1:])
        relay = self.enterContext(closing(Relay(self.source.removeprefix("http://"))))
        relay.mocks["/etcdserverpb.Maintenance/Snapshot"] = unimplemented
        self.migrate = self.migrate.replace(self.source, relay.address)
        self.refused("", "fetching its snapshot")
        # The source is an etcd 3.4, so the relay answers AuthStatus as etcd 3.5 would.
        auth_status = "/etcdserverpb.Auth/AuthStatus"
        relay.mocks[auth_status] = lambda *_: iter([bytes([0x10, 1, 0x18, revision + 1])])
        self.refused("--etcd-snapshot file", "older than the last change")
        relay.mocks[auth_status] = lambda *_: iter([bytes([0x10, 1, 0x18, revision])])
        self.ctl(f"{self.migrate} --until-caught-up --etcd-snapshot file")
        self.assertNotIn("OLD password", self.said)
        del relay.mocks[auth_status]
        self.ctl(f"{self.migrate} --until-caught-up --etcd-snapshot file")
        self.assertIn("OLD password", self.said)

    def test_obstacles_are_reported_before_anything_is_written(self) -> None:
        self.start_both()
        self.refused(f"--endpoints {self.endpoints},{self.source}", "is etcd, and passwords")
        self.on_source("role grant-permission app read '' --prefix", f"role add {'n' * 1025}")
        as_root, self.migrate = self.migrate, self.migrate.replace("root:sesame-r", "ann:sesame-a")
        self.refused("", "--from-user with role root")
        self.migrate = as_root
        self.refused("", "1025 bytes in its name")
        keys_alone = self.migrate.replace("--users", "--until-caught-up")
        self.assertIn("add --users, or turn auth on", self.ctl(keys_alone, REFUSED))
        self.on_source("auth disable", f"role delete {'n' * 1025}")
        self.ctl(keys_alone)
        self.ctl(f"{self.migrate} --until-caught-up --finish")
        self.assertIn("verified", self.said)
        self.assertEqual(self.ctl("user list"), "ann\nroot\n")

    def test_from_holdfast_into_a_cluster_bootstrapped_with_auth_on(self) -> None:
        self.write("pw", b"sesame-t")
        self.start_both("holdfastd", "holdfastd --root-password-file pw")
        self.on_source("user add trial:sesame", "user grant-role trial root", "auth disable")
        self.refused("--user root:sesame-t", "'trial' would administer")
        self.on_source("user delete trial", "auth enable")
        self.on_source("auth limit user ann --max-age 4h", "auth limit role app --max-age 5m")
        for words in ("--until-caught-up", FINISH):
            self.ctl(f"--user root:sesame-t {self.migrate} {words}")
            self.ctl(f"{ANN} get app/k")
        self.ctl("--user root:sesame-t auth whoami", REFUSED)
        self.assertEqual(self.ctl(f"{ROOT} auth limits"), "user, ann, 4h\nrole, app, 5m\n")


if __name__ == "__main__":
    main()
