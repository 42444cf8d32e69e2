#!/usr/bin/python3
"""Tests site agents on a cluster with TLS and auth (docs/internals/site-agents.md).

site_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd, holdfast_c)
"""

import base64
import json
import shutil
import signal
import subprocess
import time

from agent.agents import AGENT, ENVIRONMENT, Agent, AgentTest, main, prefix, run
from agent.calls import fetch
from agent.following_test import holdfast
from harness.ports import own_host
from harness.programs import NEW
from harness.server import Server
from harness.waiting import PATIENCE, eventually

KEY = "/config/limit"
PASSWORD = "correct horse"
IDLE_SECONDS_MAX = 60  # A client closes its connection to a member within this time (Site S11).
GRANTS = ("--read=/config/", "--accounts=/accounts/")


class SecuredSite(AgentTest):
    """Sets up what the production recipe does, with one member and two site agents."""

    def setUp(self):
        super().setUp()
        self.prod, self.machines = self.folder / "prod", 0
        self.ctl("certs", "init", self.prod, f"a={own_host(0)}", user=None)
        own = self.prod / "members/a"
        settings = (own / "holdfastd.toml").read_text()
        for shipped, here in (("/etc/holdfast", own), ("/var/lib/holdfast", self.folder),
                              ("0.0.0.0", own_host(0)), ("127.0.0.1", own_host(0))):
            settings = settings.replace(shipped, str(here))
        (self.folder / "a.toml").write_text(settings)
        self.member = Server(f"{own_host(0)}:2381")
        self.addCleanup(self.member.kill)
        self.start_member()
        self.ctl("put", KEY, "1")
        for name in "ann", "leaver":
            self.ctl("accounts", "add", name, "--cost=4", given=PASSWORD)
        self.add_service("edge", *GRANTS)
        hosts = [own_host(1), own_host(2)]
        self.add_service("site", *GRANTS, "--read=/secrets/",
                         *(f"--site-agent={host}" for host in hosts))
        self.sites = [self.agent_of("site", {"address": f"https://{host}:2382", "serves": "site"})
                      for host in hosts]
        self.await_sites()

    def start_member(self):
        self.member.run([NEW, "--config-file", self.folder / "a.toml"])
        self.member.await_ready()

    def try_ctl(self, *words, user="root", given=""):
        login = [f"--service-dir={self.prod}/clients/{user}"] if user else []
        return subprocess.run(["holdfastctl", f"--timeout={PATIENCE}s", *login, *words],
                              env=ENVIRONMENT, input=given, capture_output=True, text=True,
                              timeout=PATIENCE, check=False)

    def ctl(self, *words, **options):
        done = self.try_ctl(*words, **options)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def add_service(self, name, *flags):
        self.ctl("service", "add", self.prod, name, *flags)

    def new_machine(self, service):
        """Returns the settings of a machine that has an empty disk and the service's files."""
        self.machines += 1
        home = self.folder / f"machine-{self.machines}"
        shutil.copytree(self.prod / "clients" / service, home / "service")
        return {"service_dir": str(home / "service"), "disk_dir": str(home / "cache")}

    def agent_of(self, service, listener):
        """Starts an agent. Its `address` serves health checks."""
        agent = Agent(self, next(self._names), **self.new_machine(service))
        agent.settings["name"] = service
        agent.settings["listen"] = [{"address": agent.address, "serves": "health"}, listener]
        agent.write()
        self._agents.append(agent)
        return agent.start()

    def library(self, service, **options):
        return self.enterContext(holdfast.Client(name=service,
                                                 **self.new_machine(service) | options))

    def await_sites(self):
        """Waits until each site agent has all changes so far, those of access included."""
        mark = str(time.monotonic())
        self.ctl("put", "/config/mark", mark)
        for site in self.sites:
            with self.reader_at(site, "site") as reader:
                eventually(lambda: self.value(reader, "/config/mark") == mark)
            eventually(lambda: fetch(site.address, "/readyz").status == 200)

    def reader_at(self, site, service, machine=None, name="/config/", wait=PATIENCE):
        """Returns a client that has no member to go to, so that only `site` can feed it."""
        machine = machine or self.new_machine(service)
        files = machine["service_dir"]
        return holdfast.Client(
            endpoints=[f"https://{self.address()}"], disk_dir=machine["disk_dir"],
            site_agents=[site.settings["listen"][1]["address"]],
            tls={"ca_file": f"{files}/ca.crt", "cert_file": f"{files}/client.crt",
                 "key_file": f"{files}/client.key"},
            prefixes=[prefix(name, startup_wait=f"{wait}s")])

    @staticmethod
    def value(client, key=KEY):
        found = client.mirror(key).get(key).value
        return found and found.decode()

    def restart_sites(self):
        for site in self.sites:
            site.kill()
        for site in self.sites:
            site.start()

    def doctor(self):
        return self.try_ctl("doctor").stdout


