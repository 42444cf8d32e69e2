"""Runs the Ansible role as an operator would, on empty machines. `./dev ansible` runs this.

role_test.py BUILD_DIR ARCHIVE [TEST...]

The set-up is read from docs/run/ansible.md. TakeOver needs the packages of `./dev package`.
"""

import concurrent.futures
import contextlib
import copy
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import textwrap
import threading
import time
import unittest
from pathlib import Path

import yaml

from harness.waiting import eventually
from machines import ARCHIVE, BUILD, ROOTS, boot, isolate, shell

SOURCE = Path(__file__).resolve().parents[2]
PACKAGES = BUILD / "machines/packages"


def blocks(page, languages):
    return [textwrap.dedent(text) for text in re.findall(rf"(?s)```(?:{languages})\n(.*?) *```", page)]


MANUAL = (SOURCE / "docs/run/ansible.md").read_text()
INVENTORY, COMMANDS = blocks(MANUAL, "yaml|sh")[:2]
RELEASE = ARCHIVE.name.split("-")[1]
# It replaces the release in the programs, so it must have the same length.
MAJOR, MINOR, PATCH = map(int, RELEASE.split("."))
OLDER = f"{MAJOR}.{MINOR}.{PATCH - 1}" if PATCH else f"{MAJOR}.{MINOR - 1}.0" if MINOR else f"{MAJOR - 1}.9.0"
INVENTORY = re.sub("(?<=holdfast_release: ).*", RELEASE, INVENTORY)
SELECT, UNPACK, PLAYBOOK, _ = COMMANDS.splitlines()


def say(text):
    print(f"\nrole_test: {text}", flush=True)


