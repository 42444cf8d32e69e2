#!/usr/bin/env python3
"""Tests the agent's systemd units and Kubernetes manifests in deploy/ against a real agent.

The agent is started with the command line and the settings file of the unit or the manifest. Only
the addresses and the directories are replaced, and a variable names the disk cache.

agent_deploy_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfast-agent)
"""

import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import unittest
from typing import Any

from deploy import deployed, service_manager
from deploy.agent_calls import Call, probe, read
from deploy.service_manager import Service
from harness.members import Cluster
from peers.network import address_of

BUILD, SOURCE = os.path.abspath(sys.argv[1]), sys.argv[2]
AGENT = os.path.join(BUILD, "bin", "holdfast-agent")
SERVICE = service_manager.unit(f"{SOURCE}/deploy/systemd/holdfast-agent.service")
SOCKET = service_manager.unit(f"{SOURCE}/deploy/systemd/holdfast-agent.socket")
FILE = "/etc/holdfast/agent.json"
DISK_DIR = "/var/lib/holdfast-agent/copies"  # The default for the user of its parent.
STOP_SECONDS = 13  # The maximum seconds that an agent needs to exit after SIGTERM (Agent H3).
KEY = "/config/pool-size"


def text_of(path: str) -> str:
    with open(os.path.join(SOURCE, path), encoding="utf-8") as file:
        return file.read()


def parsed(settings: str) -> dict[str, Any]:
    return json.loads(re.sub(r"^ *//.*", "", settings, flags=re.MULTILINE))