class Outage(SecuredSite):
    def check_new_agent_logs_in(self):
        address = self.address()
        agent = self.agent_of("edge", {"address": address, "serves": "logins"})
        eventually(lambda: fetch(agent.address, "/readyz").status == 200)

        def log_in(name):
            secret = base64.b64encode(f"{name}:{PASSWORD}".encode()).decode()
            return fetch(address, "/login/check", Authorization="Basic " + secret)

        who = json.loads(log_in("ann").text)
        self.assertEqual((who["user"], who["proof"]), ("ann", "proven"))
        self.assertGreaterEqual(who["age_ms"], 1000 * self.time_in_outage_at_start)
        self.assertEqual(log_in("leaver").status, 401)
        agent.kill()

    def test_a_new_machine_starts_while_the_member_is_silent_or_down(self):
        self.ctl("accounts", "disable", "leaver")
        self.await_sites()
        self.member.signal(signal.SIGSTOP)
        began = time.monotonic()
        # No member and no site agent has seen this certificate.
        self.ctl("certs", "client", self.prod, "edge", user=None)
        for fault in lambda: None, self.member.kill, self.restart_sites, self.sites[0].kill:
            fault()
            self.time_in_outage_at_start = time.monotonic() - began
            self.check_new_agent_logs_in()
        client = self.library("edge")
        self.assertEqual(self.value(client), "1")

        # A limit counts from the outage, and not from the start of the machine.
        limit = prefix(policy="fail-closed", max_age="3s")
        eventually(lambda: time.monotonic() - began > 3)
        with self.assertRaises(holdfast.Error):
            self.value(self.library("edge", prefixes=[limit]))

        with self.assertRaisesRegex(holdfast.Error, "this site agent does not mirror /flags/"):
            self.library("edge", prefixes=[prefix("/flags/", startup_wait="2s")])

        self.start_member()
        self.ctl("put", KEY, "2")
        eventually(lambda: self.value(client) == "2")

    def test_a_caller_gets_what_the_members_would_give_it(self):
        self.ctl("put", "/secrets/key", "hidden")
        for name in "deleted", "revoked", "blocked", "limited":
            self.add_service(name, "--read=/config/")
        self.add_service("stranger", "--read=/other/")
        self.ctl("auth", "limit", "user", "limited", "--max-age=5s")
        stolen = self.new_machine("revoked")
        self.await_sites()
        site = self.sites[0]
        self.sites.pop().kill()
        with self.reader_at(site, "revoked", self.new_machine("revoked")) as connected:
            self.ctl("user", "delete", "deleted")
            self.ctl("certs", "revoke", self.prod, self.prod / "issued/clients/revoked")
            # The table follows the data within 2 s (Site S4).
            eventually(lambda: connected.mirror(KEY).get(KEY).freshness().max_age > 3)
            self.ctl("put", KEY, "2")
            self.await_sites()
            self.assertEqual(self.value(connected), "1")
        self.member.kill()
        began = time.monotonic()
        with open(f"{site.settings['disk_dir']}/deny-users", "w") as file:
            file.write("blocked\n")

        def is_served(service, machine=None, name="/config/", wait=1):
            try:
                with self.reader_at(site, service, machine, name, wait) as reader:
                    return bool(reader.mirror(name).scan(name).entries)
            except holdfast.Error:
                return False

        eventually(lambda: not is_served("blocked"))
        eventually(lambda: time.monotonic() - began > 5)
        for fault in lambda: None, self.restart_sites:
            fault()
            self.assertTrue(is_served("edge", wait=PATIENCE))
            self.assertTrue(is_served("site", name="/secrets/", wait=PATIENCE))
            self.assertFalse(is_served("edge", name="/secrets/"))
            self.assertFalse(is_served("revoked", stolen))
            for service in "deleted", "stranger", "blocked", "limited":
                self.assertFalse(is_served(service), service)