class Operator(unittest.TestCase):
    maxDiff = None

    @classmethod
    def boot(cls, *names):
        machines = boot(*names)
        for machine in machines:
            cls.addClassCleanup(machine.destroy)
        return machines

    @classmethod
    def setUpClass(cls):
        cls.admin, *cls.members = cls.boot("admin", "a", "b", "c")
        cls.inventory = yaml.safe_load(INVENTORY)
        del cls.inventory["holdfast_site_agents"]  # Their machines would slow down every run.

    def play(self, options="", fails_with=None, inventory=None, archive=None, site=None):
        """Returns the number of tasks that have changed something."""
        (self.admin.home / "inventory.yml").write_text(yaml.safe_dump(inventory or self.inventory))
        select = f"archive={ARCHIVE.name.removesuffix('.tar.gz').replace(RELEASE, archive)}" if archive else SELECT
        done = self.admin.attempt(f"{select}; {UNPACK}; {PLAYBOOK.rpartition(' ')[0] + ' ' + site if site else PLAYBOOK} {options}")
        self.output = done.stdout
        with open(BUILD / "machines/playbook.log", "a") as log:
            log.write(f"{self.id()}\n{done.stdout}")
        self.assertEqual(done.returncode != 0, bool(fails_with), done.stdout[-6000:])
        self.assertTrue((fails_with or "") in done.stdout, done.stdout[-6000:])
        return sum(map(int, re.findall(r" changed=(\d+)", done.stdout)))

    def add_older_archive(self):
        """Makes a copy of the archive whose programs report the previous release."""
        new = ARCHIVE.name.removesuffix(".tar.gz")
        old = new.replace(RELEASE, OLDER)
        self.admin.run(f"""[ -e {old}.tar.gz ] && exit; cp -a {new} {old}
            LC_ALL=C sed -i 's/{re.escape(RELEASE)}/{OLDER}/g' {old}/bin/holdfast*; tar -c {old} | gzip -1 >{old}.tar.gz""")

    def releases(self, directory="prod"):
        return [one["release"] for one in json.loads(self.admin.run(f"holdfastctl --service-dir {shlex.quote(directory)}/clients/root status -w json"))]

    def timers(self):
        return re.findall(r"holdfast-backup@(\S+)\.timer", self.admin.run("systemctl list-units --state=active --plain 'holdfast-backup@*.timer'"))

    def assert_backs_up(self, instance, directory):
        files = self.admin.home / f"{directory}-backup"
        before = set(files.glob("*.hfb"))
        self.admin.run(f"""holdfastctl --service-dir {shlex.quote(directory)}/clients/root put /backed-up yes
            sudo systemctl start holdfast-backup@{instance}.service; holdfastctl backup verify {shlex.quote(files.name)}""")
        self.assertTrue(set(files.glob("*.hfb")) - before)

    def ctl(self, arguments):
        return self.admin.run(f". prod/clients/root/env; holdfastctl {arguments}")

    def starts(self, *machines, unit="holdfastd"):
        return [one.run(f"systemctl show -p InvocationID -p ActiveState {unit}") for one in machines or self.members]

    def assert_restarted_in_turn(self):
        """Each member was back before the next one got its new files. They share one clock."""
        spans = sorted(((one.root / "opt/holdfast").lstat().st_mtime, float(one.run(
            'date +%s.%N -d "$(systemctl show --timestamp=us --value -p ActiveEnterTimestamp holdfastd)"')))
            for one in self.members)
        times = [moment for span in spans for moment in span]
        self.assertEqual(times, sorted(times))

    @staticmethod
    def await_agent(machine, value):
        eventually(lambda: value == machine.attempt(
            "sudo holdfastctl --endpoints unix:///run/holdfast-agent/agent.sock get /config/pool-size "
            "--print-value-only").stdout.strip(), f"the agent to serve {value}")

    @contextlib.contextmanager
    def load(self):
        """Four threads write through the library. Every write must succeed, and be there at the end."""
        os.environ["HOLDFAST_LIBRARY"] = str(BUILD / "client/libholdfast.so")
        sys.path.append(str(SOURCE / "client/python"))
        import holdfast
        root, stop = self.admin.home / "prod/clients/root", threading.Event()

        def write(writer):
            seconds = []
            while not stop.wait(0.04):  # This sets the rate.
                begin = time.monotonic()
                client.put(f"/load/{writer}/{len(seconds)}", "x" * 100)
                seconds.append(time.monotonic() - begin)
            return seconds

        with holdfast.Client(endpoints=[f"https://{one.address}:2379" for one in self.members],
                             tls={"ca_file": f"{root}/ca.crt", "cert_file": f"{root}/client.crt",
                                  "key_file": f"{root}/client.key"}) as client, \
                concurrent.futures.ThreadPoolExecutor(4) as pool:
            writers = [pool.submit(write, number) for number in range(4)]
            try:
                yield
            finally:
                stop.set()
            seconds = [one for writer in writers for one in writer.result()]
        self.assertGreater(len(seconds), 100)
        self.assertEqual(len(self.ctl("get /load/ --prefix --keys-only").split()), len(seconds))
        say(f"{len(seconds)} writes, none failed; the slowest took {max(seconds):.2f} s")


