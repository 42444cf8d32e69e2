#!/usr/bin/env python3
"""Causes problems on real processes. `doctor` must name each alone, and its advice must cure it.

doctor_test.py BUILD_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)
"""

import contextlib
import json
import os
import random
import shutil
import signal
import socket
import struct
import sys
import unittest

from ctl.changes_base import Changes
from ctl.served_test import LIBRARY
from ctl.shell import ANN, REFUSED, ROOT, UNAVAILABLE, USAGE, main, read_until
from harness.programs import NEW, last_release
from harness.waiting import PATIENCE, eventually

HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])


class Doctor(Changes):
    login = ""

    def sound(self, *flags):
        self.start_cluster("abc", *flags)
        return self.back_up()

    def back_up(self):
        self.endpoints = ",".join(member.url for member in self.members)
        self.ctl(f"{self.login} put /c/a 1")
        self.ctl(f"{self.login} backup backups")
        self.names()
        return self.members

    def diagnosis(self):
        process = self.start(f"{self.login} doctor -w json")
        out, said = process.communicate(timeout=PATIENCE)
        self.assertIn(process.returncode, (0, 1), said)
        found = json.loads(out)
        self.assertEqual(process.returncode, int(bool(found["problems"])))
        return found

    def names(self, *wanted, patience=PATIENCE):
        """Waits until the problems are exactly these, as "KIND SUBJECT". Returns the first."""
        def check():
            problems = self.diagnosis()["problems"]
            self.assertCountEqual([f"{one['kind']} {one['subject']}".strip() for one in problems], wanted, problems)
            return problems[0] if problems else True
        return eventually(check, tolerate=AssertionError, patience=patience, interval=0.5)

    def pause(self, member):
        """Restarts the member with a reserve that no disk can hold."""
        member.stop()
        member.start(NEW, "--disk-reserve-bytes=1000T")
        member.await_log("low on space")
        self.names(f"low-space {member.name}")
        member.await_turning_clients_away()
        return member

    def follow(self, problem, **placeholders):
        command = problem["command"].removeprefix("holdfastctl ")
        for name, value in placeholders.items():
            self.assertIn(name, command)
            command = command.replace(name, value)
        self.ctl(command, PASSWORD="sesame-r") if "--user" in command else self.ctl(command)

    def service(self, name="shop", client=None, **policy):
        options = dict(name=name, endpoints=[self.members[0].url], disk_dir=f"{name}.cache",
                       prefixes=[dict(prefix="/c/", startup_wait="60s", **policy)]) | (client or {})
        self.write("service.py", f"import holdfast\nclient = holdfast.Client(**{options!r})\n"
                                 "print('ready', flush=True)\nexec(input())".encode())
        process = self.spawn(f"{sys.executable} -B service.py", LIBRARY, stderr=None)
        read_until(process.stdout.fileno(), "ready\n")
        return process

    def agent(self, *prefixes, endpoints=()):
        """Returns its address."""
        address = f"unix://{self.folder}/socket"
        self.write("agent.json", json.dumps(dict(name="edge", endpoints=endpoints or [self.members[0].url], disk_dir=f"{self.folder}/cache",
                                                 listen=[{"address": address}], prefixes=prefixes)).encode())
        agent = self.spawn("holdfast-agent --config agent.json", stderr=None)
        self.addCleanup(lambda: (agent.terminate(), agent.wait()))
        return address

    def with_clock(self, member):
        """Returns a function that sets how many hours the member's clock is ahead."""
        clock = self.folder / f"{member.name}.clock"
        clock.write_bytes(bytes(8))
        member.env = {"LD_PRELOAD": str(NEW.parent / "libholdfast_wall_clock.so"), "TEST_WALL_AHEAD_FILE": str(clock)}

        def set_clock(hours):
            with clock.open("r+b") as file:
                file.write(struct.pack("q", hours * 3600))
        return set_clock


