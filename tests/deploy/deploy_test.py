#!/usr/bin/env python3
"""Tests the Kubernetes, Grafana and Prometheus files in deploy/ against real members.

The members are started with the arguments of the StatefulSet. Only the hosts and the directories
are replaced.

deploy_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd)
"""

import json
import re
import subprocess
import sys
import unittest

from deploy import deployed
from harness.ports import own_host
from harness.programs import NEW
from harness.scratch import scratch_folder
from harness.server import Server, await_all_ready

SOURCE = sys.argv[2]
GRACEFUL = 30  # In seconds. It equals TimeoutStopSec= in deploy/systemd.

MANIFESTS = deployed.manifests(SOURCE)
SET = MANIFESTS["StatefulSet", "holdfast"]["spec"]
POD = SET["template"]["spec"]
CONTAINER = POD["containers"][0]
FLAGS: dict[str, str] = dict(argument.split("=", 1) for argument in CONTAINER["args"])
PORTS: dict[str, int] = {port["name"]: port["containerPort"] for port in CONTAINER["ports"]}
NAMES = [f"holdfast-{number}" for number in range(SET["replicas"])]


class Pod(Server):
    """A pod of the StatefulSet, run as a local process."""

    def __init__(self, number: int, folder: str, *more: str) -> None:
        address = own_host(number + 1)
        super().__init__(f"{address}:{PORTS['client']}")
        hosts = {f"{name}.{SET['serviceName']}": own_host(other + 1) for other, name in enumerate(NAMES)}
        arguments = []
        for argument in CONTAINER["args"]:
            argument = argument.replace("$(POD_NAME)", NAMES[number]).replace(".$(POD_NAMESPACE).svc", "")
            argument = argument.replace("0.0.0.0", address)
            argument = argument.replace("=/var/lib/holdfast/", f"={folder}/{NAMES[number]}-")
            for host, there in hosts.items():
                argument = argument.replace(host, there)
            arguments.append(argument)
        # No other host name may remain, because a member would look it up in DNS.
        strays = [host for host in re.findall(r"http://([^:/,]+)", " ".join(arguments)) if not host.startswith("127.")]
        if strays:
            raise AssertionError(f"{strays[0]} is no pod of the StatefulSet")
        self.run([NEW, *arguments, *more])