class Life(Operator):
    """The cases share one cluster, and each leaves it sound."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        (cls.admin.home / "inventory.yml").write_text(yaml.safe_dump(cls.inventory))
        begin = time.monotonic()
        cls.admin.run(COMMANDS)
        cls.await_agent(cls.members[0], "200")
        cls.seconds = time.monotonic() - begin
        say(f"from empty machines to a reading service in {cls.seconds:.0f} s")

    def test_1_the_cluster_is_secured_and_a_second_run_changes_nothing(self):
        self.assertLess(self.seconds, 300)
        self.assertIn("permission denied", self.admin.attempt(
            ". prod/clients/edge/env; holdfastctl put /config/pool-size 0").stdout)
        self.assertIn("certificate required", self.admin.attempt(
            "curl -sS --http1.1 --cacert prod/client-ca/ca.crt https://10.0.0.1:2379/version").stdout)
        self.admin.run("holdfastctl backup verify prod-backup; systemctl is-active holdfast-backup@ops.timer")
        for member in self.members:
            member.run("""test ! -r /etc/holdfast/peer.key; systemctl is-enabled holdfastd
                sudo grep 'state = "existing"' /etc/holdfast/holdfastd.toml""")
        self.assertRegex(self.ctl("rule list"), r"/config/ is limited: .* bytes per second")
        before = self.starts()
        self.assertEqual(self.play(), 0)
        self.assertEqual(self.starts(), before)
        self.assertIn("edge", [one["service"] for one in json.loads(self.ctl("doctor -w json"))["outlook"]])

    def test_1_what_leaves_the_inventory_is_denied(self):
        wider = copy.deepcopy(self.inventory)
        services = wider["all"]["vars"]["holdfast_services"]
        services["edge"]["write"], services["job"] = ["/jobs/"], {"write": ["/jobs/"]}
        self.play(inventory=wider)
        self.admin.run("cp -r prod/clients/job copy-of-job")
        put = "holdfastctl --service-dir prod/clients/edge put /jobs/1 done"
        # holdfastctl would try a revoked certificate until doctor reports it, which fails the next run.
        connect = "cd copy-of-job; curl -fsS --cacert ca.crt --cert client.crt --key client.key https://10.0.0.1:2379/version"
        self.admin.run(f"{put}; holdfastctl --service-dir copy-of-job put /jobs/1 done; {connect}")
        self.play()
        self.assertEqual((self.members[0].root / "etc/holdfast/client-ca.crl").read_text(),
                         (self.admin.home / "prod/client-ca/revoked.crl").read_text())
        self.assertIn("permission denied", self.admin.attempt(put).stdout)
        self.assertNotEqual(self.admin.attempt(connect).returncode, 0)
        self.assertEqual(self.ctl("user list").split(), ["edge", "root"])

    def test_2_certificates_are_renewed_without_a_restart(self):
        a = self.members[0]
        certificate = a.root / "etc/holdfast/agent/client.crt"
        before, old = self.starts() + self.starts(a, unit="holdfast-agent"), certificate.read_text()
        self.play("-e holdfast_certificate_days=1000 -e holdfast_renew_days=800")
        for member in self.members:
            eventually(lambda: self.admin.run(
                f"openssl s_client -connect {member.address}:2379 | openssl x509 -noout -checkend {900 * 86400}"),
                "the new certificate", tolerate=AssertionError)
        self.assertNotEqual(certificate.read_text(), old)
        self.assertEqual(self.starts() + self.starts(a, unit="holdfast-agent"), before)

    def test_3_no_restart_costs_the_quorum(self):
        a, b, c = self.members
        before = self.starts(a, b)
        certificate = a.root / "etc/holdfast/agent/client.crt"
        old = certificate.read_text()
        self.ctl("certs client ~/prod edge")
        shell(f"ip link set {c.link} down")
        try:
            self.play("-T 5 -e '{holdfast_settings: {cache-bytes: 32M}}'", fails_with="not ready: c")
            self.assertNotEqual(certificate.read_text(), old, "a failed run still gives the agent its new certificate")
        finally:
            shell(f"ip link set {c.link} up")
        self.assertEqual(self.starts(a, b), before)
        self.assertNotIn("32M", (a.root / "etc/holdfast/holdfastd.toml").read_text())

    def test_4_a_bad_setting_stops_at_one_member_and_an_upgrade_follows(self):
        a, b, c = self.members
        before = self.starts()
        self.play("-e '{holdfast_settings: {cache-bites: 32M}}'", fails_with="cache-bites")
        self.assertEqual(self.starts(), before)
        before = self.starts(b, c)
        self.play("-e '{holdfast_settings: {audit-log: /missing/log}}'", fails_with="The member is not ready")
        self.assertEqual(self.starts(b, c), before)

        old, agent = a.run("readlink /opt/holdfast"), self.starts(a, unit="holdfast-agent")
        self.admin.run("gzip </dev/null | sudo tee -a holdfast-*.tar.gz >/dev/null")  # Another digest.
        with self.load():
            self.play()
        self.assert_restarted_in_turn()
        for member in self.members:
            member.run("test ! -e /run/holdfastd-restart-pending")  # Also if it has come up by itself.
            self.assertNotIn(old, member.run("sudo readlink /proc/$(systemctl show --value -p MainPID holdfastd)/exe"))
        a.run("sudo sh -c 'readlink /proc/*/exe' | grep $(readlink /opt/holdfast)/bin/holdfast-agent")
        self.assertEqual(self.starts(a, unit="holdfast-agent"), agent)

    def test_5_two_runs_exclude_each_other(self):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            outputs = [done.stdout for done in pool.map(self.admin.attempt, [f"{SELECT}; {PLAYBOOK} --limit localhost,b"] * 2)]
        self.assertEqual(sorted(("Another run is changing this cluster. Wait for it.\"" in text, "failed=1" in text)
                                for text in outputs), [(False, False), (True, True)], outputs)

    def test_6_a_machine_is_replaced_at_a_new_address_and_at_the_same(self):
        a, b, c = self.members
        before = self.starts(a, b)
        self.members[2], = self.boot("d")
        hosts = self.inventory["holdfast_members"]["hosts"]
        del hosts["c"]
        hosts["d"] = {"ansible_host": "10.0.0.4", "holdfast_replaces": "c"}
        self.play(fails_with="c still runs")
        c.destroy()
        self.play()
        self.assertEqual(self.starts(a, b), before)
        self.assertIn("10.0.0.4", a.run("sudo cat /etc/holdfast/agent/endpoints"))
        self.assertIn("Serial Number", subprocess.check_output(
            ["openssl", "crl", "-text", "-in", a.root / "etc/holdfast/member-ca.crl"], text=True))

        b.destroy()
        self.members[1], = self.boot("b")
        self.play()
        listed = json.loads(self.ctl("member list -w json"))["members"]
        self.assertEqual(sorted((one["name"], one["role"]) for one in listed), [(name, "voter") for name in "abd"])
        self.ctl("put /config/pool-size 300")
        self.await_agent(a, "300")

    def test_7_an_agent_survives_bad_settings_and_a_reboot(self):
        a = self.members[0]
        self.play("""-e '{holdfast_agent_settings: {listen: [{address: "127.0.0.1:2479", readers: anybody}]}}'""",
                  fails_with="reload failed")
        before = self.starts(a)
        a.attempt("sudo systemctl reboot")
        eventually(a.finish_reboot, "the machine to shut down")
        eventually(lambda: a.run("curl -fs 127.0.0.1:2381/readyz"), "the member", tolerate=AssertionError)
        self.assertNotEqual(self.starts(a), before)
        self.ctl("put /config/pool-size 400")
        self.await_agent(a, "400")

    def test_8_it_goes_back_only_when_told_to(self):
        self.add_older_archive()
        before = self.starts(), [one.run("readlink /opt/holdfast") for one in (self.admin, *self.members)]
        unnamed = copy.deepcopy(self.inventory)
        del unnamed["all"]["vars"]["holdfast_release"]
        self.play(archive=OLDER, fails_with=f"holdfast_release is {RELEASE}")
        self.play(archive=OLDER, inventory=unnamed, fails_with=f"would downgrade it to {OLDER}")
        self.assertEqual((self.starts(), [one.run("readlink /opt/holdfast") for one in (self.admin, *self.members)]), before)
        self.play(f"-e holdfast_downgrade_to={OLDER}", archive=OLDER, inventory=unnamed)
        self.assertEqual(self.releases(), [OLDER] * 3)
        self.play()  # Two archives are unpacked now.
        self.assertEqual(self.releases(), [RELEASE] * 3)

    def test_9_an_older_cluster_shares_the_administration_machine(self):
        self.add_older_archive()
        machines, directory = self.boot("e", "f", "g"), "staging 50%"
        variables = {"holdfast_release": OLDER, "holdfast_services": {"job": {"read": ["/config/"], "write": ["/jobs/"]}}}
        staging = {"all": {"vars": variables}, "holdfast_members": {"hosts": {one.name: {"ansible_host": one.address} for one in machines}},
                   "holdfast_agent": {"hosts": {"e": {"holdfast_service": "job"}}}}
        self.play(inventory=staging, fails_with="For a second cluster, set holdfast_dir")
        self.assertIn("WARNING: The role ignores the group holdfast_agent,", self.output)
        variables["holdfast_dir"] = f"~/{directory}"
        staging["holdfast_agents"] = staging.pop("holdfast_agent")
        self.play(inventory=staging)
        self.assertNotIn("WARNING", self.output)
        self.assertEqual((self.releases(directory), self.admin.run("holdfastctl --version")), ([OLDER] * 3, f"holdfastctl {RELEASE}"))
        own, other = self.timers()
        self.assert_backs_up(own, "prod")
        self.assert_backs_up(other, directory)

        put = "sudo holdfastctl --endpoints unix:///run/holdfast-agent/agent.sock put"
        self.assertNotEqual(machines[0].attempt(f"{put} /jobs/1 done").returncode, 0)
        variables["holdfast_agent_writes"] = True
        self.admin.run(f"""mkdir -p mine/group_vars; echo 'holdfast_renew: true' >mine/group_vars/all.yml
            echo "- import_playbook: $(echo ~/holdfast-{OLDER}-*/ansible/site.yml)" >mine/all.yml""")
        self.play(inventory=staging, site="mine/all.yml", fails_with="mine/group_vars/all.yml to an imported playbook")
        self.admin.run("rm -r mine/group_vars")
        self.play(inventory=staging, site="mine/all.yml")
        self.assertNotIn("issued certificates", self.output)
        self.assertEqual(machines[0].run(f"{put} /jobs/1 done"), "OK")
        self.assertIn("permission denied", machines[0].attempt(f"{put} /config/pool-size 0").stdout)
        self.assertEqual(self.play(), 0)


class SiteAgents(Operator):
    """The cases share the cluster of the manual's whole inventory, and each leaves it sound."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.site_agents, cls.inventory = cls.boot("e", "f"), yaml.safe_load(INVENTORY)
        (cls.admin.home / "inventory.yml").write_text(INVENTORY)
        cls.admin.run(COMMANDS)
        cls.await_agent(cls.members[0], "200")

    def await_verdict(self):
        eventually(lambda: [one["starts"] for one in json.loads(self.ctl("doctor -w json || true"))["new_machines"]
                            if one["service"] == "edge"] == ["yes"], "a site agent to feed every agent", interval=1)

    def test_1_a_new_machine_starts_while_every_member_is_down(self):
        self.await_verdict()
        host, command = blocks(MANUAL.partition("## Add a machine during an outage")[2], "yaml|sh")[:2]
        self.inventory["holdfast_agents"]["hosts"] |= yaml.safe_load(host)
        d, = self.boot("d")
        for member in self.members:
            member.run("sudo systemctl stop holdfastd")
        try:
            self.play(command.strip().removeprefix(PLAYBOOK))
            self.assertIn("WARNING: The cluster is down", self.output)
            self.assertEqual(d.run("sudo holdfastctl --endpoints unix:///run/holdfast-agent/agent.sock get /config/pool-size "
                                   "--consistency stale --print-value-only"), "200")
            unknown = copy.deepcopy(self.inventory)
            unknown["all"]["vars"]["holdfast_services"]["new"] = {"read": ["/config/"]}
            unknown["holdfast_agents"]["hosts"]["d"]["holdfast_service"] = "new"
            self.play("--limit localhost,d", inventory=unknown, fails_with="cannot be added while the cluster is down")
            self.assertEqual([one.run("systemctl show -P ActiveState holdfastd") for one in self.members], ["inactive"] * 3)
        finally:
            for member in self.members:
                member.run("sudo systemctl start --no-block holdfastd")
        self.ctl("--timeout 60s put /config/pool-size 300")
        self.await_agent(d, "300")

    def test_2_they_follow_the_certificates_and_the_services_without_a_restart(self):
        e = self.site_agents[0]
        before, services = self.starts(*self.site_agents, unit="holdfast-site-agent"), self.inventory["all"]["vars"]["holdfast_services"]
        services["job"] = {"read": ["/jobs/"]}
        self.play("-e holdfast_certificate_days=1000 -e holdfast_renew_days=800")
        for machine in self.site_agents:
            eventually(lambda: self.admin.run(
                f"openssl s_client -connect {machine.address}:2382 | openssl x509 -noout -checkend {900 * 86400}"),
                "the new certificate", tolerate=AssertionError)
        self.assertIn("/jobs/", e.run("sudo cat /etc/holdfast/site-agent.json"))
        connect = f"cd copy-of-job; curl -fsS --cacert ca.crt --cert client.crt --key client.key https://{e.address}:2382/readyz"
        self.admin.run(f"cp -r prod/clients/job copy-of-job; {connect}")
        del services["job"]
        self.play()
        self.assertNotEqual(self.admin.attempt(connect).returncode, 0)
        self.assertNotIn("/jobs/", e.run("sudo cat /etc/holdfast/site-agent.json") + self.ctl("role get site-agent-e"))
        self.assertEqual(self.starts(*self.site_agents, unit="holdfast-site-agent"), before)

    def test_3_a_machine_with_an_agent_replaces_one_and_a_second_run_changes_nothing(self):
        a, hosts = self.members[0], self.inventory["holdfast_site_agents"]["hosts"]
        g, = self.boot("g")
        self.site_agents.pop().run("sudo systemctl disable --now holdfast-site-agent")
        del hosts["f"]
        hosts["e"]["holdfast_site"] = "eu"
        hosts["g"] = {"ansible_host": g.address, "holdfast_site": "eu"}
        self.inventory["holdfast_agents"]["hosts"]["g"] = {"holdfast_service": "edge"}
        self.play()
        self.assertEqual(self.ctl("user list").split(), ["edge", "root", "site-agent-e", "site-agent-g"])
        self.assertEqual(a.run("sudo cat /etc/holdfast/agent/site_agents").split(), ["https://10.0.0.5:2382", "https://10.0.0.7:2382"])
        self.await_verdict()
        self.assertEqual(self.play(), 0)