class Members(Doctor):
    def test_the_quorum_and_the_last_member(self):
        a, b, c = self.sound()
        self.assertRegex(self.ctl("doctor"), r"^No problems found\.\n")
        self.service(policy="fail-closed", max_age="1h")
        c.kill()
        self.names("member-down c")
        eventually(lambda: a.metrics().get('holdfast_problems{kind="member-down"}') == 1)
        b.kill()
        self.names("no-quorum", "member-down b", "member-down c")
        self.assertNotIn("member replace", str(self.diagnosis()))
        eventually(lambda: [one for one in self.diagnosis()["outlook"] if 3400 < one["seconds"] < 3600])
        b.start()
        c.start()
        self.names()
        self.endpoints += "," + (dead := self.address())
        self.names(f"endpoint {dead}")
        self.endpoints = dead
        self.ctl("doctor", UNAVAILABLE)
        self.assertEqual(json.loads(self.start("doctor -w json").communicate()[0])["problems"][0]["kind"], "unreachable")

    def test_the_last_backup_outlasts_a_restart(self):
        for member in self.sound():
            eventually((member.data / "last_backup").exists)
            member.kill()
        self.start_members()
        self.names()
        for member, text in zip(self.members, ("", "\0 x", "9" * 30)):
            member.kill()
            (member.data / "last_backup").write_text(text)
        self.start_members()
        self.names("backup")

    def test_a_backup_job_that_starts_before_the_members(self):
        self.endpoints = self.new_cluster("abc")[0].url
        job = self.spawn(f"holdfastctl --endpoints {self.endpoints} --timeout 3s backup backups --every 24h")
        read_until(job.stderr.fileno(), "holdfastctl: ")
        self.start_members()
        self.names()

    def test_a_member_that_has_not_started(self):
        self.sound()
        late = self.add(learner=True)
        eventually(lambda: ["has not started" in one["text"] for one in self.diagnosis()["problems"]] == [True])
        late.start()
        self.names()

    def test_a_corruption_alarm(self):
        a = self.sound()[0]
        a.call("maintenance/alarm", action="ACTIVATE", alarm="CORRUPT")
        self.names("corrupt")
        self.ctl("alarm disarm")
        self.names()

    def test_a_contested_store(self):
        a, b, c = self.sound()
        for member in a, b, c:
            member.kill()
        c.start(NEW, "--force-new-cluster")
        c.await_ready()
        a.start()
        b.start()
        self.endpoints = c.url
        self.names("contested c", "few-voters", "force-new-cluster c")
        problem, = (one for one in self.diagnosis()["problems"] if one["kind"] == "contested")
        self.follow(problem)
        self.ctl(f"store keep {self.json('store list')['stores'][0]['store']}")
        self.names("few-voters", "force-new-cluster c")

    def test_an_agent_that_has_seen_a_newer_store(self):
        a, b, c = self.sound()
        agent = self.agent({"prefix": "/c/", "policy": "latest"}, endpoints=[member.url for member in self.members])
        eventually(lambda: self.ctl(f"--endpoints {agent} get /c/a"), tolerate=AssertionError)
        for member in a, b, c:
            member.stop()
        c.start(NEW, "--force-new-cluster")
        c.await_ready()
        self.ctl(f"--endpoints {c.url} put /c/a 2")
        eventually(lambda: self.ctl(f"--endpoints {agent} get /c/a") == "/c/a\n2\n", tolerate=AssertionError)
        mistake = self.json(f"--endpoints {c.url} store list")["stores"][0]["store"]
        c.stop()
        a.start()
        b.start()
        self.endpoints = f"{a.url},{b.url}"
        eventually(lambda: a.metrics()["etcd_server_has_leader"])
        for _ in range(4):
            self.start(f"--endpoints {agent} put /c/b 1").communicate(timeout=PATIENCE)
        eventually(lambda: any("replaced this one" in one["text"] for one in self.diagnosis()["problems"]))
        self.ctl(f"store keep {self.json('store list')['stores'][0]['store']} --over {mistake}")
        eventually(lambda: all(one["kind"] != "locked-out" for one in self.diagnosis()["problems"]))

    def test_force_new_cluster_in_the_file_of_settings(self):
        self.write("settings.toml", b"ui = true\n")
        self.sound(f"--config-file={self.folder}/settings.toml")
        self.write("settings.toml", b"force-new-cluster = true\n")
        self.names(*(f"force-new-cluster {name}" for name in "abc"))
        self.assertRegex(self.ctl("doctor", 1), r"^force-new-cluster: each of the members a, b and c has .*\.\n\n")
        self.write("settings.toml", b"force-new-cluster = false\n")
        self.names()

    def test_the_advice_in_a_pod(self):
        for member in self.new_cluster("abc"):
            member.env = {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}
        self.start_members()
        c = self.pause(self.back_up()[2])
        self.assertIn("kubectl exec", self.names("low-space c")["command"])
        c.kill()
        self.assertIn("kubectl describe", self.names("member-down c")["command"])

    def test_a_full_quota_is_one_line_that_names_its_cause(self):
        self.sound("--quota-backend-bytes=10M")
        for number in range(88):
            self.put(f"/jobs/{number}", random.Random(number).randbytes(100_000))
        problem = self.names(*(f"low-space {name}" for name in "abc"))
        self.assertRegex(problem["text"], r"prefixes: /jobs/ \(8\.4 MiB\).* a client at 127.0.0.1 \(8\.4 MiB, ")
        self.assertRegex(problem["command"], " history$")
        self.assertRegex(self.ctl("doctor", 1), r"^low-space: .*/jobs/.* history\n\n")
        self.ctl("del --prefix /jobs/")
        self.names()

    def test_connections(self):
        c = self.sound()[2]
        c.stop()
        self.write("limited", f'#!/bin/sh\nulimit -n 1024; exec {NEW} "$@"'.encode())
        (self.folder / "limited").chmod(0o755)
        c.start(self.folder / "limited")
        self.names()
        metrics = c.metrics()
        with contextlib.ExitStack() as stack:
            for _ in range(int(0.95 * metrics["holdfast_client_fds_max"] - metrics["process_open_fds"])):
                connection = stack.enter_context(socket.create_connection(c.client.split(":")))
                connection.sendall(HTTP2_PREFACE)
                connection.recv(1)
            self.names("connections c")
        self.names()

    def test_too_few_voters_and_one_site(self):
        self.new_cluster("abc")
        for member, site in zip(self.members, "xyz"):
            member.flags.append(f"--site={site}")
        self.start_members()
        c = self.back_up()[2]
        self.ctl(f"member demote {int(c.id()):x}")
        self.names("few-voters")
        eventually(lambda: self.start(f"member promote {int(c.id()):x}").wait() == 0, "the leader to see c in sync")
        self.names()
        c.stop()
        c.start(NEW, "--site=x")
        self.names("site x")

    def test_clocks_and_backups(self):
        clocks = [self.with_clock(member) for member in self.new_cluster("abc")]
        self.endpoints = self.start_members()[0].url
        self.follow(self.names("backup"), DIR="backups")
        self.back_up()
        clocks[1](-24)
        self.assertIn("behind", self.names("clock b")["text"])
        clocks[1](0)
        self.names()
        for clock in clocks:
            clock(2)
        self.follow(self.names("backup"), DIR="backups")
        self.names()

    def test_versions(self):
        self.new_cluster("abc")
        a, b, c = self.start_members(NEW, NEW, last_release())
        self.endpoints = f"{a.url},{c.url}"
        self.ctl(f"--endpoints {a.url} backup backups")
        self.assertIn("c runs 1.0.0", self.names("versions")["text"])
        c.stop()
        c.start()
        self.names()

    def test_a_member_that_is_being_replaced_is_not_replaced_again(self):
        c = self.sound()[2]
        old_id = int(c.id())
        c.kill()
        self.assertIn("member replace", self.names("member-down c")["advice"])
        self.ctl(f"member replace {old_id:x} --peer-urls http://{self.address()}")
        [problem] = [one for one in self.diagnosis()["problems"] if one["subject"] == "c"]
        self.assertIn("is being replaced", problem["text"])
        self.assertNotIn("member replace", problem["advice"])

    def test_an_open_port(self):
        c = self.sound()[2]
        c.stop()
        c.start(NEW, "--listen-peer-urls=http://0.0.0.0:" + c.peer.rpartition(":")[2])
        self.assertIn("act as a member", self.names("open-port c")["text"])
        c.stop()
        c.start()
        self.names()

    def test_space(self):
        c = self.sound()[2]
        for number in range(3):
            self.put(f"large{number}", random.Random(number).randbytes(1 << 20))
        self.settle()
        c.stop()
        c.start(NEW, "--quota-backend-bytes=1000000")
        problem = self.names("no-space c", "low-space c")
        c.stop()
        c.start()
        self.settle()
        self.follow(problem)
        self.names()

    def test_a_limit_and_a_stuck_rollout(self):
        self.sound()
        self.ctl("rule limit \"/it's full/\" --max-keys 1 --max-byte-rate 1K")
        self.put("/it's full/a", "1")
        self.assertIn("a client at 127.0.0.1", self.names("prefix-limit /it's full/")["text"])
        self.ctl("del \"/it's full/a\"")
        self.ctl("rule set /c/ --staged --step-time 1s")
        self.ctl("put --staged --no-wait /c/a 2")
        self.assertIn("rollout status /c/", self.names("rollout-stuck /c/")["command"])
        self.ctl("rollout halt /c/")
        self.names()


