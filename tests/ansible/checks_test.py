"""Tests what the Ansible role refuses, and how it edits settings: checks_test.py BUILD_DIR."""

import base64
import contextlib
import io
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "deploy/ansible/roles/holdfast/files"))
import cluster  # noqa: E402
from directory import Directory  # noqa: E402
from plan import Problem, make_plan  # noqa: E402

cluster.HOLDFASTCTL = str(Path(sys.argv.pop(1)) / "bin/holdfastctl")


class Quorum(unittest.TestCase):
    def test_when_the_first_member_can_be_spared(self):
        # Each word is a member: its role, + if it is ready, and its number of connections.
        roles = {"v": "voter", "l": "learner", "j": "joining"}
        for members, refusal in (
                ("v+2 v+2 v+2", None), ("v-0 v+1 v+1", None), ("v+3 v+3 v+3 v+3 v-0", None),
                ("v+2 v+2 v+2 l-0", None), ("v+1 v+1 v-0", "not ready: c"), ("v+0", "must be ready"),
                ("v+2 v+2 v-0 l+2", "not ready: c"), ("v+2 v+2 v+2 v-0", "not ready: d"),
                ("v+2 v+2 v+2 v-0 v-0", "not ready: d, e"), ("v+2 v+1 v+1", "not all connected"),
                ("v+3 v+2 v+2 l+3", "not all connected"), ("v+3 v+3 v+3 j-3", "under way")):
            states = [cluster.State(name, roles[role], ready == "+", int(links))
                      for name, (role, ready, links) in zip("abcde", members.split())]
            with self.subTest(members), self.assertRaisesRegex(Problem, refusal) if refusal else contextlib.nullcontext():
                cluster.check_quorum_without("a", states)


