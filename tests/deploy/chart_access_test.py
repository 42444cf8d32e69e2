"""Runs the chart's loop for users and roles against a member: chart_access_test.py BUILD_DIR SOURCE_DIR."""

import base64
import json
import signal
import subprocess
import sys
import unittest
from pathlib import Path

from harness.ports import reserved_address
from harness.programs import NEW
from harness.scratch import scratch_folder
from harness.server import Server
from harness.waiting import eventually

SCRIPT = Path(sys.argv[2], "deploy/helm/holdfast/scripts/access.sh")
ODD_PREFIXES = ["-a b/$(false)$$'\"`x`\\n*]\n", "@", "é", "read", "option", "~\x7f"]


def client(name, version, *permissions):
    return ["client", name, "role", f"helm-{name}-{version:016x}", *permissions]


class Loop(unittest.TestCase):
    def setUp(self):
        self.folder = scratch_folder(self)
        self.ready = self.folder / "ready"
        self.member, self.loop = Server(self.enterContext(reserved_address())), Server()
        self.addCleanup(self.member.kill)
        self.addCleanup(self.loop.kill)
        self.member.run([NEW, f"--data-dir={self.folder}/data", f"--listen-client-urls={self.member.url}",
                         f"--listen-peer-urls=http://{self.enterContext(reserved_address())}"])
        self.member.await_ready()
        self.environment = {"PATH": f"{NEW.parent}:/usr/bin:/bin", "HOLDFAST_ENDPOINTS": self.member.client}

    def ctl(self, *words):
        return subprocess.check_output(["holdfastctl", *words], env=self.environment, text=True)

    def start(self, *words):
        if self.loop.process:
            self.loop.process.terminate()
            self.loop.exit_code()
        self.ready.unlink(missing_ok=True)
        self.loop.run(["bash", SCRIPT, self.ready, *words], env=self.environment, stdout=subprocess.DEVNULL)

    def apply(self, *words):
        self.start(*words)
        eventually(self.ready.exists, "the loop to be ready")

    def access(self):
        """Returns each user's permissions, as their types and first keys."""
        return {user: {(one["type"], base64.b64decode(one["key"]).decode()) for role in json.loads(
            self.ctl("user", "get", user, "--detail", "-w", "json"))["permissions"].values() for one in role}
            for user in self.ctl("user", "list").split()}

    def test_the_last_version_decides(self):
        versions = [(client("edge", 1, "read", "/a/") + client("edge-2", 1), {"edge": {("read", "/a/")}, "edge-2": set()}),
                    (client("edge", 2, "read", "/a/", "read", "/b/", "readwrite", "/b/"), {"edge": {("read", "/a/"), ("readwrite", "/b/")}}),
                    (client("edge-2", 1), {"edge-2": set()})]
        for number in (0, 1, 0, 2, 1, 2, 0):
            words, access = versions[number]
            self.apply(*words)
            self.assertEqual(self.access(), access)
            self.assertEqual(self.ctl("role", "list").split(), sorted(word for word in words if word.startswith("helm-")))

    def test_prefixes_stay_text_and_a_second_start_changes_nothing(self):
        words = client("odd", 1, *(word for prefix in ODD_PREFIXES for word in ("read", prefix)))
        self.apply(*words)
        self.assertEqual(self.access(), {"odd": {("read", prefix) for prefix in ODD_PREFIXES}})
        before = self.ctl("auth", "status")
        self.apply(*words)
        self.assertEqual(self.ctl("auth", "status"), before)

    def test_edits_of_its_roles_are_undone(self):
        words = client("edge", 1, "read", "/a/", "read", "/b/", "read", "/c/")
        self.apply(*words)
        role, wanted = words[3], self.access()
        self.loop.signal(signal.SIGSTOP)  # So that it sees all edits at once.
        for edit in (["readwrite", "/a/", "--prefix"], ["read", "/b/", "/z"], ["read", "/b/"], ["read", "/b/", "--from-key"],
                     ["write", "", "--prefix"], ["read", "", "/z"], ["read", "x\n", "--prefix"]):
            self.ctl("role", "grant-permission", role, *edit)
        self.ctl("role", "revoke-permission", role, "/c/", "--prefix")
        self.ctl("user", "revoke-role", "edge", role)
        self.loop.signal(signal.SIGCONT)
        eventually(lambda: self.access() == wanted, interval=0.5)
        self.assertEqual(len(json.loads(self.ctl("role", "get", role, "-w", "json"))["perm"]), 3)

    def test_other_users_and_roles_stay_but_a_withdrawn_client_keeps_nothing(self):
        self.ctl("role", "add", "helm-mine")
        self.ctl("role", "grant-permission", "helm-mine", "read", "/mine")
        for user in ("edge", "mine"):
            self.ctl("user", "add", user, "--no-password")
            self.ctl("user", "grant-role", user, "helm-mine")
        self.apply(*client("edge", 1, "read", "/a/"))
        self.assertEqual(self.access(), {"edge": {("read", "/a/"), ("read", "/mine")}, "mine": {("read", "/mine")}})
        self.apply()
        self.assertEqual(self.access(), {"mine": {("read", "/mine")}})

    def test_a_failure_holds_up_no_revocation(self):
        self.apply(*client("edge", 1, "read", "/a/"), "option", "--max-keys=7", "limit", "/a/")
        self.assertIn("of 7 keys", self.ctl("rule", "list"))
        self.start("option", "--max-keys=many", "limit", "/a/")
        self.loop.await_log("--max-keys")
        self.assertEqual((self.access(), self.ready.exists()), ({}, False))


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