class TakeOver(Operator):
    def test_taking_over_a_cluster_of_the_production_recipe_fails_no_write(self):
        for machine in (self.admin, *self.members):
            for package in PACKAGES.glob("*.deb"):
                shutil.copy(package, machine.home)
            machine.run("sudo dpkg -i *.deb")
        recipe = (SOURCE / "docs/run/production.md").read_text()
        steps = ["\n".join(re.findall(r"(?m)^\$ (.*)", block)) or block
                 for block in blocks(recipe, "sh|console")[2:8]]  # From step 3 to the first service.
        self.admin.run("\n".join([*steps, "holdfastctl put /config/pool-size 100"]))
        d, = self.boot("d")
        self.inventory["holdfast_agents"]["hosts"] = {"d": {"holdfast_service": "edge"}}
        with self.load():
            self.play()
        self.assert_restarted_in_turn()
        for member in self.members:
            self.assertRegex(member.run("sudo readlink /proc/$(systemctl show --value -p MainPID holdfastd)/exe"), "^/opt/holdfast-")
        self.await_agent(d, "100")
        self.assertEqual(self.timers(), ["ops"])
        self.assert_backs_up("ops", "prod")
        del self.inventory["holdfast_agents"], self.inventory["all"]  # Both are optional.
        d.run("sudo systemctl disable --now holdfast-agent.socket holdfast-agent")
        self.play(archive=RELEASE)  # It withdraws the service.
        self.assertEqual(self.play(archive=RELEASE), 0)


def collect_packages():
    """Adds the libraries that the machines lack to our packages, because the machines are offline."""
    shutil.rmtree(PACKAGES, ignore_errors=True)
    (PACKAGES / "partial").mkdir(parents=True)
    ours = [shutil.copy(file, PACKAGES) for name in ("server", "client") for file in BUILD.glob(f"package/holdfast-{name}_*.deb")]
    assert len(ours) == 2, "run ./dev package first"
    subprocess.run(["apt-get", "install", "-y", "-qq", "--download-only", "--no-install-recommends", "-o", "APT::Sandbox::User=root",
                    "-o", f"Dir::State::status={ROOTS}/base/var/lib/dpkg/status", "-o", f"Dir::Cache::archives={PACKAGES}", *ours], check=True)


if __name__ == "__main__":
    is_isolated = os.getpid() == 1  # `isolate` runs this script again, without a network.
    if not is_isolated and (not sys.argv[3:] or any(name.startswith("TakeOver") for name in sys.argv[3:])):
        collect_packages()
    isolate()
    (BUILD / "machines/playbook.log").write_text("")
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[3:]])