class Deployed(unittest.TestCase):
    def start(self, *more: str) -> list[Pod]:
        folder = str(scratch_folder(self))
        members = []
        for number in range(len(NAMES)):
            members.append(Pod(number, folder, *more))
            self.addCleanup(members[-1].kill)
        await_all_ready(members)
        return members

    def test_the_stateful_set_is_a_cluster(self) -> None:
        """The cluster becomes ready. Without a majority, the survivor is live but not ready."""
        live = CONTAINER["livenessProbe"]["httpGet"]["path"]
        ready = CONTAINER["readinessProbe"]["httpGet"]["path"]
        members = self.start()
        for member in members:
            member.await_status(CONTAINER["startupProbe"]["httpGet"]["path"])
            member.await_status(ready)
        self.assertLessEqual(GRACEFUL, POD["terminationGracePeriodSeconds"])
        for member in members[1:]:
            member.stop(GRACEFUL)
        members[0].await_status(ready, status=503)
        self.assertEqual(members[0].request("GET", live)[0], 200)

    def test_each_metric_that_is_asked_for_exists(self) -> None:
        """Also checks the labels by which the queries select each metric."""
        members = self.start("--auto-tls", "--listen-metrics-urls=https://127.0.0.1:0")
        # The metrics of rollouts and limits have a series only for a prefix with such a rule.
        rule = json.dumps({"rule": {"prefix": "L2Mv", "staged": True}})
        self.assertEqual(members[0].request("POST", "/v3/holdfast/rollout/set-rule", rule)[0], 200)
        limits = json.dumps({"limits": {"prefix": "L2Mv", "max_keys": 1}})
        self.assertEqual(members[0].request("POST", "/v3/holdfast/rollout/set-limits", limits)[0], 200)
        # A member updates them in the background, and before it reports the status.
        self.assertEqual(members[0].request("POST", "/v3/holdfast/rollout/status", "{}")[0], 200)
        pages = ""
        for member in members:
            for alarm in ("NOSPACE", "CORRUPT"):  # An alarm has a series only while it is active.
                request = json.dumps({"action": "ACTIVATE", "memberID": "1", "alarm": alarm})
                self.assertEqual(member.request("POST", "/v3/maintenance/alarm", request)[0], 200)
            pages += member.request("GET", "/metrics")[1].decode()
        series = re.findall(r"^(\w+)(?:\{(.*)\})? ", pages, flags=re.MULTILINE)
        queries = [(alert["alert"], alert["expr"]) for alert in deployed.alerts(SOURCE) if not deployed.is_about_agents(alert)]
        for where, query in [*queries, *deployed.dashboard_queries(SOURCE)]:
            with self.subTest(where):
                self.assertTrue(deployed.metrics_in(query))
                self.assertLessEqual(deployed.metrics_in(query), {name for name, _ in series} | {"up"})
                for metric, matchers in re.findall(r"(\w+)\{(.*?)\}", query):
                    for label, values in re.findall(r'(\w+)=~?"(.*?)"', matchers):
                        for value in values.split("|") if label != "job" else ():
                            self.assertTrue(any(name == metric and f'{label}="{value}"' in labels
                                                for name, labels in series), (metric, label, value))

    def test_each_flag_exists(self) -> None:
        known = subprocess.run([NEW, "--help"], text=True, check=True, stdout=subprocess.PIPE).stdout
        for flag in FLAGS:
            self.assertRegex(known, rf"\n  {flag} ")

    def test_names_and_ports_fit(self) -> None:
        peers = MANIFESTS["Service", SET["serviceName"]]["spec"]
        clients = MANIFESTS["Service", "holdfast"]["spec"]
        self.assertEqual(FLAGS["--initial-cluster"], ",".join(
            f"{name}=http://{name}.{SET['serviceName']}:{PORTS['peer']}" for name in NAMES))
        self.assertEqual(peers["clusterIP"], "None")
        # Members must connect to each other before they can be ready.
        self.assertTrue(peers["publishNotReadyAddresses"])
        # The first pod cannot become ready alone.
        self.assertEqual(SET["podManagementPolicy"], "Parallel")
        # A rolling update would ignore the disruption budget.
        self.assertEqual(SET["updateStrategy"], {"type": "OnDelete"})
        self.assertEqual({port["name"]: port["port"] for port in peers["ports"]}, PORTS)
        self.assertEqual(clients["ports"], [{"name": "client", "port": PORTS["client"]}])
        for flag, port in (("--listen-client-urls", "client"), ("--advertise-client-urls", "client"),
                           ("--listen-peer-urls", "peer")):
            self.assertTrue(FLAGS[flag].endswith(f":{PORTS[port]}"), flag)

    def test_all_selectors_match_the_same_pods(self) -> None:
        labels = SET["template"]["metadata"]["labels"]
        budget = MANIFESTS["PodDisruptionBudget", "holdfast"]["spec"]
        apart = POD["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        self.assertEqual(budget["maxUnavailable"], 1)
        for selector in (SET["selector"], budget["selector"], apart[0]["labelSelector"]):
            self.assertEqual(selector, {"matchLabels": labels})
        for kind, name in MANIFESTS:
            if kind == "Service":
                self.assertEqual(MANIFESTS[kind, name]["spec"]["selector"], labels)
        volume = SET["volumeClaimTemplates"][0]["metadata"]["name"]
        mount = CONTAINER["volumeMounts"][0]
        self.assertEqual(mount["name"], volume)
        self.assertTrue(FLAGS["--data-dir"].startswith(mount["mountPath"] + "/"))

    def test_panels_do_not_overlap(self) -> None:
        taken: set[tuple[int, int]] = set()
        for panel in deployed.dashboard(SOURCE)["panels"]:
            place = panel["gridPos"]
            cells = {(place["x"] + x, place["y"] + y)
                     for x in range(place["w"]) for y in range(place["h"])}
            self.assertFalse(cells & taken, panel["title"])
            self.assertLessEqual(place["x"] + place["w"], 24, panel["title"])
            taken |= cells


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
