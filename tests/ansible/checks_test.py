"""Tests what the Ansible role refuses, and how it edits settings: checks_test.py BUILD_DIR."""

import base64
import contextlib
import io
import os
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

sys.path.append(str(Path(__file__).resolve().parents[2] / "deploy/ansible/roles/holdfast/files"))
import backups  # noqa: E402
import cluster  # noqa: E402
from directory import Directory  # noqa: E402
from overlooked import misspelled_groups, unread_variables  # noqa: E402
from plan import agent_settings, make_plan  # noqa: E402
from problem import Problem  # noqa: E402
from releases import check_releases  # noqa: E402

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


class Releases(unittest.TestCase):
    def test_only_a_named_release_may_be_older(self):
        for archive, present, release, downgrade_to, refusal in (
                ("1.16.0", [], "", "", None), ("1.16.0", ["1.16.0", "1.9.0"], "1.16.0", "", None),
                ("1.16.0", ["1.15.0"], "1.15.0", "", "holdfast_release is 1.15.0"),
                ("1.9.0", ["1.9.0", "1.16.0"], "", "", "b has 1.16.0"), ("1.15.99", ["1.16.0"], "1.15.99", "", "downgrade"),
                ("1.15.0", ["1.17.0"], "", "1.16.0", "downgrade_to=1.15.0"), ("1.0.0", ["1.17.0"], "", "1.0.0", None),
                ("0.15.0", ["1.0.0"], "", "0.15.0", "needs 1.0.0 or later")):
            with self.subTest((archive, present)), self.assertRaisesRegex(Problem, refusal) if refusal else contextlib.nullcontext():
                check_releases({"release": release, "downgrade_to": downgrade_to}, dict.fromkeys("ab", archive), {"a": [], "b": present}, ["a", "b"])

    def test_members_before_1_0_must_be_stopped(self):
        arguments = {"release": "", "downgrade_to": ""}, dict.fromkeys("ab", "2.0.0"), {"a": ["1.0.0"], "b": ["0.15.0", "1.0.0"]}
        with self.assertRaisesRegex(Problem, "b has 0.15.0.* to 1.0.0 first, or stop all members"):
            check_releases(*arguments, ["a", "b"])
        check_releases(*arguments, [])