class WithAMember(Cluster):
    def setUp(self) -> None:
        super().setUp()
        # The path must be short, because a socket's path is limited to 107 bytes.
        folder = tempfile.TemporaryDirectory(dir="/tmp")
        self.addCleanup(folder.cleanup)
        self.root = folder.name
        for path in ("/etc/holdfast", "/run/holdfast-agent", "/var/lib/holdfast-agent"):
            os.makedirs(self.root + path)
        self.environment = {"HOLDFAST_CACHE_DIR": self.root + DISK_DIR}
        [self.member] = self.new_cluster("a")
        self.endpoint = self.member.client
        self.agent = Service(f"{self.root}/agent.notify", f"{self.root}/agent.log")
        self.addCleanup(self.agent.close)

    def start_member(self) -> None:
        self.start_members()
        self.assertEqual(Call(self.endpoint, "/v3/kv/put", key=KEY, value="200").answer().status, 200)

    def localize(self, text: str) -> str:
        """Returns `text` with the program and the directories replaced by those of this test."""
        text = re.sub(r'(?:^|(?<=[" :]))(?=/(etc|run|var)/)', self.root, text)
        return re.sub(r"^(/usr/bin/)?holdfast-agent\b", AGENT, text)

    def write_settings(self, settings: str) -> None:
        """Writes the settings file with the test's member as its only endpoint.

        The agent therefore never resolves another name or connects to another port.
        """
        settings, found = re.subn(r'"endpoints": \[.*?\]', f'"endpoints": ["{self.endpoint}"]', settings)
        self.assertEqual(found, 1)
        with open(self.root + FILE, "w", encoding="utf-8") as file:
            file.write(self.localize(settings))

    def check_settings(self) -> None:
        done = subprocess.run([AGENT, "--config", self.root + FILE, "--check-config"], env={}, text=True, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.assertEqual(done.returncode, 0, done.stdout)


class Systemd(WithAMember):
    def setUp(self) -> None:
        super().setUp()
        self.settings = text_of("deploy/systemd/agent.json")
        self.write_settings(self.settings)
        [path] = SOCKET["ListenStream"]
        self.served = f"unix:{self.root}{path}"
        self.sockets = [self.enterContext(service_manager.listen_at(self.root + path))]

    def words(self, line: str) -> list[str]:
        return shlex.split(self.localize(line).replace("$MAINPID", str(self.agent.main)))

    def start(self) -> None:
        [line] = SERVICE["ExecStart"]
        self.agent.start(self.words(line), self.environment, *self.sockets)
        self.assertEqual(self.agent.wait_for("READY").sender, self.agent.main)

    def start_with_a_mirror(self) -> None:
        self.start_member()
        self.start()
        probe(self.served, "/readyz")

    def reload(self) -> bool:
        return all(subprocess.run(self.words(line), check=False, capture_output=True).returncode == 0
                   for line in SERVICE["ExecReload"])

    def reload_and_check(self) -> None:
        old, before = self.agent.main, len(self.agent.notifications)
        self.assertTrue(self.reload())
        replaced = self.agent.wait_for("RELOADING").sender
        self.serving = self.agent.wait_for("READY").sender
        self.assertNotEqual(self.serving, replaced)
        self.assertEqual(self.agent.main, old)
        self.assertEqual([name for notice in self.agent.notifications[before:] for name in ("RELOADING", "STOPPING", "READY")
                          if name in notice.fields], ["RELOADING", "READY"])

    def test_the_next_agent_serves_a_call_made_while_none_runs(self) -> None:
        self.start_with_a_mirror()
        self.member.stop()
        for by, code in ((signal.SIGTERM, 0), (signal.SIGKILL, -signal.SIGKILL)):
            with self.subTest(by.name):
                self.assertEqual(self.agent.stop(by), code)
                call = Call(self.served, "/v3/kv/range", key=KEY)
                self.start()
                answer = call.answer()
                self.assertEqual((answer.value(), answer.source), ("200", "disk"))

    @unittest.skipUnless(shutil.which("systemd-socket-activate"), "Debian's package systemd is missing")
    def test_systemds_own_activator_starts_it_for_the_first_caller(self) -> None:
        self.start_with_a_mirror()
        self.member.stop()
        self.assertEqual(self.agent.stop(), 0)
        self.sockets.pop().close()
        words = ["systemd-socket-activate", "--listen", self.served.removeprefix("unix:"),
                 *(f"--setenv={name}={value}" for name, value in self.environment.items()), *self.words(SERVICE["ExecStart"][0])]
        with subprocess.Popen(words, env={"PATH": os.environ["PATH"]}, stderr=subprocess.PIPE, text=True) as activator:
            try:
                assert activator.stderr is not None
                self.assertIn("Listening on", activator.stderr.readline())
                self.assertEqual(read(self.served, KEY).value(), "200")
            finally:
                activator.terminate()
        self.assertEqual(activator.returncode, 0)

    def test_a_reload_replaces_the_process(self) -> None:
        """Reloads twice during an outage, with a loopback socket in addition to the Unix socket."""
        tcp = self.address()
        self.sockets.append(self.enterContext(socket.create_server(address_of(tcp))))
        self.write_settings(self.settings.replace('//{"address": "127.0.0.1:2479"', f'{{"address": "{tcp}"'))
        self.start_with_a_mirror()
        self.member.stop()
        for _ in range(2):
            self.reload_and_check()
            self.assertEqual([read(address, KEY).value() for address in (self.served, tcp)], ["200", "200"])
        # If a process sent STOPPING after a reload had replaced it, systemd would stop the service.
        last = self.serving
        self.assertEqual(self.agent.stop(), 0)
        self.start()
        self.assertLessEqual({notice.sender for notice in self.agent.notifications if "STOPPING" in notice.fields}, {last})

    def test_a_reload_opens_a_listener_that_has_no_socket_unit(self) -> None:
        self.start_with_a_mirror()
        tcp = self.address()
        self.write_settings(self.settings.replace('//{"address": "127.0.0.1:2479"', f'{{"address": "{tcp}"'))
        self.reload_and_check()
        self.assertEqual(read(tcp, KEY).value(), "200")

    def test_a_reload_that_fails_changes_nothing(self) -> None:
        self.start_with_a_mirror()
        first = self.agent.main
        self.write_settings(self.settings.replace('"prefix"', '"prefx"'))
        self.assertFalse(self.reload())
        # This file is valid, but the new process never becomes ready with it (Agent H2).
        self.write_settings(self.settings.replace('"/config/"', '"/config/", "check": ["/bin/false"]'))
        self.assertFalse(self.reload())
        self.agent.wait_for("RELOADING")
        ready = self.agent.wait_for("READY")
        self.assertEqual((ready.sender, self.agent.main), (first, first))
        self.assertIn("STATUS", ready.fields)
        self.assertEqual(sum("RELOADING" in notice.fields for notice in self.agent.notifications), 1)
        self.assertEqual(read(self.served, KEY).value(), "200")

    def test_a_check_inherits_neither_the_notify_socket_nor_the_listeners(self) -> None:
        """With NotifyAccess=all, systemd would attribute a check's sd_notify to the service."""
        seen = f"{self.root}/seen"
        check = json.dumps(["/bin/sh", "-c", f"cat >/dev/null; (env; ls -l /proc/$$/fd) >>{seen}"])
        self.write_settings(self.settings.replace('"/config/"', f'"/config/", "check": {check}'))
        self.start_with_a_mirror()
        self.reload_and_check()
        with open(seen, encoding="utf-8") as file:
            text = file.read()
        self.assertIn("HOLDFAST_CHECK_PREFIX=/config/", text)
        for word in ("NOTIFY_SOCKET", "LISTEN_FDS", f"socket:[{os.fstat(self.sockets[0].fileno()).st_ino}]"):
            self.assertNotIn(word, text)

    def test_a_socket_that_the_file_does_not_name_fails_the_start(self) -> None:
        stray = self.enterContext(service_manager.listen_at(f"{self.root}/stray.sock"))
        self.agent.start(self.words(SERVICE["ExecStart"][0]), self.environment, *self.sockets, stray)
        self.assertNotEqual(self.agent.exit_code(self.agent.main), 0)
        self.assertIn("stray.sock", self.agent.log())

    def test_the_lines_that_are_commented_out_are_valid(self) -> None:
        with open(f"{self.root}/etc/holdfast/agent.password", "w", encoding="utf-8") as file:
            file.write("secret\n")
        settings = re.sub(r'//(?=\{|"credentials")', "", self.settings)
        self.assertEqual([len(parsed(settings)[name]) for name in ("listen", "prefixes")], [3, 3])
        self.write_settings(settings)
        self.check_settings()

    def test_it_does_not_conflict_with_a_member_on_its_machine(self) -> None:
        member = service_manager.unit(f"{SOURCE}/deploy/systemd/holdfastd.service")
        for name in ("User", "StateDirectory"):
            self.assertNotEqual(SERVICE[name], member[name])
        settings = parsed(self.settings)
        self.assertEqual(settings["listen"], [{"address": f"unix:{path}"} for path in SOCKET["ListenStream"]])
        self.assertEqual(os.path.dirname(DISK_DIR), f"/var/lib/{SERVICE['StateDirectory'][0]}")

    def test_the_unit_allows_what_the_agent_needs(self) -> None:
        self.assertEqual((SERVICE["Type"], SERVICE["NotifyAccess"]), (["notify"], ["all"]))
        self.assertGreater(int(SERVICE["TimeoutStopSec"][0]), STOP_SECONDS)
        # Without these settings, the disk cache has no age after a reboot
        # (docs/internals/disk-cache.md).
        self.assertLessEqual({"adjtimex", "clock_adjtime"}, set(SERVICE["SystemCallFilter"][0].split()))
        self.assertFalse({"ProtectClock", "ProcSubset"} & set(SERVICE))


class Pod:
    """The agent's container and settings file, as a Kubernetes manifest describes them."""

    def __init__(self, file: str) -> None:
        parts = {kind: part for (kind, _), part in deployed.manifests(SOURCE, file).items()}
        self.map = parts.pop("ConfigMap")
        parts.pop("ResourceQuota", None)
        [self.owner] = parts.values()
        self.spec = self.owner["spec"]["template"]["spec"]
        self.containers = [*self.spec["initContainers"], *self.spec["containers"]]
        [self.agent] = [container for container in self.containers if container["name"] == "holdfast-agent"]
        self.settings: str = self.map["data"][os.path.basename(FILE)]
        self.listeners: list[dict[str, str]] = parsed(self.settings)["listen"]

    def volume_of(self, path: str) -> dict[str, Any]:
        """Returns the volume that is mounted at the directory of `path`."""
        [name] = [mount["name"] for mount in self.agent["volumeMounts"] if mount["mountPath"] == os.path.dirname(path)]
        [volume] = [volume for volume in self.spec["volumes"] if volume["name"] == name]
        return volume


DAEMON_SET = Pod("agent-daemonset.yaml")
SIDECAR = Pod("agent-sidecar.yaml")


class Kubernetes(WithAMember):
    def prepare(self, pod: Pod) -> None:
        self.pod = pod
        self.write_settings(pod.settings)
        self.check_settings()
        settings = pod.settings
        self.addresses: dict[str, str] = {}  # Maps the manifest's addresses to this test's.
        for address in (listener["address"] for listener in pod.listeners):
            if address.startswith("unix:"):
                self.addresses[address] = self.localize(address)
            else:
                self.addresses[address] = self.address()
                settings = settings.replace(f'"{address}"', f'"{self.addresses[address]}"')
        self.write_settings(settings)
        self.served = self.addresses[pod.listeners[0]["address"]]

    def start(self) -> None:
        self.agent.start([self.localize(word) for word in [*self.pod.agent["command"], *self.pod.agent["args"]]], self.environment)
        self.agent.wait_for("READY")

    def target(self, name: str) -> tuple[str, str]:
        """Returns the address and path of a probe.

        The kubelet connects to the pod's address, so the listener is never on loopback.
        """
        request = self.pod.agent[name]["httpGet"]
        [port] = [port["containerPort"] for port in self.pod.agent["ports"] if port["name"] == request["port"]]
        return self.addresses[f"0.0.0.0:{port}"], request["path"]

    def status(self, name: str) -> int:
        return Call(*self.target(name)).answer().status

    def outlives_the_store(self, gate: str) -> None:
        """Checks that the agent outlives the store. `gate` is the probe that waits for data."""
        probes = [name for name in self.pod.agent if name.endswith("Probe")]
        self.start_member()  # This ensures that the agent's first snapshot has the key.
        self.member.stop()
        self.start()
        self.assertEqual({name: self.status(name) for name in probes}, {name: 503 if name == gate else 200 for name in probes})
        self.start_member()
        probe(*self.target(gate))
        self.assertNotEqual(read(self.target(gate)[0], KEY).status, 200, "whoever reaches the pod reads its keys")
        self.member.stop()
        self.assertEqual(self.agent.stop(), 0)
        self.start()
        self.assertEqual({self.status(name) for name in probes}, {200})
        answer = read(self.served, KEY)
        self.assertEqual((answer.value(), answer.source), ("200", "disk"))

    def test_the_daemon_set_outlives_the_store(self) -> None:
        self.prepare(DAEMON_SET)
        self.outlives_the_store("readinessProbe")
        self.assertEqual(os.stat(self.served.removeprefix("unix:")).st_mode & 0o777, 0o660)

    def test_the_sidecar_outlives_the_store(self) -> None:
        self.assertIn(SIDECAR.agent, SIDECAR.spec["initContainers"])
        self.assertEqual(SIDECAR.agent["restartPolicy"], "Always")
        self.prepare(SIDECAR)
        self.outlives_the_store("startupProbe")

    def test_each_metric_that_is_asked_for_exists(self) -> None:
        self.prepare(DAEMON_SET)
        self.start()
        page = Call(self.target("livenessProbe")[0], "/metrics").answer().text
        self.assertIn('\nholdfast_client_mirror_age_seconds{prefix="/config/"} -1\n', page)
        asked = {name for alert in deployed.alerts(SOURCE) if deployed.is_about_agents(alert)
                 for name in deployed.metrics_in(alert["expr"])}
        asked -= {"holdfast_client_tls_expiry_seconds", "holdfast_client_tls_files_ok"}  # They need TLS.
        self.assertLessEqual(asked - {"up"}, set(re.findall(r'(?m)^(\w+)(?:\{prefix="/config/"\})? ', page)))
        # With this metric, Grafana would list the agents' job as a cluster.
        self.assertNotIn("\nholdfast_build_info", page)

    def test_names_users_and_volumes_fit(self) -> None:
        [(uid, gid)] = re.findall(r"--uid (\d+) --gid (\d+) .* holdfast-agent\b", text_of("deploy/Containerfile"))
        for pod in (DAEMON_SET, SIDECAR):
            with self.subTest(pod.owner["kind"]):
                self.assertEqual({container["image"] for container in pod.containers if container["name"] != "service"},
                                 {DAEMON_SET.agent["image"]})
                self.assertEqual(pod.owner["spec"]["selector"]["matchLabels"], pod.owner["spec"]["template"]["metadata"]["labels"])
                context = pod.spec.get("securityContext", {}) | pod.agent["securityContext"]
                self.assertEqual((context["runAsUser"], context["runAsGroup"]), (int(uid), int(gid)))
                self.assertGreater(pod.spec["terminationGracePeriodSeconds"], STOP_SECONDS)
                self.assertEqual(pod.volume_of(FILE)["configMap"]["name"], pod.map["metadata"]["name"])
                self.assertIn("emptyDir" if pod is SIDECAR else "hostPath", pod.volume_of(DISK_DIR))
        self.assertIn("hostPath", DAEMON_SET.volume_of(DAEMON_SET.listeners[0]["address"].removeprefix("unix:")))
        self.assertEqual(DAEMON_SET.owner["spec"]["updateStrategy"]["rollingUpdate"]["maxSurge"], 0)
        [first] = DAEMON_SET.spec["initContainers"]
        written = [mount for mount in DAEMON_SET.agent["volumeMounts"] if not mount.get("readOnly")]
        self.assertEqual(first["volumeMounts"], written)
        self.assertEqual(first["command"], ["chown", f"{uid}:{gid}", *(mount["mountPath"] for mount in written)])


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
