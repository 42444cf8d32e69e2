#!/usr/bin/env python3
"""Tests the chart and the manifests against a real control plane. `./dev kubernetes` runs this.

helm_test.py BUILD_DIR KUBERNETES_BIN_DIR [TEST...]  (built: holdfastd, holdfastctl, holdfast-agent)
"""

import base64
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import textwrap
import tomllib
import unittest
from pathlib import Path

import yaml

from harness.programs import NEW
from harness.scratch import scratch_folder
from harness.server import Server
from harness.waiting import PATIENCE, eventually
from kubernetes.control_plane import KUBERNETES, ApiError, ApiServer, Store, kubeadm
from kubernetes.nodes import HERE, ZONES, Nodes
from last_release.release import COMMIT as LAST_RELEASE

SOURCE = HERE.parents[1]
MEMBERS = ["holdfast-0", "holdfast-1", "holdfast-2"]
SITE_AGENTS = ["holdfast-site-agent-0", "holdfast-site-agent-1"]
SERVICE = "holdfast.default.svc"
NEVER_RENEWED = {"holdfast-ca-client", "holdfast-ca-member", "holdfast-root-password"}
CHART = "deploy/helm/holdfast"
# GKE admits pods of these classes only in a namespace that has a quota for them.
GKE_ADMISSION = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [
    {"name": "ResourceQuota", "configuration": {
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "ResourceQuotaConfiguration", "limitedResources": [
            {"resource": "pods", "matchScopes": [{"scopeName": "PriorityClass", "operator": "In",
                                                  "values": ["system-node-critical", "system-cluster-critical"]}]}]}}]}
RESTART_SETUP = "kubectl rollout restart deployment/holdfast-setup\n"
ODD_PREFIX = "-a b/$(HOLDFAST_KEY)$$'\"`x`{{ . }}é/"
# When the first process exits, all others are killed. It is a shell, because it must reap orphans.
NAMESPACES = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-ec",
              'ip link set lo up; mount -t tmpfs run /run; "$@"; exit', "-"]


def blocks(heading: str) -> list[str]:
    section = re.search(rf"(?ms)^## {heading}\n.*?^## ", (SOURCE / "docs/run/helm.md").read_text())[0]
    return [textwrap.dedent(block) for block in re.findall(r"(?s)```sh\n(.*?) *```", section)]