class Clients(Doctor):
    def test_the_outlook(self):
        self.sound()
        self.service("web", policy="latest")
        self.service("web", policy="latest")
        self.service("login", policy="fail-closed", max_age="4h")
        self.service("strict", policy="fail-closed", max_age="5h", at_least="proven")
        self.service("tool", policy="latest", memory_only=True)
        eventually(lambda: sum(one["count"] for one in self.diagnosis()["outlook"]) == 5)
        self.assertCountEqual(self.ctl("doctor").splitlines()[3:7], [
            "  login (1 mirror) would serve /c/ for 4h.",
            "  strict (1 mirror) would serve /c/ for 5h, but not after a reboot.",
            "  tool (1 mirror) would serve /c/ without a time limit, but not after a restart.",
            "  web (2 mirrors) would serve /c/ without a time limit."])

    def test_the_outlook_of_an_agent(self):
        self.sound()
        agent = self.agent(dict(prefix="/c/"), dict(prefix="/locks/", policy="never-stale"), dict(prefix="/s/", linearizable="strict"),
                           dict(prefix="/o/", policy="fail-open", max_age="1h", defaults={"/o/k": "safe"}))
        self.service("tool", {"endpoints": [agent]}, memory_only=True)
        eventually(lambda: self.assertEqual([(one["survives"], one["text"]) for one in self.diagnosis()["outlook"]], [
            ("no", "edge (1 mirror) would not serve /locks/, because it is never-stale"),
            ("no", "edge (1 mirror) would not serve /s/, because it is strict, except for serializable reads and libraries"),
            ("limited", "edge (1 mirror) would serve /o/ for 1h, and then use its defaults"),
            ("unlimited", "edge (1 mirror) would serve /c/ without a time limit"),
            ("unlimited", "tool (1 mirror) would serve /c/ without a time limit, and needs its agent after a restart"),
        ]) or True, tolerate=AssertionError, interval=1)

    def test_files_that_cannot_be_reloaded(self):
        self.sound()
        self.agent(dict(prefix="/c/", policy="latest", files=dict(directory=f"{self.folder}/files", reload=["grep", "-q", "1", "{}/a"])))
        eventually(lambda: self.diagnosis()["outlook"])
        revision = self.put("/c/a", "2")
        self.follow(self.names("client-error edge"))
        self.ctl(f"undo {revision} --yes")
        self.names()

    def test_a_hold_an_override_and_a_missing_cache(self):
        self.sound()
        self.service(policy="fail-static")
        self.put("/c/large", "x" * 5000)
        self.assertIn("history /c/", self.names("held shop")["command"])
        self.ctl("accept /c/")
        self.names()
        self.ctl("cache override shop.cache --prefix /c/ --put /c/a=2 --note test")
        self.follow(self.names("override shop"), DIR="shop.cache")
        self.names()
        self.write("blocked", b"")
        bare = self.service("bare", {"disk_dir": "blocked/cache"})
        self.names("no-disk-cache bare")
        (self.folder / "blocked").unlink()
        bare.kill()
        self.service("bare", {"disk_dir": "blocked/cache"})
        self.names()
        shutil.rmtree(self.folder / "shop.cache")
        eventually(lambda: list(self.folder.glob("shop.cache/*.0*")), "a new cache file", patience=2 * PATIENCE)
        self.names()

    def test_a_vanished_client(self):
        self.sound()
        behind_agent = {"endpoints": [self.agent(dict(prefix="/c/"))]}
        exits = ("client.close()", "exit()", "import os; os._exit(0)", "import signal; signal.raise_signal(signal.SIGTERM)")
        ended = [(self.service(f"ended{number}{len(client)}", client), line)
                 for number, line in enumerate(exits) for client in ({}, behind_agent)]
        frozen, killed = self.service(), self.service("killed", behind_agent)
        # Only a client that has reported twice is known to be more than a short job.
        paused, established = set(), set()

        def all_are_established():
            for one in self.json("clients")["clients"]:
                if one["heard_ms_ago"] > 11_000:
                    paused.add(one["name"])
                elif one["name"] in paused:
                    established.add(one["name"])
            return len(established - {"edge"}) == len(ended) + 2
        eventually(all_are_established, patience=3 * PATIENCE, interval=1)
        for process, line in ended:
            process.communicate(line.encode())
        self.assertCountEqual([one["name"] for one in self.json("clients")["clients"]], ["edge", "killed", "shop"])
        frozen.send_signal(signal.SIGSTOP)
        killed.kill()
        self.names("vanished shop", "vanished killed", patience=2 * PATIENCE)
        frozen.kill()
        self.service()
        self.service("killed", behind_agent)
        self.names()

    def test_a_lost_permission_and_an_old_password(self):
        self.sound()
        self.enable()
        self.login = ROOT
        self.assertIn("role root", self.ctl(f"{ANN} doctor"))
        self.ctl("--user ann:typo get app/k", REFUSED)
        self.ctl(f"{ROOT} role grant-permission app read /c/ --prefix")
        self.names()
        self.write("password", b"sesame-a")
        self.service(client={"credentials": {"user": "ann", "password_file": "password"}})
        self.ctl(f"{ROOT} role revoke-permission app /c/ --prefix")
        self.follow(self.names("locked-out shop"), ROLE="app")
        self.names()
        self.ctl(f"{ROOT} user passwd ann --new-user-password sesame-b")
        self.assertIn("password is wrong", self.names("locked-out ann")["text"])
        self.write("password", b"sesame-b")
        self.names()


