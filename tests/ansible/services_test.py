"""Runs the role's step for users and roles against a member: services_test.py BUILD_DIR."""

import base64
import json
import shutil
import subprocess
import sys
import unittest
from pathlib import Path

from harness.ports import own_host
from harness.programs import NEW
from harness.scratch import scratch_folder
from harness.server import Server
from harness.waiting import PATIENCE

ADMIN = Path(__file__).resolve().parents[2] / "deploy/ansible/roles/holdfast/files/admin.py"
ODD_PREFIXES = ["-a b/$(false)'\"\\/", "/é/"]


class Services(unittest.TestCase):
    def setUp(self):
        self.dir, host = scratch_folder(self) / "prod", own_host(0)  # The role knows only the port 2379.
        subprocess.run([NEW.parent / "holdfastctl", "certs", "init", self.dir, f"a={host}"], env={}, check=True, capture_output=True)
        member = Server(f"{host}:2379")
        self.addCleanup(member.kill)
        member.scheme, member.certificate = "https", (self.dir / "clients/root/client.crt", self.dir / "clients/root/client.key")
        member.run([NEW, f"--data-dir={self.dir.parent}/data", f"--listen-client-urls={member.url}", f"--listen-peer-urls=http://{host}:2380",
                    "--cert-file=server.crt", "--key-file=server.key", "--trusted-ca-file=client-ca.crt", "--client-cert-auth",
                    f"--root-password-file={self.dir}/root.password", "--bcrypt-cost=4"], cwd=self.dir / "members/a")
        member.await_ready()

    def attempt(self, *words, user="root", seconds=PATIENCE):
        return subprocess.run([NEW.parent / "holdfastctl", "--service-dir", self.dir / "clients" / user, f"--timeout={seconds}s", *words],
                              env={}, text=True, capture_output=True)

    def ctl(self, *words):
        done = self.attempt(*words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def apply(self, fails_with="", **services):
        """Returns what the step prints, which is empty if it has changed nothing."""
        plan = {"programs": str(NEW.parent), "dir": str(self.dir), "certificate_days": 30, "services": services}
        done = subprocess.run([sys.executable, "-B", ADMIN, "services"], input=json.dumps(plan), text=True, capture_output=True)
        self.assertEqual(done.returncode, int(bool(fails_with)), done.stderr)
        self.assertIn(fails_with, done.stderr)
        return done.stdout

    def permissions(self, role):
        return sorted((one["type"], base64.b64decode(one["key"]).decode())
                      for one in json.loads(self.ctl("role", "get", role, "-w", "json"))["perm"])

    def names(self, kind):
        return set(self.ctl(kind, "list").split()) - {"root"}

    def test_what_leaves_the_inventory_is_denied(self):
        self.apply(edge={"read": ["/secrets/"], "write": ["/config/"]}, job={"write": ["/jobs/"]})
        calls = (("edge", "get", "/secrets/", "--prefix"), ("edge", "put", "/config/a", "1"), ("job", "put", "/jobs/a", "1"))
        for user, *words in calls:
            self.assertNotIn("denied", self.attempt(*words, user=user).stderr)
        shutil.copytree(self.dir / "clients/job", self.dir.parent / "job")
        self.assertIn("removed the service job", self.apply(edge={"read": ["/config/"]}))
        self.assertIn("revoked", self.attempt("put", "/jobs/a", "1", user="../../job", seconds=3).stderr)
        for user, *words in calls[:2]:
            self.assertIn("permission denied", self.attempt(*words, user=user).stderr)
        self.assertEqual(self.attempt("get", "/config/a", "--print-value-only", user="edge").stdout, "1\n")
        self.assertEqual((self.names("user"), self.names("role")), ({"edge"}, {"edge", "ansible-service-edge"}))
        self.assertNotIn("/secrets/", (self.dir / "clients/edge/prefixes").read_text())
        self.apply()
        self.assertEqual((self.names("user"), self.names("role")), (set(), set()))

    def test_edits_of_its_roles_are_undone_and_a_second_run_changes_nothing(self):
        edge = {"read": ["/a/", "/b/", "/c/", "/w/", *ODD_PREFIXES], "write": ["/w/"], "accounts": ["/accounts/"]}
        self.apply(edge=edge)
        wanted = self.permissions("edge")
        for edit in (["readwrite", "/a/", "--prefix"], ["read", "/b/", "/z"], ["read", "/b/"], ["read", "/b/", "--from-key"],
                     ["write", "", "--prefix"], ["read", "", "/z"], ["read", "x\n", "--prefix"]):
            self.ctl("role", "grant-permission", "edge", *edit)
        self.ctl("role", "revoke-permission", "edge", "/c/", "--prefix")
        self.ctl("user", "revoke-role", "edge", "edge")
        self.assertNotEqual(self.apply(edge=edge), "")
        self.assertEqual(self.permissions("edge"), wanted)
        self.assertEqual(json.loads(self.ctl("user", "get", "edge", "-w", "json"))["roles"], ["edge"])
        before = self.ctl("auth", "status")
        self.assertEqual((self.apply(edge=edge), self.ctl("auth", "status")), ("", before))

    def test_a_service_made_by_hand_is_changed_only_once_the_inventory_lists_it(self):
        for name in ("edge", "mine"):
            self.ctl("service", "add", self.dir, name, "--read=/")
        # `service add` alone refuses accounts that lie under a prefix which the role may still read.
        self.apply(edge={"accounts": ["/accounts/"]})
        self.assertEqual(self.permissions("edge"), [("read", "/accounts/")])
        self.apply()
        self.assertEqual((self.names("user"), self.permissions("mine")), ({"mine"}, [("read", "/")]))

    def test_a_role_of_others_is_refused_and_holds_up_no_revocation(self):
        self.apply(edge={"read": ["/a/", "/b/"]}, job={"read": ["/a/"]})
        self.ctl("role", "add", "admins")
        self.ctl("role", "grant-permission", "admins", "readwrite", "/", "--prefix")
        self.apply("already has permissions", admins={"read": ["/a/"]}, edge={"read": ["/a/"]})
        self.assertEqual((self.names("user"), self.permissions("edge")), ({"edge"}, [("read", "/a/")]))
        self.apply()
        self.assertEqual(self.permissions("admins"), [("readwrite", "/")])

    def test_a_manager_of_accounts_gets_only_what_its_writes_need(self):
        manager = {"accounts": ["/a/"], "manage_accounts": ["/a/"]}
        self.apply(shop=manager)
        folders = ("fields", "keys", "removed/keys", "removed/users", "users")
        self.assertEqual(self.permissions("shop"),
                         [("read", "/a/"), *(("write", f"/a/{folder}/") for folder in folders)])
        self.assertEqual(self.apply(shop=manager), "")
        self.apply(shop={"accounts": ["/a/"]})
        self.assertEqual(self.permissions("shop"), [("read", "/a/")])

    def test_a_site_agent_follows_its_prefixes_and_its_address(self):
        def apply(address, *prefixes):
            return self.apply(edge={"read": ["/a/"]}, site={"read": prefixes, "site-agent": [address]})

        listed = self.dir / "clients/edge/site_agents"
        apply("::1", "/a/", "/b/")
        self.assertNotIn("removed", apply("::1", "/a/"))
        self.assertEqual(self.permissions("site"), [("read", "/a/"), ("read", "holdfast/readers")])
        self.assertEqual((apply("::1", "/a/"), listed.read_text()), ("", "https://[::1]:2382\n"))
        self.assertIn("removed the service site", apply("localhost", "/a/"))
        self.assertEqual((apply("localhost", "/a/"), listed.read_text()), ("", "https://localhost:2382\n"))
        self.assertIn("no such key", self.attempt("get", "/a/", user="site").stderr)
        self.apply(edge={"read": ["/a/"]})
        self.assertEqual((self.names("user"), listed.read_text().split()), ({"edge"}, []))

    def test_a_site_agent_made_by_hand_does_not_become_a_service(self):
        self.ctl("service", "add", self.dir, "site", "--read=/a/", "--site-agent=localhost")
        self.apply("added by hand", site={"read": ["/b/"]})
        self.assertEqual(self.permissions("site"), [("read", "/a/"), ("read", "holdfast/readers")])

    def test_an_interrupted_withdrawal_is_completed(self):
        self.apply(edge={"read": ["/a/"]})
        self.ctl("user", "delete", "edge")
        self.apply()
        self.assertEqual(self.names("role"), set())


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