class Backups(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.script = self.home / "holdfast-backup.sh"
        self.enterContext(mock.patch("pwd.getpwuid", return_value=SimpleNamespace(pw_name="ops", pw_dir=str(self.home))))

    def with_the_users_job(self):
        """Returns the clusters that get the user's job. No two clusters may share a job."""
        plans = {name: backups.backup_plan(self.home / name) for name in ("prod", "staging", "eu/prod", "us/prod")}
        for field in ("unit", "script"):
            self.assertEqual(len({plan[field] for plan in plans.values()}), len(plans))
        return [name for name, plan in plans.items() if (plan["unit"], plan["script"]) == ("holdfast-backup@ops", str(self.script))]

    def test_the_users_job_stays_with_its_cluster(self):
        self.assertEqual(self.with_the_users_job(), ["prod"])
        for login, owners in (("~/prod", ["prod"]), ('"$HOME/eu/prod', ["eu/prod"]), (f"{self.home}/us/prod", ["us/prod"]),
                              ("$base/staging", ["staging"]), ("/srv/prod", [])):
            self.script.write_text(f". {login}/clients/root/env\n")
            self.assertEqual(self.with_the_users_job(), owners, login)

    def test_a_cluster_keeps_its_own_job_when_the_users_becomes_free(self):
        (self.home / "prod").mkdir()
        (self.home / "prod/holdfast-backup.sh").touch()
        self.assertEqual(self.with_the_users_job(), [])


class Warnings(unittest.TestCase):
    def test_misspelled_groups(self):
        for groups, with_service, words in (
                ({"holdfast_agent": ["a"]}, ["a"], "group holdfast_agent,"), ({"Holdfast-Agents": ["d"], "holdfast_agents": ["a"]}, [], "d is not in"),
                ({"agents": ["d"]}, ["d"], "d has holdfast_service"), ({"holdfast_member": ["d"]}, [], "not in holdfast_members"),
                ({"holdfast_site_agent": ["d"], "holdfast_agents": ["d"]}, ["d"], "not in holdfast_site_agents"),
                ({"holdfast_agents": ["d"], "holdfast_east_agents": ["d"], "holdfast_site_agents": ["e"]}, ["d"], None),
                ({"holdfast_agents": ["d"], "holdfast_agents_eu": ["d"], "holdfast_admins": ["e"], "holdfast": ["a", "d"]}, ["a", "d"], None)):
            warnings = misspelled_groups({"holdfast_members": ["a"]} | groups, with_service)
            self.assertEqual([words in one for one in warnings], [True] if words else [], warnings)

    def test_variables_beside_an_importing_playbook(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        os.makedirs(folder / "group_vars/all")
        (folder / "group_vars/all/store.yml").write_text("holdfast_backup: false")
        (folder / "group_vars/web.yml").write_text("# holdfast_backup: false\nstore: '{{ groups.holdfast_members }}'")
        [refusal] = unread_variables([folder / "mine.yml"], [folder / "inventories/prod.yml"])
        self.assertIn("store.yml", refusal)
        with mock.patch("plan.playbooks_of", return_value=[folder / "mine.yml"]):
            self.assertRaisesRegex(Problem, "store.yml", make_plan, {"pid": 1, "sources": []})
        for source in (folder, folder / "prod.yml"):
            self.assertEqual(unread_variables([folder / "mine.yml"], [source]), [])


class Agents(unittest.TestCase):
    def test_callers_get_the_agents_identity_only_on_request(self):
        def listener(service, **variables):
            return agent_settings("a", {"holdfast_service": "job", **variables}, {"job": service})["listen"][0]

        writer = {"write": ["/jobs/"]}
        self.assertNotIn("identity", listener(writer))
        self.assertEqual(listener(writer, holdfast_agent_writes=True)["identity"], "agent")
        self.assertRaisesRegex(Problem, "needs prefixes", listener, {"read": ["/"]}, holdfast_agent_writes=True)
        self.assertRaisesRegex(Problem, "your own `listen`", listener, writer, holdfast_agent_writes=True, holdfast_agent_settings={"listen": []})

    def test_the_prefixes_are_those_that_the_inventory_lets_it_read(self):
        service = {"read": ["/config/", "/accounts/"], "write": ["/jobs/"], "accounts": ["/accounts/"]}
        self.assertEqual(agent_settings("a", {"holdfast_service": "job"}, {"job": service})["prefixes"],
                         [{"prefix": "/config/"}, {"prefix": "/accounts/", "policy": "fail-closed", "max_age": "24h"}])


class SiteAgents(unittest.TestCase):
    def plan(self, site_agents, agents=None, services=None):
        """Takes the variables of each host, without their prefix."""
        agents = {host: {"service": "edge"} | more for host, more in (agents or {}).items()}
        common = {"dir": "/prod", "services": {"edge": {"read": ["/config/"]}} if services is None else services, "backup": False,
                  "renew": False, "renew_days": 1, "certificate_days": 2, "wait_seconds": 1}
        return make_plan({
            "members": list("abc"), "agents": list(agents), "site_agents": list(site_agents),
            "hosts": {host: {f"holdfast_{name}": value for name, value in variables.items()}
                      for host, variables in (dict.fromkeys("abc", {}) | agents | site_agents).items()},
            "common": {f"holdfast_{name}": value for name, value in common.items()}})

    def test_they_mirror_what_the_services_and_the_agents_mirror(self):
        services = {"edge": {"read": ["/config/edge/"], "write": ["/jobs/", "/locks/", "/queue/"]}, "web": {"read": ["/config/"]},
                    "login": {"accounts": ["/users/", "/staff/"], "write": ["/users-signing/"]}}
        own = [{"prefix": "/jobs/daily/"}, {"prefix": "/queue/7"}, {"prefix": "/locks/", "policy": "never-stale"}]
        plan = self.plan({"e": {}, "f": {}}, {"d": {"agent_settings": {"prefixes": own}}}, services)
        wanted = ["/config/", "/jobs/daily/", "/queue/", "/staff/", "/users-signing/", "/users/"]
        self.assertEqual(plan["services"]["site-agent-e"], {"read": wanted, "site-agent": ["e"]})
        self.assertEqual(plan["site_agents"]["f"]["settings"]["prefixes"], [{"prefix": prefix} for prefix in wanted])
        self.assertEqual(plan["warnings"], [])

    def test_a_site_pairs_agents_with_its_own(self):
        health = {"address": "0.0.0.0:2481", "serves": "health"}
        plan = self.plan({"e": {"site": "eu"}, "f": {"site": "eu", "address": "FD00:0::6", "site_agent_settings": {"listen": [health]}},
                          "a": {"site": "us"}}, {"d": {"site": "eu"}, "h": {}})
        self.assertEqual([one.get("site_agents") for one in plan["agents"].values()], [["https://e:2382", "https://[fd00::6]:2382"], None])
        self.assertEqual(plan["site_agents"]["f"]["settings"]["listen"], [{"address": "https://[::]:2382", "serves": "site"}, health])
        self.assertEqual([" ".join(one.split()[:5]) for one in plan["warnings"]], ["a is the only site", "a is both a member"])

    def test_bad_variables(self):
        for words, *arguments in (
                ("has the holdfast_site 'us'", {"e": {"site": "eu"}}, {"d": {"site": "us"}}), ("same address", {"e": {}, "f": {"address": "E"}}),
                ("without a port", {"e": {"address": "e:2382"}}), ("cannot be named", {"e" * 54: {}}),
                ("nothing to mirror", {"e": {}}, {}, {"edge": {"write": ["/jobs/"]}}),
                ("needs the service's name", {"e": {}}, {}, {"site-agent-e": {"read": ["/a/"]}}),
                ("must name one of", {"e": {}}, {"d": {"service": "site-agent-e"}}),
                ("cannot set `prefixes`", {"e": {"site_agent_settings": {"prefixes": []}}}),
                ("list of dicts", {"e": {}}, {"d": {"agent_settings": {"prefixes": ["/a/"]}}}),
                ("at most 32", {f"e{number}": {} for number in range(33)}, {"d": {}})):
            with self.subTest(words):
                self.assertRaisesRegex(Problem, words, self.plan, *arguments)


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
                                "certificate_days": 730, "wait_seconds": 1, "release": "", "downgrade_to": "", **(common or {})})})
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
        self.refuses("number of a release", common={"release": 0.16})
        self.refuses("number of a release", common={"downgrade_to": True})

    def test_a_second_cluster_is_told_to_take_another_directory(self):
        self.prepare()
        self.refuses("second cluster, set holdfast_dir", "xyz")
        self.refuses("second cluster, set holdfast_dir", **{name: {"address": f"127.0.1.{ord(name)}"} for name in "abc"})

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
        self.refuses("lacks: cache-bytes", installed=text + 'cache-bytes = "2G"\n')

    def test_an_old_copy_of_the_directory_undoes_no_revocation(self):
        self.prepare()
        old = {file: file.read_bytes() for file in self.dir.rglob("*.crl")}
        cluster.holdfastctl("certs", "revoke", "--offline", self.dir, self.dir / "issued/members/b")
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
            cluster.holdfastctl("certs", "revoke", "--offline", self.dir, self.dir / "issued" / owner)
        common = {"services": {"edge": {"read": ["/"]}}}
        for options, issued in (({"renew_days": 1}, ["root"]), ({}, ["a", "c"])):
            self.assertEqual(self.prepare(common=common | options).split()[2::3], issued)
        directory = Directory({"dir": self.dir, "members": "abc", **common})
        self.assertRaisesRegex(Problem, "b is in the inventory", directory.require_unrevoked)
        self.prepare(common=common | {"renew": True})
        directory.require_unrevoked()

    def test_no_revocation_costs_the_quorum(self):
        self.prepare()
        cluster.holdfastctl("certs", "revoke", "--offline", self.dir, self.dir / "issued/members/b")
        directory = Directory({"dir": self.dir, "members": "abc"})
        for ready, is_refused in ("abc", False), ("ab", True), ("ac", False), ("a", False):
            with self.subTest(ready), mock.patch.object(cluster.Cluster, "is_ready", lambda _, name: name in ready):
                if is_refused:
                    self.assertRaisesRegex(Problem, "of b are revoked", directory.require_quorum_without_revoked)
                else:
                    directory.require_quorum_without_revoked()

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