class Preparation(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory())) / "it's prod"
        self.file = self.dir / "members/a/holdfastd.toml"
        self.installed_lists = b""

    def prepare(self, members="abc", installed=None, agents=(), common=None, **hosts):
        """Returns the printed changes. `installed` is the settings of a member on the machine a."""
        def prefixed(variables):
            return {f"holdfast_{name}": value for name, value in variables.items()}

        plan = make_plan({
            "members": list(members), "agents": agents,
            "hosts": {name: {"ansible_host": f"127.0.0.{ord(name)}", **prefixed(hosts.get(name, {}))} for name in members},
            "common": prefixed({"dir": str(self.dir), "services": {}, "limits": {}, "backup": False, "renew": False, "renew_days": 90,
                                "certificate_days": 730, "wait_seconds": 1, **(common or {})})})
        plan["machines"] = {name: {"has_data": name == "a" and installed, "running": False, "managed": False,
                                   "revocations": base64.b64encode(self.installed_lists),
                                   "settings": base64.b64encode((installed or "").encode())} for name in members}
        with contextlib.redirect_stdout(io.StringIO()) as changes:
            Directory(plan).prepare()
        return changes.getvalue()

    def refuses(self, words, *arguments, **options):
        def files():
            return {file: file.read_bytes() for file in self.dir.rglob("*") if file.is_file()}

        before = files()
        self.assertRaisesRegex(Problem, words, self.prepare, *arguments, **options)
        self.assertEqual(files(), before)

    def test_bad_variables(self):
        self.refuses("at least three", "ab")
        self.refuses("no variable holdfast_setings", a={"setings": {}})
        self.refuses("only in the group `all`", a={"renew": True})
        self.refuses("must be a list", a={"names": "kv.test"})
        self.refuses("IP address or a DNS name", a={"address": "x,y"})
        self.refuses("same address", a={"address": "127.0.0.98"})
        self.refuses("cannot set", a={"settings": {"force-new-cluster": True}})
        self.refuses("true or false", common={"renew": "ture"})
        self.refuses("must be less", common={"certificate_days": "30"})
        self.refuses("absolute path", common={"dir": "prod"})
        self.refuses("lists of prefixes", common={"services": {"edge": {"read": "/config/"}}})
        self.refuses("options of `rule limit`", common={"limits": {"/a/": {"max-size": 1}}})
        self.refuses("a dict, by prefix", common={"limits": ["/a/"]})
        self.refuses("must name one of", agents=["a"])

    def test_members_change_only_by_an_explicit_replacement(self):
        self.prepare("abce")
        self.refuses("lacks the member e")
        self.refuses("Set its holdfast_replaces", "abcd")
        self.refuses("Set its holdfast_replaces", "abcde", d={"replaces": "e"})
        self.refuses("only one machine", "abdf", d={"replaces": "c"}, f={"replaces": "e"})
        self.refuses("has the address 127.0.0.97", "abce", a={"address": "127.0.0.1"})

    def test_existing_members_are_not_overwritten(self):
        self.refuses("already holds a member", installed='name = "a"')
        self.prepare()
        text = self.file.read_text()
        self.assertEqual(self.prepare(installed=text), "")
        self.refuses("initial-cluster-token", installed=text.replace('token = "', 'token = "other'))
        self.refuses("data-dir", installed=text, a={"settings": {"data-dir": "/mnt"}})
        self.refuses("lacks: store-format", installed=text + 'store-format = "2"\n')

    def test_an_old_copy_of_the_directory_undoes_no_revocation(self):
        self.prepare()
        old = {file: file.read_bytes() for file in self.dir.rglob("*.crl")}
        cluster.holdfastctl("certs", "revoke", self.dir, self.dir / "issued/members/b")
        new = {file: file.read_bytes() for file in self.dir.glob("*/revoked.crl")}
        self.installed_lists = b"".join(new.values())
        self.prepare()
        for file, content in old.items():
            file.write_bytes(content)
        for file, content in new.items():  # The advice of the message.
            self.refuses("has revocations that")
            file.write_bytes(content)
            self.refuses("has revocations that")
            cluster.holdfastctl("certs", "client", self.dir, "root")
        self.prepare()

    def test_only_the_operator_renews_a_revoked_certificate(self):
        self.prepare(common={"certificate_days": 30, "renew_days": 1})
        cluster.holdfastctl("certs", "client", self.dir, "edge", "--days", 30)
        for owner in ("members/b", "clients/edge", "clients/root"):
            cluster.holdfastctl("certs", "revoke", self.dir, self.dir / "issued" / owner)
        common = {"services": {"edge": {"read": ["/"]}}}
        for options, issued in (({"renew_days": 1}, ["root"]), ({}, ["a", "c"])):
            self.assertEqual(self.prepare(common=common | options).split()[2::3], issued)
        directory = Directory({"dir": self.dir, "members": "abc", **common})
        self.assertRaisesRegex(Problem, "b is in the inventory", directory.require_unrevoked)
        self.prepare(common=common | {"renew": True})
        directory.require_unrevoked()

    def test_a_setting_stays_text_and_can_be_withdrawn(self):
        self.prepare()
        before = self.file.read_text()
        settings = {"listen-metrics-urls": 'x"\n$HOME\\1 é', "ui": False}
        self.prepare(a={"settings": settings})
        self.assertEqual(tomllib.loads(self.file.read_text()), {**tomllib.loads(before), **settings})
        self.assertEqual(self.prepare(a={"settings": settings}), "")
        self.prepare()
        self.assertEqual(self.file.read_text(), before)

    def test_certificates_are_issued_only_when_needed(self):
        self.prepare(common={"certificate_days": 30, "renew_days": 1})
        names = {"names": ["kv.test", "127.0.1.1"]}
        changes = [self.prepare(), self.prepare(), self.prepare(a=names), self.prepare(a=names),
                   self.prepare(common={"renew": "true"})]
        self.assertEqual([text.count("issued") for text in changes], [4, 0, 1, 0, 4])


if __name__ == "__main__":
    unittest.main()