class Values(unittest.TestCase):
    def render(self, *words: str, chart: Path = SOURCE / CHART) -> subprocess.CompletedProcess:
        return subprocess.run([KUBERNETES / "helm", "template", "kv", chart, "--set=image.repository=holdfast", *words],
                              env={}, capture_output=True, text=True)

    def objects(self, values: dict, *words: str, **options: Path) -> dict[tuple[str, str], dict]:
        """Returns the objects by kind and name."""
        file = scratch_folder(self) / "values.json"
        file.write_text(json.dumps(values))
        done = self.render("-f", str(file), *words, **options)
        self.assertEqual(done.returncode, 0, done.stderr)
        listed = list(filter(None, yaml.safe_load_all(done.stdout)))
        objects = {(one["kind"], one["metadata"]["name"]): one for one in listed}
        self.assertEqual(len(objects), len(listed))
        return objects

    def pods(self, values: dict) -> dict[str, dict]:
        """Returns the templates of the pods, by component."""
        objects = self.objects(values, "--set=agent.daemonSetNamespace=agents").values()
        pods = {one["metadata"]["labels"]["app.kubernetes.io/name"].removeprefix("holdfast-chart-"): one["spec"]["template"]
                for one in objects if "template" in one.get("spec", {})}
        self.assertEqual(pods.keys(), {"access", "agent", "backup", "check", "member", "setup", "site-agent"})
        return pods

    def test_a_wrong_value_is_named(self) -> None:
        for value, named in (("image.repository=", "image.repository"), ("members.count=2", "count"),
                             ("member.count=3", "member"), ("backup.every=soon", "every"),
                             ("clients.root.read={/}", "root"), ("clients.A B.read={/}", "A B"),
                             ("clients.a.raed={/}", "raed"), ("clients.a.read[0]=", "read"),
                             ("limits./a/.max-size=1", "max-size"), ("image.digest=abc", "digest"),
                             ("limits./a/.max-bytes=1.5G", "max-bytes"), ("limits./a/.max-keys=50k", "max-keys"),
                             ("limits./a/.max-delete=30", "max-delete"), ("limits./a/.max-rate=9/s", "max-rate"),
                             ("fullnameOverride=a.b", "fullnameOverride"), ("enabled=false", "condition"),
                             (r"podLabels.app\.kubernetes\.io/name=x", "app.kubernetes.io/name"),
                             ("siteAgents.count=33", "count"), ("siteAgents.count=two", "count"),
                             ("clients.site-agent.read={/}", "rename that client"),
                             ("members.settings.client-cert-auth=false", "client-cert-auth"),
                             ("members.settings.force-new-cluster=true", "force-new-cluster")):
            with self.subTest(value):
                done = self.render("--set", value)
                self.assertEqual(done.returncode, 1)
                self.assertIn(named, done.stderr)

    def test_settings_arrive_as_they_are_written(self) -> None:
        settings = {"quota-backend-bytes": 8589934592, "ui": False, "audit-log": ODD_PREFIX + "\nname = 1"}
        done = self.render("--set=members.count=5", "--set-json=members.settings=" + json.dumps(settings))
        [files] = [one["data"] for one in yaml.safe_load_all(done.stdout) if one["metadata"]["name"] == "kv-settings"]
        self.assertLessEqual((settings | {"name": "kv-4"}).items(), tomllib.loads(files["kv-4.toml"]).items())

    def test_limited_prefixes_share_the_rate_of_the_volumes(self) -> None:
        limits = {f"/{number}/": {} for number in range(7)} | {"/big/": {"max-keys": 10_000_000, "max-byte-rate": "1M"}}
        arguments = " ".join(self.pods({"limits": limits})["access"]["spec"]["containers"][0]["args"])
        self.assertEqual(arguments.count("option --max-byte-rate=12.5% limit"), 7)
        self.assertIn("option --max-byte-rate=1M option --max-keys=10000000 limit /big/", arguments)

    def test_a_bare_clients_key_means_no_clients(self) -> None:
        with tempfile.NamedTemporaryFile("w") as file:
            print("clients:", file=file, flush=True)
            done = self.render("-f", file.name)
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_every_pod_and_the_sidecar_patch_have_the_pull_secrets(self) -> None:
        done = self.render("--set=image.pullSecrets={registry},agent.daemonSetNamespace=agents")
        objects = list(yaml.safe_load_all(done.stdout))
        [patch] = [yaml.safe_load(one["data"]["patch"]) for one in objects if one["metadata"]["name"] == "kv-sidecar"]
        for one in [patch] + [one for one in objects if "template" in one.get("spec", {})]:
            self.assertEqual(one["spec"]["template"]["spec"].get("imagePullSecrets"), [{"name": "registry"}])

    def test_every_pod_takes_the_usual_settings(self) -> None:
        digest, toleration = "sha256:" + "0" * 64, {"key": "pool", "operator": "Exists"}
        placed = {"nodeSelector": {"arch": "amd64"}, "priorityClassName": "high"}
        affinity = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}}
        pods = self.pods(placed | {
            "image": {"tag": "1", "digest": digest, "pullPolicy": "Always"}, "tolerations": [toleration], "affinity": affinity,
            "podLabels": {"team": "1"}, "podAnnotations": {"note": ODD_PREFIX},
            "podSecurityContext": {"runAsUser": 1_000_650_000}, "securityContext": {"runAsGroup": 7}})
        for name, pod in pods.items():
            with self.subTest(name):
                spec = pod["spec"]
                self.assertEqual((pod["metadata"]["labels"]["team"], pod["metadata"]["annotations"]["note"]), ("1", ODD_PREFIX))
                self.assertLessEqual(placed.items(), spec.items())
                self.assertLessEqual(affinity.items(), spec["affinity"].items())
                self.assertIn(toleration, spec["tolerations"])
                for container in spec["containers"] + spec.get("initContainers", []):
                    self.assertEqual((container["image"], container["imagePullPolicy"]), (f"holdfast:1@{digest}", "Always"))
                self.assertLessEqual({"runAsUser": 1_000_650_000, "runAsGroup": 7, "runAsNonRoot": True}.items(),
                                     spec["containers"][0]["securityContext"].items())
        self.assertIn("1000650000:7", pods["agent"]["spec"]["initContainers"][0]["command"])

    def test_a_component_adds_its_own_settings(self) -> None:
        required, term = "requiredDuringSchedulingIgnoredDuringExecution", {"topologyKey": "rack"}
        pods = self.pods({"nodeSelector": {"arch": "amd64", "pool": "a"}, "tolerations": [{"key": "all"}],
                          "members": {"nodeSelector": {"pool": "b"}, "tolerations": [{"key": "own"}],
                                      "affinity": {"podAntiAffinity": {required: [term]}}},
                          "backup": {"podSecurityContext": dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"), "")}})
        member, backup, agent = (pods[name]["spec"] for name in ("member", "backup", "agent"))
        self.assertEqual([member["nodeSelector"], backup["nodeSelector"]], [{"arch": "amd64", "pool": pool} for pool in "ba"])
        self.assertEqual(member["tolerations"], [{"key": "all"}, {"key": "own"}])
        self.assertEqual([one["topologyKey"] for one in member["affinity"]["podAntiAffinity"][required]], ["rack", "kubernetes.io/hostname"])
        self.assertNotRegex(json.dumps(backup), '"(runAsUser|runAsGroup|fsGroup)"')
        self.assertEqual((agent["tolerations"][-1], agent["priorityClassName"]), ({"operator": "Exists"}, "system-node-critical"))

    def test_only_a_system_class_gets_a_quota(self) -> None:
        self.assertEqual([("ResourceQuota", "kv-agent") in self.objects({"agent": {"daemonSetNamespace": "agents"} | more}, "--set=tls.generate=false")
                          for more in ({}, {"priorityClassName": "high"}, {"priorityQuota": False})], [True, False, False])

    def test_the_sidecar_names_its_readers_and_no_default(self) -> None:
        settings = json.loads(self.objects({})["ConfigMap", "kv-sidecar"]["data"]["sidecar.json"])
        self.assertEqual(set(settings), {"endpoints", "site_agents", "tls", "listen", "disk_dir", "prefixes"})
        self.assertEqual((settings["listen"][0]["readers"], settings["prefixes"]), ("anybody", [{"prefix": "/config/"}]))

    def test_the_agents_list_exactly_the_site_agents_that_run(self) -> None:
        for values, count in (({}, 2), ({"siteAgents": None}, 2), ({"members": {"count": 1}}, 1), ({"siteAgents": {"count": 0}}, 0),
                              ({"tls": {"generate": False}}, 0), ({"tls": {"generate": False}, "siteAgents": {"count": 3}}, 3),
                              ({"agent": {"prefixes": [{"prefix": "/locks/", "policy": "never-stale"}]}}, 0)):
            with self.subTest(values):
                objects = self.objects(values, "--set=agent.daemonSetNamespace=agents")
                urls = [f"https://kv-site-agent-{number}.kv-site-agent.default.svc:2382" for number in range(count)]
                # The last is for sidecars that still have the image of 1.0.0.
                self.assertEqual([json.loads(objects["ConfigMap", name]["data"][file]).get("site_agents", []) for name, file in (
                    ("kv-sidecar", "sidecar.json"), ("kv-agent", "agent.json"), ("kv-sidecar", "agent.json"))], [urls, urls, []])
                if count:
                    self.assertEqual(objects["StatefulSet", "kv-site-agent"]["spec"]["replicas"], count)
                else:
                    self.assertNotIn("site-agent", json.dumps(list(objects.values())))

    def test_the_site_agents_follow_the_other_values(self) -> None:
        prefixes = [{"prefix": ODD_PREFIX, "policy": "fail-closed", "max_age": "1h"}, {"prefix": "/locks/", "policy": "never-stale"}]
        allowed = {"podSelector": {"matchLabels": {"team": "1"}}}
        objects = self.objects({"agent": {"prefixes": prefixes, "resources": {"limits": {"memory": "8Gi"}}, "daemonSetNamespace": "agents"},
                                "members": {"storage": {"class": "fast"}}, "networkPolicy": {"clients": [allowed]}, "serviceMonitor": {"enabled": True}})
        self.assertEqual(json.loads(objects["ConfigMap", "kv-site-agent"]["data"]["agent.json"])["prefixes"], [{"prefix": ODD_PREFIX}])
        spec = objects["StatefulSet", "kv-site-agent"]["spec"]
        self.assertEqual((spec["template"]["spec"]["containers"][0]["resources"]["limits"], spec["volumeClaimTemplates"][0]["spec"]["storageClassName"]),
                         ({"memory": "8Gi"}, "fast"))
        self.assertIn({"podSelector": spec["selector"]}, objects["NetworkPolicy", "kv"]["spec"]["ingress"][1]["from"])
        self.assertEqual([one["podSelector"] for one in objects["NetworkPolicy", "kv-site-agent"]["spec"]["ingress"][0]["from"]],
                         [allowed["podSelector"], objects["DaemonSet", "kv-agent"]["spec"]["selector"]])
        self.assertEqual(objects["PodMonitor", "kv-site-agent"]["spec"]["selector"], spec["selector"])

    def test_two_subcharts_share_no_name_and_no_label(self) -> None:
        parent, aliases = scratch_folder(self), ("one", "two", "six")
        shutil.copytree(SOURCE / CHART, parent / "charts/holdfast")
        (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [
            {"name": "holdfast", "alias": alias, "version": "*", "condition": f"{alias}.enabled"} for alias in aliases]}))
        objects = self.objects({alias: {"enabled": alias != "six", "fullnameOverride": alias, "image": {"repository": "holdfast"},
                                        "serviceMonitor": {"enabled": True}} for alias in aliases}, "-n", "shop", chart=parent)
        self.assertEqual({(name[:3], one["metadata"]["namespace"]) for (_, name), one in objects.items()}, {("one", "shop"), ("two", "shop")})
        self.assertNotRegex(json.dumps(list(objects.values())), r'["/]kv["-]')

    def test_the_monitors_find_each_pod_once_under_the_jobs_of_the_alerts(self) -> None:
        objects = self.objects({"serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
                                "agent": {"daemonSetNamespace": "agents"}, "tls": {"generate": False}})
        members, agents = objects["ServiceMonitor", "kv"], objects["PodMonitor", "kv-agent"]["spec"]
        self.assertEqual(members["metadata"]["labels"], {"release": "prometheus"})
        [of_members], [of_agents] = members["spec"]["endpoints"], agents["podMetricsEndpoints"]

        def selected(labels: dict) -> bool:
            """Argo CD's label tracking writes the application's name into every object."""
            return members["spec"]["selector"]["matchLabels"].items() <= (labels | {"app.kubernetes.io/instance": "app"}).items()

        self.assertEqual([(name, port["port"]) for (kind, name), one in objects.items() if kind == "Service" for port in one["spec"]["ports"]
                          if selected(one["metadata"]["labels"]) and port["name"] == of_members["port"]],
                         [("kv-peers", 2381)])
        pod = objects["DaemonSet", "kv-agent"]["spec"]["template"]
        self.assertEqual(pod["metadata"]["labels"], agents["selector"]["matchLabels"])
        self.assertEqual(pod["spec"]["containers"][0]["ports"][0]["name"], of_agents["port"])
        self.assertEqual([one["relabelings"][0]["replacement"] for one in (of_members, of_agents)], ["holdfast/default/kv", "holdfast-agent/default/kv"])

    def test_a_rendering_is_repeatable_and_has_no_secret(self) -> None:
        first, second = self.objects({}), self.objects({})
        self.assertEqual(first, second)
        self.assertNotIn("Secret", {kind for kind, _ in first})
        self.assertEqual([kind for (kind, _), one in first.items() if "helm.sh/hook" in one["metadata"].get("annotations", {})], ["Job"])

    def test_with_your_own_secrets_no_pod_may_read_them(self) -> None:
        objects = self.objects({"tls": {"generate": False}, "agent": {"daemonSetNamespace": "agents"}})
        self.assertEqual({resource for (kind, _), one in objects.items() if kind == "Role" for rule in one["rules"]
                          for resource in rule["resources"]}, {"configmaps", "statefulsets"})


class WithApiServer(unittest.TestCase):
    api_flags: tuple[str, ...] = ()

    def setUp(self) -> None:
        self.folder = scratch_folder(self)
        kubeadm(self.folder, "certs all")
        store = Store(self, self.folder)
        store.start()
        self.api = ApiServer(self, self.folder)
        (self.folder / "admission.json").write_text(json.dumps(GKE_ADMISSION))
        self.api.start(store, f"--admission-control-config-file={self.folder}/admission.json", *self.api_flags)
        self.api.start_controllers("--leader-elect=false", "--controllers=*,-node-lifecycle-controller")
        (self.folder / "deploy").symlink_to(SOURCE / "deploy")
        self.kubectl = list(map(str, [sys.executable, HERE / "kubectl.py", KUBERNETES / "kubectl", self.folder / "pods"]))
        self.functions = f'kubectl() {{ {shlex.join(self.kubectl)} "$@"; }}\n'
        self.sh("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")

    def sh(self, script: str, *words: str, given: str = "") -> str:
        done = subprocess.run(
            ["timeout", str(3 * PATIENCE), "bash", "-ec", self.functions + script, "-", *words], input=given,
            cwd=self.folder, capture_output=True, text=True,
            env={"PATH": f"{KUBERNETES}:{NEW.parent}:/usr/bin:/usr/sbin", "HOME": str(self.folder),
                 "KUBECONFIG": f"{self.folder}/kubeconfig", "IMAGE": "holdfast", "TAG": "test"})
        self.assertEqual(done.returncode, 0, f"{script}\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
        return done.stdout


class Manifests(WithApiServer):
    def test_they_apply_over_the_last_release_and_their_pods_are_admitted(self) -> None:
        self.sh("kubectl create namespace privileged")
        eventually(lambda: self.api.status_of("/api/v1/namespaces/privileged/serviceaccounts/default") == 200)
        for name, namespace in (("agent-sidecar", "default"), ("agent-daemonset", "privileged")):
            path = f"deploy/kubernetes/{name}.yaml"
            new = (SOURCE / path).read_text()
            for text in (subprocess.check_output(["git", "-C", SOURCE, "show", f"{LAST_RELEASE}:{path}"], text=True), new):
                self.sh(f"kubectl apply --validate=strict -n {namespace} -f -", given=text)
        eventually(lambda: any(pod["metadata"]["name"].startswith("example-") for pod in self.api.call("GET", "/api/v1/pods")["items"]))
        agent = {"metadata": {"name": "agent"}, "spec": list(yaml.safe_load_all(new))[-1]["spec"]["template"]["spec"]}
        eventually(lambda: self.api.call("GET", "/api/v1/namespaces/privileged/resourcequotas/holdfast-agent")["status"])
        self.api.call("POST", "/api/v1/namespaces/privileged/pods", agent)
        with self.assertRaisesRegex(ApiError, "hostPath"):
            self.api.call("POST", "/api/v1/namespaces/default/pods", agent)


@unittest.skipUnless("HELM_TEST_ISOLATED" in os.environ, "it needs root, for namespaces")
class WithNodes(WithApiServer):
    api_flags = ("--bind-address=0.0.0.0",)  # For the pods. The test has a network of its own.

    def setUp(self) -> None:
        super().setUp()
        self.api.start_scheduler()
        self.nodes = Nodes(self.api, self.folder)
        self.nodes.start()

    def tearDown(self) -> None:
        self.nodes.close()

    def take(self, *steps) -> None:
        try:
            for step in steps:
                print(step.__name__, end=" ", flush=True)
                step()
        except AssertionError as error:
            error.add_note(self.nodes.logs())
            raise

    def follow(self, *headings: str) -> None:
        for heading in headings:
            self.sh("".join(blocks(heading)))

    def value(self, key: str = "/config/pool-size") -> str:
        return self.sh('ctl get --print-value-only "$1"', key).strip()

    def secrets(self) -> dict[str, dict]:
        return {one["metadata"]["name"]: one["data"] for one in self.api.call("GET", "/api/v1/namespaces/default/secrets")["items"]
                if one["metadata"]["name"].startswith("holdfast-")}

    def as_client(self, secret: dict, *words: str, service: str = SERVICE) -> str:
        """Runs holdfastctl in a pod, with the certificate of a Secret, against a Service."""
        for name, text in secret.items():
            (self.nodes.pod("holdfast-backup").volumes["drills"] / name).write_bytes(base64.b64decode(text))
        return self.sh(f"kubectl exec deploy/holdfast-backup -- env HOLDFAST_ENDPOINTS=https://{service}:2379 "
                       'HOLDFAST_CERT=/var/tmp/tls.crt HOLDFAST_KEY=/var/tmp/tls.key holdfastctl "$@" 2>&1 || true', *words)

    def recorded_state(self) -> str:
        return self.sh("kubectl get configmap holdfast-record -o jsonpath={.data.state}")

    def await_endpoints(self, *pods: str) -> None:
        eventually(lambda: {address for address, name in self.nodes.names() if name == SERVICE}
                   == {self.nodes.pod(name).address for name in pods}, f"the endpoints {pods}")


class Manual(WithNodes):
    def await_agents(self, value: str) -> None:
        get = "get /config/pool-size --consistency stale --print-value-only"
        for command in ("kubectl exec deploy/example -c service -- holdfastctl",
                        f"holdfastctl --endpoints unix://{self.folder}/c1/run/holdfast-agent.default.holdfast/agent.sock"):
            eventually(lambda: self.sh(f"{command} {get}").strip() == value, command, interval=1)

    def await_backup(self) -> None:
        revision = json.loads(self.sh("ctl get /config/pool-size -w json"))["header"]["revision"]
        eventually(lambda: list(self.nodes.pod("holdfast-backup").volumes["backups"].glob(f"backups/*-{int(revision):012}*.hfb")))

    def await_pause(self) -> None:
        eventually(lambda: all((self.nodes.pod(name).folder / "paused.exec").exists() for name in MEMBERS))

    def test_settings_that_a_program_rejects_change_nothing(self) -> None:
        install, functions, _ = blocks("Install")
        self.sh(install.replace("--wait", "--set members.paused=true"))
        self.functions += self.sh(functions + "declare -f")
        stored = "kubectl get configmap holdfast-settings holdfast-sidecar -o jsonpath={..data}"
        before = self.sh(stored)
        for value, named in (('agent.prefixes=[{"prefix":"/auth/","policy":"fail-closed"}]', "max_age"),
                             ("members.settings.max-request-bytes=10485760", "out of range")):
            self.assertIn("holdfast-check-config", self.sh('! change --set-json "$1" 2>&1', value))
            self.assertIn(named, (self.nodes.pod("holdfast-check-config").folder / "check-config.log").read_text())
        self.assertEqual(self.sh(stored), before)
        self.sh('change --set-json "$1"', "agent.prefixes=" + json.dumps([{"prefix": ODD_PREFIX, "policy": "latest"}]))
        self.assertNotEqual(self.sh(stored), before)

    def test_the_manual_from_install_to_restore(self) -> None:
        self.take(self.install, self.work_from_outside, self.add_clients, self.add_agents, self.renew, self.roll_back,
                  self.lose_the_quorum, self.force, self.restore, self.reinstall, self.lose_everything)

    def test_a_new_sidecar_starts_while_every_member_is_down(self) -> None:
        self.take(self.install, self.add_agents, self.start_in_an_outage)

    def start_in_an_outage(self) -> None:
        first, second = map(self.nodes.pod, SITE_AGENTS)
        self.assertNotEqual(first.spec["nodeName"], second.spec["nodeName"])
        for name in MEMBERS:
            self.nodes.pod(name).is_down = True
        self.await_endpoints()
        # The sidecar's only source is then a new pod, which has its data and its readers from its volume.
        first.is_down = True
        eventually(lambda: self.sh("kubectl get pdb holdfast-site-agent -o jsonpath={.status.currentHealthy}") == "1", interval=1)
        with self.assertRaisesRegex(ApiError, "disruption budget"):
            self.evict(second)
        self.sh(f"kubectl delete pod {second.name}; ready {second.name}")
        old = self.nodes.pod("example")
        self.sh(f"kubectl delete pod {old.name}; kubectl rollout status deployment example")
        self.await_agents("200")
        self.assertNotEqual(self.nodes.pod("example"), old)

    def install(self) -> None:
        install, functions, check = blocks("Install")
        self.sh(install)
        self.functions += self.sh(functions + "declare -f; declare -p namespace")
        before = self.secrets()
        self.assertEqual(self.recorded_state(), "existing")
        self.sh(check)
        eventually(lambda: "No problems" in self.sh("ctl doctor || true"), interval=1)
        self.assertRegex(self.sh("ctl rule list"), r"/config/ is limited: .* bytes per second")
        self.assertEqual(self.secrets(), before)
        self.assertEqual({ZONES[self.nodes.pod(name).spec["nodeName"]] for name in MEMBERS}, set(ZONES.values()))
        self.assertIn("cannot be changed", self.sh("! change --set members.count=5 2>&1"))
        self.sh("""change --set backup.every=2s --set-json 'networkPolicy.clients=[{"podSelector":{}}]' --wait""")

    def work_from_outside(self) -> None:
        self.sh("ctl put /piped -", given="from a file")
        self.assertEqual(self.value("/piped"), "from a file")
        login, forward, get = blocks("Run holdfastctl on your own machine")
        terminal = Server()
        self.addCleanup(terminal.kill)
        terminal.run([*self.kubectl, *forward.split()[1:]])
        terminal.await_log("Forwarding")
        self.assertEqual(self.sh(login + get), "/config/pool-size\n200\n")

    def add_clients(self) -> None:
        self.follow("Add a service")
        self.sh('change --wait --set-json "$1"', "clients.odd=" + json.dumps({"readwrite": [ODD_PREFIX]}))
        edge, odd, peer = (self.secrets()[f"holdfast-{name}"] for name in ("client-edge", "client-odd", "peer"))
        self.assertEqual(self.as_client(edge, "get", "/config/pool-size"), "/config/pool-size\n200\n")
        self.assertIn("permission denied", self.as_client(edge, "put", "/config/pool-size", "0"))
        self.assertIn("certificate", self.as_client(peer, "get", "/config/pool-size"))
        self.assertEqual(self.as_client(odd, "put", "--", ODD_PREFIX + "k", "1"), "OK\n")
        self.sh("helm rollback holdfast --wait")
        self.assertIn("permission denied", self.as_client(odd, "put", "--", ODD_PREFIX + "k", "2"))
        self.sh("kubectl delete secret holdfast-client-odd")

    def add_agents(self) -> None:
        example = list(yaml.safe_load_all((SOURCE / "deploy/kubernetes/agent-sidecar.yaml").read_text()))[-1]
        example["spec"]["replicas"] = 0
        pod = example["spec"]["template"]["spec"]
        del pod["initContainers"], pod["volumes"]
        pod["securityContext"] |= {"runAsUser": 1000, "runAsGroup": 1000}
        pod["containers"][0]["command"] = ["sleep", "infinity"]
        self.api.call("POST", "/apis/apps/v1/namespaces/default/deployments", example)
        self.follow("Add the agent")
        self.sh("kubectl scale deployment example --replicas 1; kubectl rollout status deployment example")
        self.await_agents("200")

    def renew(self) -> None:
        before = self.secrets()
        self.follow("Renew certificates")
        self.assertEqual({name for name, data in self.secrets().items() if data == before[name]}, NEVER_RENEWED)
        self.assertEqual(self.api.call("GET", "/api/v1/namespaces/holdfast-agents/secrets/holdfast-client-agent")["data"],
                         self.secrets()["holdfast-client-agent"])
        new = base64.b64decode(self.secrets()["holdfast-server"]["tls.crt"]).decode()
        eventually(lambda: new in self.sh(f"openssl s_client -connect {self.nodes.pod('holdfast-0').address}:2379 || true"), interval=1)

    def roll_back(self) -> None:
        before = self.secrets()
        self.sh("helm rollback holdfast 1 --wait")
        self.assertEqual([self.secrets()[name] for name in NEVER_RENEWED], [before[name] for name in NEVER_RENEWED])
        self.assertEqual(self.recorded_state(), "existing")
        self.sh("helm rollback holdfast --wait")

    def lose_the_quorum(self) -> None:
        # A member that reaches no other leaves the Service, and uses up the disruption budget.
        first, survivor, last = map(self.nodes.pod, MEMBERS)
        for other in (survivor, last):
            self.sh(f"ip -n {first.network} route add blackhole {other.address}")
        self.await_endpoints(*MEMBERS[1:])
        self.assert_no_eviction(survivor, healthy=2)
        self.sh("ctl put /config/pool-size 300")
        self.await_agents("300")
        first.is_down = last.is_down = True
        self.await_endpoints()
        edge, peers = self.secrets()["holdfast-client-edge"], "holdfast-peers.default.svc"
        self.assertIn("/config/pool-size\n300\n", self.as_client(edge, "get", "/config/pool-size", "--consistency=stale", service=peers))
        self.assertIn("no leader", self.as_client(edge, "get", "/config/pool-size", service=peers))
        self.await_agents("300")
        self.assert_no_eviction(survivor, healthy=0)

    def assert_no_eviction(self, pod, healthy: int) -> None:
        eventually(lambda: self.sh("kubectl get pdb holdfast -o jsonpath={.status.currentHealthy}") == str(healthy), interval=1)
        with self.assertRaisesRegex(ApiError, "disruption budget"):
            self.evict(pod)

    def evict(self, pod) -> None:
        pod.call("POST", f"pods/{pod.name}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}})

    def end_the_pause(self, value: str) -> None:
        self.follow("End the pause", "Restart the members")
        self.assertEqual([len(self.nodes.pod(name).containers) for name in MEMBERS], [1, 1, 1])
        self.assertEqual((self.sh("ctl member list").count("voter"), self.value()), (3, value))
        self.sh(f"ctl put /config/pool-size {int(value) + 100}")
        self.await_agents(str(int(value) + 100))
        self.await_backup()

    def force(self) -> None:
        self.sh("kubectl delete pvc data-holdfast-0 --wait=false")
        self.follow("Pause the members")
        self.await_pause()
        self.assertIn("has no data", self.sh("! paused holdfast-0 force 2>&1"))
        self.assertIn("not the output", self.sh("! paused holdfast-1 join 2>&1"))
        self.assertIn("tar", self.sh("! paused holdfast-1 restore 2>&1", given="not a backup"))
        self.follow("Force a recovery")
        self.assertTrue(list(self.nodes.pod("holdfast-2").volumes["data"].glob("data.old-*/member.json")))
        self.end_the_pause("300")

    def restore(self) -> None:
        self.sh("kubectl delete pvc data-holdfast-1 data-holdfast-2 --wait=false")
        self.follow("Pause the members", "Copy the backups")
        self.await_pause()
        self.follow("Select the files for a restore", "Restore a backup")
        self.end_the_pause("400")
        self.sh("kubectl delete pvc/data-holdfast-0 pod/holdfast-0; ready holdfast-0")
        self.await_endpoints(*MEMBERS)

    def uninstall(self) -> None:
        self.sh("helm uninstall holdfast")
        eventually(lambda: "pod/holdfast-" not in self.sh("kubectl get pods -A -o name"), interval=1)

    def reinstall(self) -> None:
        edge, install = self.secrets()["holdfast-client-edge"], blocks("Install")[0].strip()
        self.uninstall()
        self.assertIn("lose their permissions: edge", self.sh(f"! {install} 2>&1"))
        install += " -f holdfast-values.yaml --set members.paused=false"
        self.assertIn("cannot be changed", self.sh(f"! {install} --set members.count=1 2>&1"))
        self.sh(install)
        self.assertEqual(self.recorded_state(), "existing")
        self.assertEqual(self.as_client(edge, "get", "/config/pool-size"), "/config/pool-size\n500\n")

    def lose_everything(self) -> None:
        self.uninstall()
        self.sh("kubectl delete pvc,secret --all\n"
                + blocks("Install")[0].replace("--wait", "-f holdfast-values.yaml --set members.paused=true"))
        self.await_pause()
        self.sh("cp backups.tar needed.tar")
        self.follow("Restore a backup")
        self.assertEqual(self.value(), "400")
        self.sh(blocks("End the pause")[0] + "kubectl rollout status deployment/holdfast-access")
        self.assertEqual(self.as_client(self.secrets()["holdfast-client-edge"], "get", "/config/pool-size"), "/config/pool-size\n400\n")


class Rendered(WithNodes):
    """Applies the output of `helm template` with default values, which is all that Argo CD has."""

    def test_it_keeps_its_secrets_and_does_not_start_empty_again(self) -> None:
        self.take(self.apply_twice, self.lose_a_ca, self.lose_all_volumes, self.install_afresh)

    def apply(self) -> None:
        self.sh(blocks("Apply rendered objects")[0])

    def log_of(self, pod: str) -> str:
        return "".join(log.read_text() for log in self.nodes.pod(pod).folder.glob("*.log"))

    def apply_twice(self) -> None:
        (self.folder / "holdfast-values.yaml").write_text("image: {repository: holdfast}")
        self.apply()
        self.functions += self.sh(blocks("Install")[1] + "declare -f")
        self.sh("kubectl rollout status deployment/holdfast-backup; ctl put /config/pool-size 200")
        before = self.secrets()
        self.assertEqual(len(before), 9)
        self.apply()
        self.sh(RESTART_SETUP + "kubectl rollout status deployment/holdfast-setup")
        self.assertEqual((self.secrets(), self.recorded_state(), self.value()), (before, "existing", "200"))

    def lose_a_ca(self) -> None:
        before = self.secrets()
        self.sh("kubectl get secret holdfast-ca-member -o yaml > ca.yaml; kubectl delete secret holdfast-ca-member\n" + RESTART_SETUP)
        eventually(lambda: "put it back" in self.log_of("holdfast-setup"), interval=1)
        self.sh("kubectl create -f ca.yaml; kubectl rollout status deployment/holdfast-setup")
        self.assertEqual(self.secrets(), before)

    def delete_volumes(self) -> None:
        self.sh("kubectl delete pvc --wait=false " + " ".join(f"data-{name}" for name in MEMBERS))

    def lose_all_volumes(self) -> None:
        self.delete_volumes()
        self.sh("kubectl delete pod " + " ".join(MEMBERS))
        self.sh("helm template holdfast deploy/helm/holdfast -f holdfast-values.yaml | kubectl apply -f -")
        for name in MEMBERS:
            eventually(lambda: "not yet joined" in self.log_of(name), interval=1)
            self.assertNotIn("ready to serve", self.log_of(name))

    def install_afresh(self) -> None:
        self.delete_volumes()
        self.sh("kubectl delete -f objects.yaml --ignore-not-found --cascade=foreground")
        self.apply()
        self.sh("kubectl rollout status deployment/holdfast-backup")
        self.assertIn("no such key", self.sh("! ctl get /config/pool-size 2>&1"))
        self.assertEqual(self.recorded_state(), "existing")


class Versions(WithNodes):
    """Installs the last release's chart, upgrades it, and changes and reverts its values."""

    def test_with_helm(self) -> None:
        self.is_rendered = False
        self.take(self.install_old, self.upgrade, self.revert_a_grant, self.withdraw, self.roll_the_members, self.roll_back_to_old)

    def test_with_kubectl_apply(self) -> None:
        self.is_rendered = True
        self.take(self.install_old, self.upgrade, self.revert_a_grant, self.withdraw, self.roll_the_members,
                  self.refuse_bad_values)

    def write(self, changes: dict) -> None:
        self.values |= changes
        (self.folder / "holdfast-values.yaml").write_text(json.dumps(self.values))

    def template(self, chart: str) -> str:
        return f"helm template holdfast {chart} -f holdfast-values.yaml | kubectl apply -f -\n"

    def deploy(self, **changes) -> None:
        self.write(changes)
        self.sh(self.template(CHART) + "kubectl rollout status deployment/holdfast-access" if self.is_rendered
                else f"helm upgrade holdfast {CHART} -f holdfast-values.yaml --wait")

    def may_read(self, client: str, key: str) -> bool:
        said = self.as_client(self.secrets()[f"holdfast-client-{client}"], "get", key)
        self.assertRegex(said, f"^{key}\n|permission denied")
        return said.startswith(key)

    def members(self) -> list[str]:
        return [self.nodes.pod(name).uid for name in MEMBERS]

    def install_old(self) -> None:
        self.values = {"image": {"repository": "holdfast"}, "tls": {"serial": 1_800_000_000}}
        self.write({"clients": {"edge": {"read": ["/config/"]}, "job": {"readwrite": ["/jobs/"]}}})
        # Its pods run today's programs here, which refuse its empty variables and its settings of the agent.
        self.sh(f"""mkdir old; git -C "$1" archive {LAST_RELEASE}:{CHART} | tar -x -C old
            sed -i '/CLIENT_URLS, value: ""/d' old/templates/members.yaml; rm old/templates/check.yaml""", str(SOURCE))
        self.sh(self.template("./old") + "kubectl rollout status deployment/holdfast-access; kubectl rollout status deployment/holdfast-backup"
                if self.is_rendered else "helm install holdfast ./old -f holdfast-values.yaml --wait")
        self.functions += self.sh(blocks("Install")[1] + "declare -f")
        self.sh("""for key in /config/a /jobs/a /secrets/a; do ctl put $key 1; done
            ctl role add mine; ctl role grant-permission mine read /secrets/ --prefix; ctl user grant-role job mine""")

    def upgrade(self) -> None:
        def state() -> list:
            """Leaves out what the upgrade adds for the site agents."""
            return [[role for role in self.sh("ctl role list").split() if "site-agent" not in role], self.members(),
                    {name: data for name, data in self.secrets().items() if "site-agent" not in name}]

        before = state()
        self.sh(blocks("Apply rendered objects")[0] + "kubectl rollout status deployment/holdfast-backup" if self.is_rendered
                else f"helm upgrade holdfast {CHART} --reuse-values --wait")
        # The members' old pods get the new scripts, and must keep passing their probes.
        member = self.nodes.pod("holdfast-0")
        probes = member.syncs + 4
        eventually(lambda: member.syncs >= probes)
        self.await_endpoints(*MEMBERS)
        self.sh("kubectl rollout status statefulset/holdfast-site-agent")
        self.assertEqual((state(), self.recorded_state()), (before, "existing"))
        self.assertEqual([self.may_read("edge", "/config/a"), self.may_read("job", "/secrets/a")], [True, True])

    def revert_a_grant(self) -> None:
        good = self.values["clients"]
        self.deploy(clients=good | {"edge": {"read": ["/config/", "/secrets/"]}})
        self.assertTrue(self.may_read("edge", "/secrets/a"))
        self.deploy(clients=good)
        self.assertEqual([self.may_read("edge", key) for key in ("/config/a", "/secrets/a")], [True, False])

    def withdraw(self) -> None:
        self.deploy(clients={"edge": {"write": ["/jobs/"]}})
        self.assertEqual([self.may_read("job", "/jobs/a"), self.may_read("job", "/secrets/a"), self.may_read("edge", "/jobs/a")], [False, False, True])

    def roll_the_members(self) -> None:
        before = self.members()
        self.sh("kubectl taint nodes --all pool=store:NoSchedule")
        self.deploy(tolerations=[{"key": "pool", "operator": "Exists"}],
                    members={"updateStrategy": "RollingUpdate", "state": "existing", "settings": {"quota-backend-bytes": 1 << 30}})
        self.sh("kubectl rollout status statefulset/holdfast; kubectl rollout status deployment/holdfast-backup")
        self.assertFalse(set(before) & set(self.members()))
        self.sh("kubectl taint nodes --all pool-")
        self.deploy(members=self.values["members"] | {"updateStrategy": "OnDelete"})
        self.assertEqual(self.value("/config/a"), "1")

    def refuse_bad_values(self) -> None:
        stored, good = "kubectl get configmap/holdfast-settings statefulset/holdfast -o 'jsonpath={.items[0].data}{.items[1].spec}'", self.values["members"]
        before, apply = self.sh(stored), blocks("Apply rendered objects")[0].replace("--timeout=2m", "--timeout=5s")
        for members, said in (({"count": 1}, "immutable"), ({"settings": {"max-request-bytes": 10485760}}, "holdfast-check-config")):
            self.write({"members": members})
            self.assertIn(said, self.sh(f"! ({apply}) 2>&1 >/dev/null"))
        eventually(lambda: "out of range" in self.sh("cat pods/holdfast-check-config*/*.log"), interval=1)
        self.assertEqual(self.sh(stored), before)
        self.write({"members": good})

    def roll_back_to_old(self) -> None:
        before = self.secrets()
        self.sh("helm rollback holdfast 1 --wait")
        self.assertEqual(self.secrets(), before)
        self.assertEqual([self.may_read("edge", "/config/a"), self.may_read("edge", "/jobs/a"), self.may_read("job", "/jobs/a")], [True, False, True])


if __name__ == "__main__":
    if "HELM_TEST_ISOLATED" not in os.environ and subprocess.run([*NAMESPACES, "true"], capture_output=True).returncode == 0:
        os.execvpe("unshare", [*NAMESPACES, *sys.orig_argv], os.environ | {"HELM_TEST_ISOLATED": "1"})
    os.umask(0o022)
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[3:]])