class HealthyCluster(SecuredSite):
    def test_the_member_sees_each_client_and_holds_no_connection_of_it(self):
        self.add_service("billing", "--read=/billing/")
        # These outnumber the eight connections of the site agents and of billing.
        clients = [self.library("edge") for _ in range(16)]
        self.library("billing")
        self.ctl("put", KEY, "2")
        for client in clients:
            eventually(lambda: self.value(client) == "2")
        eventually(lambda: "A new machine of edge would start from a site agent" in self.doctor())
        eventually(lambda: "A new machine of billing would not start" in self.doctor())
        eventually(lambda: self.ctl("clients").count(", edge, ") == 2 * len(clients))
        eventually(lambda: self.member.metrics()["holdfast_wire_connections"] < len(clients),
                   "the idle connections to close", patience=IDLE_SECONDS_MAX + PATIENCE)

        # Each change still arrives when the site agents hang, and when they are gone.
        for value, number in ("3", signal.SIGSTOP), ("4", signal.SIGKILL):
            for site in self.sites:
                site.first.send_signal(number)
            self.ctl("put", KEY, value)
            for client in [*clients, self.library("edge")]:
                eventually(lambda: self.value(client) == value)
        eventually(lambda: f"the site agent {own_host(1)}:2382 does not respond" in self.doctor())

    def test_mistakes_in_the_setup_are_refused(self):
        for flags, words in ((["edge", "--site-agent=10.0.0.9"], "choose another name"),
                             (["site", "--site-agent=10.0.0.9:1"], "the same port"),
                             (["site", "--site-agent=0.0.0.0"], "write HOST or HOST:PORT"),
                             (["new", "--site-agent=10.0.0.9"], "name its keys"),
                             (["new", "--site-agent=h", "--write=/a/"], "remove --write"),
                             (["site", "--write=/a/"], "remove --write")):
            done = self.try_ctl("service", "add", self.prod, *flags)
            self.assertNotEqual(done.returncode, 0, flags)
            self.assertIn(words, done.stderr)
        done = self.try_ctl("service", "add", self.prod, "billing", "--read=/billing/")
        self.assertIn("a new machine of billing cannot start in an outage", done.stderr)

    def test_a_service_starts_with_no_site_agents_and_with_more_than_it_can_list(self):
        self.ctl("service", "remove", self.prod, "site")
        self.assertEqual(self.value(self.library("edge")), "1")
        hosts = (f"--site-agent={own_host(3)}:{port}" for port in range(2400, 2433))
        for number, host in enumerate(hosts):
            done = self.try_ctl("service", "add", self.prod, f"west-{number}", *GRANTS, host)
        self.assertIn("lists at most 32 site agents", done.stderr)
        self.assertEqual(self.value(self.library("edge")), "1")


class Settings(AgentTest):
    def test_settings_that_a_site_agent_cannot_have_are_refused(self):
        site = {"address": "0.0.0.0:2382", "serves": "site"}
        for settings, words in (
                ({"prefixes": [prefix(policy="fail-static")]}, "does not apply to a site agent"),
                ({"prefixes": [prefix(check=["/bin/true"])]}, "does not apply to a site agent"),
                ({"listen": [site, {"address": "127.0.0.1:2479"}]}, "run another agent"),
                ({"listen": [site, site | {"address": "0.0.0.0:2383"}]}, "has one listener"),
                ({"endpoints": ["https://127.0.0.1:1"]}, "https://")):
            file = self.folder / "site.json"
            file.write_text(json.dumps({"endpoints": ["127.0.0.1:1"], "listen": [site],
                                        "disk_dir": str(self.folder), "prefixes": [prefix()],
                                        **settings}))
            done = run(AGENT, "--config", file, "--check-config")
            self.assertNotEqual(done.returncode, 0, settings)
            self.assertIn(words, done.stderr)


if __name__ == "__main__":
    main()