class Secured(Doctor):
    def new_member(self, name):
        member = super().new_member(name)
        member.peer = member.peer.replace("http:", "https:")
        return member

    def setUp(self):
        super().setUp()
        self.ctl("certs init p a=10.0.0.1,127.0.0.1 b=10.0.0.2,127.0.0.1 c=10.0.0.3,127.0.0.1")
        p = self.folder / "p"
        for member in self.new_cluster("abc", "--client-cert-auth", f"--root-password-file={p}/root.password"):
            own = p / "members" / member.name
            member.scheme, member.certificate = "https", (p / "clients/root/client.crt", p / "clients/root/client.key")
            member.flags += [f"--cert-file={own}/server.crt", f"--key-file={own}/server.key",
                             f"--trusted-ca-file={own}/client-ca.crt", f"--client-crl-file={own}/client-ca.crl",
                             f"--peer-cert-file={own}/peer.crt", f"--peer-key-file={own}/peer.key", "--peer-client-cert-auth",
                             f"--peer-trusted-ca-file={own}/member-ca.crt", f"--peer-crl-file={own}/member-ca.crl"]
        self.start_members()
        self.deliver("root")
        self.login = "--service-dir root"
        self.back_up()

    def deliver(self, name):
        """Copies a client's directory, and gives it the test's ports."""
        shutil.copytree(self.folder / "p/clients" / name, self.folder / name, dirs_exist_ok=True)
        self.write(f"{name}/endpoints", "".join(member.url + "\n" for member in self.members).encode())

    def add_service(self, words, code=0):
        return self.ctl(f"service add p {words} --endpoints {self.endpoints}", code)

    def shop(self):
        self.deliver("shop")
        return self.service(client={"service_dir": "shop"})

    @unittest.skipUnless(os.geteuid() == 0, "only root can change its user")
    def test_a_worker_that_cannot_read_the_service_directory_gets_updates(self):
        self.add_service("shop --read /c/")
        self.deliver("shop")
        self.write("service.py", b"""import holdfast, os, time
client = holdfast.Client(service_dir="shop", prefixes=[dict(prefix="/c/", memory_only=True, startup_wait="60s")])
if os.fork() == 0:
    os.setuid(65534)
    print("ready", flush=True)
    while client.mirror("/c/").get("/c/a").value != b"2":
        time.sleep(0.01)
    print("updated", flush=True)
    os._exit(0)
os.wait()""")
        output = self.spawn(f"{sys.executable} -B service.py", LIBRARY, stderr=None).stdout.fileno()
        read_until(output, "ready\n")
        self.ctl(f"{self.login} put /c/a 2")
        read_until(output, "updated\n")

    def test_one_directory_is_all_that_a_service_needs(self):
        self.add_service("shop --read /c/ --write /own/")
        self.assertEqual((self.folder / "p/clients/shop/endpoints").read_text().split(),
                         [f"https://10.0.0.{i}:2379" for i in (1, 2, 3)])
        self.deliver("shop")
        self.assertFalse(json.loads(self.add_service("shop --read /c/ -w json"))["changed"])
        self.assertEqual(*((self.folder / path / "client.crt").read_text() for path in ("shop", "p/clients/shop")))
        as_root = dict(CERT="root/client.crt", KEY="root/client.key", USER="root:typo", ENDPOINTS=self.address())
        self.assertEqual(self.ctl("--service-dir shop get /c/a", **as_root), "/c/a\n1\n")
        self.assertIn("permission denied", self.ctl("--service-dir shop put /c/a 2", REFUSED, **as_root))
        self.ctl("--service-dir shop put /own/a 2")
        self.write("agent.json", json.dumps(dict(service_dir="shop", disk_dir=f"{self.folder}/cache",
                                                 listen=[{"address": f"unix://{self.folder}/socket"}], prefixes=[{"prefix": "/c/"}])).encode())
        agent = self.spawn("holdfast-agent --config agent.json", stderr=None)
        self.addCleanup(lambda: (agent.terminate(), agent.wait()))
        self.spawn("holdfastctl --service-dir root watch /c/")
        for prefix in ("/c", "/c/*", "/c/,/d/"):
            self.assertIn("must end with a slash", self.ctl(f"service add p plain --read {prefix}", USAGE))
        self.add_service("plain --read /c/")
        self.deliver("plain")
        self.spawn("holdfastctl --service-dir plain watch /c/")
        eventually(lambda: [(one["service"], one["survives"]) for one in self.diagnosis()["outlook"]]
                   == [("plain", "no"), ("shop", "unlimited")], interval=1)
        bench = self.spawn("holdfast-bench put --service-dir root --clients 1 --duration 100ms")
        output = bench.communicate(timeout=PATIENCE)
        self.assertEqual(bench.returncode, 0, output)

    def recorded(self):
        return (self.folder / "p/clients/shop/prefixes").read_text().splitlines()[1:]

    def test_the_recorded_prefixes_follow_the_permissions(self):
        self.add_service("shop --read /c/ --read /accounts/ --write /locks/ --write /own/ --write /accounts-signing/")
        self.assertEqual(self.recorded(), ["read /accounts/", "read /c/"])
        (self.folder / "p/clients/shop/prefixes").unlink()  # As in a directory of 1.0.0.
        self.assertIn("copy it to the service again", self.add_service("shop --accounts /accounts/ --read /own/"))
        expected = ["read /accounts-signing/", "read /c/", "read /own/", "accounts /accounts/"]
        self.assertEqual(self.recorded(), expected)
        self.assertFalse(json.loads(self.add_service("shop --read /accounts/ -w json"))["changed"])
        self.ctl("certs client p shop")
        self.assertEqual(self.recorded(), expected)
        for prefix in "/c/", "/accounts/":
            self.ctl(f"{self.login} role revoke-permission shop {prefix} --prefix")
        self.assertTrue(json.loads(self.add_service("shop --write /locks/ -w json"))["changed"])
        self.assertEqual(self.recorded(), ["read /accounts-signing/", "read /own/"])
        self.deliver("shop")
        self.write("shop/prefixes", b"damaged")
        self.ctl("--service-dir shop put /own/a 1")

    def test_a_library_and_an_agent_need_no_other_setting(self):
        self.add_service("shop --read /c/ --accounts /accounts/")
        self.deliver("shop")
        self.ctl(f"{self.login} put /accounts/notes 1")
        self.write("service.py", b"""import holdfast, os
client = holdfast.Client(service_dir="shop")
if os.fork() == 0:
    print(client.mirror("/c/").get("/c/a").value, client.mirror("/accounts/").get("/accounts/notes").value, flush=True)
    os._exit(0)
os.wait()""")
        output = self.spawn(f"{sys.executable} -B service.py", LIBRARY | {"HOLDFAST_CACHE_DIR": "library"}, stderr=None)
        read_until(output.stdout.fileno(), "b'1' b'1'\n")
        self.write("agent.json", b'{"service_dir": "shop"}')
        agent = self.spawn("holdfast-agent --config agent.json", {"HOLDFAST_CACHE_DIR": "agent"})
        self.addCleanup(lambda: (agent.terminate(), agent.wait()))
        read_until(agent.stderr.fileno(), "ready to serve on unix:agent/agent.sock")
        self.assertEqual((self.folder / "agent/agent.sock").stat().st_mode & 0o777, 0o600)
        at_agent = f"--endpoints unix://{self.folder}/agent/agent.sock"
        eventually(lambda: [(one["service"], one["prefix"]) for one in self.diagnosis()["outlook"]]
                   == [("shop", "/accounts/"), ("shop", "/c/")], interval=1)
        self.assertEqual(self.ctl(f"{at_agent} get /c/a"), "/c/a\n1\n")

    def test_bad_input_changes_nothing(self):
        self.ctl(f"{self.login} role add admin")
        self.ctl(f"{self.login} role grant-permission admin readwrite / --prefix")
        self.assertIn("already has permissions", self.add_service("admin --read /c/", REFUSED))
        for words in ("shop", "root --read /c/", "../x --read /c/", "shop --read ''", "shop --read= /c/", "shop --read --write /c/",
                      "shop --accounts= /c/", "shop --accounts /accounts", "shop --read /s/ --accounts /s/accounts/"):
            self.add_service(words, USAGE)
        self.assertEqual(self.ctl(f"{self.login} user list"), "root\n")
        self.assertEqual([path.name for path in (self.folder / "p/clients").iterdir()], ["root"])
        self.assertIn("`endpoints`", self.ctl("--service-dir p status", USAGE))
        self.assertIn("own certificates", self.ctl("--service-dir root --cacert root/ca.crt status", USAGE))
        self.write("root/endpoints", f"# Production\n{self.members[0].url}".encode())
        self.assertIn("remove the comment", self.ctl(f"{self.login} status", USAGE))
        for encoding, code in ("utf-8-sig", 0), ("utf-16", USAGE):
            self.write("root/endpoints", f"\r\n {self.members[0].url} \r\n\r\n".encode(encoding))
            self.assertIn("save it as UTF-8" if code else "/c/a", self.ctl(f"{self.login} get /c/a", code))

    def test_files_that_a_member_cannot_use(self):
        key = self.folder / "p/members/b/server.key"
        saved = key.read_bytes()
        key.write_text("truncated")
        self.names("tls-file b")
        key.write_bytes(saved)
        self.names()
        (audit := self.folder / "audit").symlink_to("/dev/full")
        c = self.members[2]
        c.stop()
        c.start(NEW, f"--audit-log={audit}")
        self.settle()
        self.ctl(f"{self.login} --endpoints {c.url} role add first")
        self.names("audit-log c")
        audit.unlink()
        self.ctl(f"{self.login} --endpoints {c.url} role add second")
        self.names()

    def test_a_paused_member_is_visible_under_tls(self):
        c = self.pause(self.members[2])
        self.assertIn(" paused ", self.ctl(f"{self.login} status"))
        self.assertIn("may have paused", self.ctl(f"{self.login} --endpoints {c.url} get /c/a", UNAVAILABLE))
        if shutil.which("curl"):
            curl = self.spawn(f"curl -sSk --http2 --cert root/client.crt --key root/client.key -w %{{http_version}} {c.url}/livez")
            self.assertEqual(curl.communicate(timeout=PATIENCE)[0], b"ok\n2")

    def test_a_revoked_member_that_returns(self):
        c = self.members.pop()
        c.stop()
        shutil.copytree(self.folder / "p/members/c", self.folder / "old")
        self.ctl(f"certs revoke p p/issued/members/c --endpoints {self.endpoints}")
        self.deliver("root")
        c.start(NEW, *(flag.replace("p/members/c", "old") for flag in c.flags))
        self.names("member-down c", "rejected-member c")
        c.stop()
        self.follow(self.diagnosis()["problems"][-1], DIR="p", NAME="c")
        c.start()
        self.names()

    def test_certificates_that_expire(self):
        self.ctl("certs member p b --days 3")
        self.follow(self.names("member-certificate b"), DIR="p")
        self.add_service("shop --read /c/ --days 3")
        shop = self.shop()
        self.follow(self.names("client-certificate shop"), DIR="p")
        shop.kill()
        self.shop()
        self.names()

    def test_a_revoked_certificate_and_a_deleted_user(self):
        self.add_service("shop --read /c/")
        self.shop()
        self.ctl(f"certs revoke p p/issued/clients/shop --endpoints {self.endpoints}")
        problem = self.names("locked-out shop")
        self.assertIn("revoked", problem["text"])
        self.follow(problem, DIR="p")
        self.deliver("shop")
        self.names()
        self.ctl(f"{self.login} user delete shop")
        self.follow(self.names("locked-out shop"), DIR="p", PREFIX="/c/")
        self.names()


if __name__ == "__main__":
    main()
