#!/usr/bin/env python3
"""Tests the chart and the manifests against a real control plane. `./dev kubernetes` runs this.

helm_test.py BUILD_DIR KUBERNETES_BIN_DIR [TEST...]  (built: holdfastd, holdfastctl, holdfast-agent)
"""

import base64
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import textwrap
import tomllib
import unittest

import yaml

from harness.programs import NEW
from harness.scratch import scratch_folder
from harness.waiting import PATIENCE, eventually
from kubernetes.control_plane import KUBERNETES, ApiError, ApiServer, Store, kubeadm
from kubernetes.nodes import HERE, ZONES, Nodes

SOURCE = HERE.parents[1]
MEMBERS = ["holdfast-0", "holdfast-1", "holdfast-2"]
SERVICE = "holdfast.default.svc"
ODD_PREFIX = "-a b/$(HOLDFAST_KEY)$$'\"`x`{{ . }}é/"
# When the first process exits, all others are killed. It is a shell, because it must reap orphans.
NAMESPACES = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-ec",
              'ip link set lo up; mount -t tmpfs run /run; "$@"; exit', "-"]


def blocks(heading: str) -> list[str]:
    section = re.search(rf"(?ms)^## {heading}\n.*?^## ", (SOURCE / "docs/run/helm.md").read_text())[0]
    return [textwrap.dedent(block) for block in re.findall(r"(?s)```sh\n(.*?) *```", section)]


class Values(unittest.TestCase):
    def render(self, *words: str) -> subprocess.CompletedProcess:
        return subprocess.run([KUBERNETES / "helm", "template", "kv", SOURCE / "deploy/helm/holdfast",
                               "--set=image.repository=holdfast", *words], env={}, capture_output=True, text=True)

    def test_a_wrong_value_is_named(self) -> None:
        for value, named in (("image.repository=", "image.repository"), ("members.count=2", "count"),
                             ("member.count=3", "member"), ("backup.every=soon", "every"),
                             ("clients.root.read={/}", "root"), ("clients.A B.read={/}", "A B"),
                             ("clients.a.raed={/}", "raed"), ("clients.a.read[0]=", "read"),
                             ("limits./a/.max-size=1", "max-size"),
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
        done = self.render("--set-json=limits=" + json.dumps(limits))
        [job] = [one for one in yaml.safe_load_all(done.stdout) if one["metadata"]["name"].startswith("kv-users-")]
        arguments = " ".join(job["spec"]["template"]["spec"]["containers"][0]["args"])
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

    def test_with_your_own_secrets_the_result_is_repeatable(self) -> None:
        first, second = (self.render("--set=tls.generate=false").stdout for _ in range(2))
        self.assertIn("kind: StatefulSet", first)
        self.assertNotIn("kind: Secret", first)
        self.assertEqual(first, second)


class WithApiServer(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = scratch_folder(self)
        kubeadm(self.folder, "certs all")
        store = Store(self, self.folder)
        store.start()
        self.api = ApiServer(self, self.folder)
        self.api.start(store)
        self.api.start_controllers("--leader-elect=false", "--controllers=*,-node-lifecycle-controller")
        (self.folder / "deploy").symlink_to(SOURCE / "deploy")
        kubectl = shlex.join(map(str, [sys.executable, HERE / "kubectl.py", KUBERNETES / "kubectl", self.folder / "pods"]))
        self.functions = f'kubectl() {{ {kubectl} "$@"; }}\n'
        self.sh("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")

    def sh(self, script: str, *words: str, given: str = "") -> str:
        done = subprocess.run(
            ["timeout", str(3 * PATIENCE), "bash", "-ec", self.functions + script, "-", *words], input=given,
            cwd=self.folder, capture_output=True, text=True,
            env={"PATH": f"{KUBERNETES}:{NEW.parent}:/usr/bin:/usr/sbin", "HOME": str(self.folder),
                 "KUBECONFIG": f"{self.folder}/kubeconfig", "IMAGE": "holdfast"})
        self.assertEqual(done.returncode, 0, f"{script}\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
        return done.stdout


class Manifests(WithApiServer):
    def test_they_apply_over_the_last_release_and_their_pods_are_admitted(self) -> None:
        release = tomllib.loads((SOURCE / "tests/last_release/differences.toml").read_text())["release"]
        self.sh("kubectl create namespace privileged")
        eventually(lambda: self.api.status_of("/api/v1/namespaces/privileged/serviceaccounts/default") == 200)
        for name, namespace in (("holdfast", "default"), ("agent-sidecar", "default"), ("agent-daemonset", "privileged")):
            path = f"deploy/kubernetes/{name}.yaml"
            new = (SOURCE / path).read_text()
            for text in (subprocess.check_output(["git", "-C", SOURCE, "show", f"{release}:{path}"], text=True), new):
                self.sh(f"kubectl apply --validate=strict -n {namespace} -f -", given=text)
        eventually(lambda: sorted(pod["metadata"]["name"].split("-")[0] for pod in self.api.call("GET", "/api/v1/pods")["items"])
                   [-4:] == ["example", "holdfast", "holdfast", "holdfast"])
        agent = {"metadata": {"name": "agent"}, "spec": list(yaml.safe_load_all(new))[-1]["spec"]["template"]["spec"]}
        self.api.call("POST", "/api/v1/namespaces/privileged/pods", agent)
        with self.assertRaisesRegex(ApiError, "hostPath"):
            self.api.call("POST", "/api/v1/namespaces/default/pods", agent)


@unittest.skipUnless("HELM_TEST_ISOLATED" in os.environ, "it needs root, for namespaces")
class Chart(WithApiServer):
    def follow(self, *headings: str) -> None:
        for heading in headings:
            self.sh("".join(blocks(heading)))

    def value(self, key: str = "/config/limits") -> str:
        return self.sh('ctl get --print-value-only "$1"', key).strip()

    def secrets(self) -> dict[str, dict]:
        return {one["metadata"]["name"]: one["data"] for one in self.api.call("GET", "/api/v1/namespaces/default/secrets")["items"]
                if one["metadata"]["name"].startswith("holdfast-")}

    def as_client(self, secret: dict, *words: str) -> str:
        """Runs holdfastctl in a pod, with the certificate of a Secret, against the Service."""
        for name, text in secret.items():
            (self.nodes.pod("holdfast-backup").volumes["drills"] / name).write_bytes(base64.b64decode(text))
        return self.sh(f"kubectl exec deploy/holdfast-backup -- env HOLDFAST_ENDPOINTS=https://{SERVICE}:2379 "
                       'HOLDFAST_CERT=/var/tmp/tls.crt HOLDFAST_KEY=/var/tmp/tls.key holdfastctl "$@" 2>&1 || true', *words)

    def await_endpoints(self, *pods: str) -> None:
        eventually(lambda: {address for address, name in self.nodes.names() if name == SERVICE}
                   == {self.nodes.pod(name).address for name in pods}, f"the endpoints {pods}")

    def await_agents(self, value: str) -> None:
        get = "get /config/limits --consistency stale --print-value-only"
        for command in ("kubectl exec deploy/example -c service -- holdfastctl",
                        f"holdfastctl --endpoints unix://{self.folder}/c1/run/holdfast-agent.default.holdfast/agent.sock"):
            eventually(lambda: self.sh(f"{command} {get}").strip() == value, command, interval=1)

    def await_backup(self) -> None:
        revision = json.loads(self.sh("ctl get /config/limits -w json"))["header"]["revision"]
        eventually(lambda: list(self.nodes.pod("holdfast-backup").volumes["backups"].glob(f"backups/*-{int(revision):012}*.hfb")))

    def await_pause(self) -> None:
        eventually(lambda: all((self.nodes.pod(name).folder / "paused.exec").exists() for name in MEMBERS))

    def test_settings_that_a_program_rejects_change_nothing(self) -> None:
        self.api.start_scheduler()
        self.nodes = Nodes(self.api, self.folder)
        self.nodes.start()
        self.addCleanup(self.nodes.close)
        install, functions, _ = blocks("Install")
        self.sh(install.replace("--wait --wait-for-jobs", "--set members.paused=true"))
        self.functions += self.sh(functions + "declare -f")
        stored = "kubectl get configmap holdfast-settings holdfast-sidecar holdfast-record -o jsonpath={..data}"
        before = self.sh(stored)
        for value, named in (('agent.prefixes=[{"prefix":"/auth/","policy":"fail-closed"}]', "max_age"),
                             ("members.settings.max-request-bytes=10485760", "out of range")):
            self.assertIn("holdfast-check-config", self.sh('! change --set members.state=existing --set-json "$1" 2>&1', value))
            self.assertIn(named, (self.nodes.pod("holdfast-check-config").folder / "check-config.log").read_text())
        self.assertEqual(self.sh(stored), before)
        self.sh('change --set-json "$1"', "agent.prefixes=" + json.dumps([{"prefix": ODD_PREFIX, "policy": "latest"}]))
        self.assertNotEqual(self.sh(stored), before)

    def test_the_manual_from_install_to_restore(self) -> None:
        self.api.start_scheduler()
        self.nodes = Nodes(self.api, self.folder)
        self.nodes.start()
        try:
            for step in (self.install, self.add_clients, self.add_agents, self.renew, self.roll_back,
                         self.lose_the_quorum, self.force, self.restore, self.reinstall, self.lose_everything):
                print(step.__name__, end=" ", flush=True)
                step()
        except AssertionError as error:
            error.add_note(self.nodes.logs())
            raise
        finally:
            self.nodes.close()

    def install(self) -> None:
        install, functions, check = blocks("Install")
        self.sh(install)
        self.functions += self.sh(functions + "declare -f; declare -p namespace")
        before = self.secrets()
        self.sh(check)
        eventually(lambda: "No problems" in self.sh("ctl doctor || true"), interval=1)
        self.assertRegex(self.sh("ctl rule list"), r"/config/ is limited: .* bytes per second")
        self.assertEqual(self.secrets(), before)
        self.assertEqual({ZONES[self.nodes.pod(name).spec["nodeName"]] for name in MEMBERS}, set(ZONES.values()))
        self.assertIn("cannot be changed", self.sh("! change --set members.count=5 2>&1"))
        self.sh("""change --set backup.every=2s --set-json 'networkPolicy.clients=[{"podSelector":{}}]' --wait""")

    def add_clients(self) -> None:
        self.follow("Add a service")
        self.sh('change --wait --wait-for-jobs --set-json "$1"', "clients.odd=" + json.dumps({"readwrite": [ODD_PREFIX]}))
        edge, odd, peer = (self.secrets()[f"holdfast-{name}"] for name in ("client-edge", "client-odd", "peer"))
        self.assertEqual(self.as_client(edge, "get", "/config/limits"), "/config/limits\n200\n")
        self.assertIn("permission denied", self.as_client(edge, "put", "/config/limits", "0"))
        self.assertIn("certificate", self.as_client(peer, "get", "/config/limits"))
        self.assertEqual(self.as_client(odd, "put", "--", ODD_PREFIX + "k", "1"), "OK\n")
        [job] = self.api.call("GET", "/apis/batch/v1/namespaces/default/jobs")["items"]
        self.sh("helm rollback holdfast --wait --wait-for-jobs")
        # The job of a failed upgrade stays, and may start at any later time.
        self.api.call("POST", "/api/v1/namespaces/default/pods", {"metadata": {"name": "late"}, "spec": job["spec"]["template"]["spec"]})
        eventually(lambda: "not that of the latest upgrade" in self.sh("cat pods/late.*/users.log || true"), interval=1)
        self.sh("kubectl delete pod late")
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
        self.assertEqual({name for name, data in self.secrets().items() if data == before[name]},
                         {"holdfast-ca-client", "holdfast-ca-member", "holdfast-root-password"})
        new = base64.b64decode(self.secrets()["holdfast-server"]["tls.crt"]).decode()
        eventually(lambda: new in self.sh(f"openssl s_client -connect {self.nodes.pod('holdfast-0').address}:2379 || true"), interval=1)

    def roll_back(self) -> None:
        before = self.secrets()
        self.sh("helm rollback holdfast 1")
        self.assertEqual(self.secrets(), before)
        self.assertEqual(self.sh("kubectl get configmap holdfast-record -o jsonpath={.data.state}"), "existing")
        self.sh("helm rollback holdfast --wait --wait-for-jobs")

    def lose_the_quorum(self) -> None:
        # A member that is outside an existing quorum leaves the Service.
        first, survivor, last = map(self.nodes.pod, MEMBERS)
        self.sh(f"for end in sport dport; do ip -n {first.network} rule add $end 2380 blackhole; done")
        self.await_endpoints(*MEMBERS[1:])
        self.sh("ctl put /config/limits 300")
        self.await_agents("300")
        first.is_down = last.is_down = True
        self.await_endpoints(survivor.name)
        probes = survivor.syncs + 3
        eventually(lambda: survivor.syncs >= probes)
        edge = self.secrets()["holdfast-client-edge"]
        self.assertIn("/config/limits\n300\n", self.as_client(edge, "get", "/config/limits", "--consistency=stale"))
        self.assertIn("no leader", self.as_client(edge, "get", "/config/limits"))
        self.await_agents("300")
        with self.assertRaisesRegex(ApiError, "disruption budget"):
            survivor.call("POST", f"pods/{survivor.name}/eviction",
                          {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": survivor.name}})

    def end_the_pause(self, value: str) -> None:
        self.follow("End the pause", "Restart the members")
        self.assertEqual([len(self.nodes.pod(name).containers) for name in MEMBERS], [1, 1, 1])
        self.assertEqual((self.sh("ctl member list").count("voter"), self.value()), (3, value))
        self.sh(f"ctl put /config/limits {int(value) + 100}")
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
        install += " -f holdfast-values.yaml --set members.paused=false,members.state="
        self.assertIn("cannot be changed", self.sh(f"! {install} --set members.count=1 2>&1"))
        self.sh(install)
        self.assertIn("CLUSTER_STATE=existing", self.sh("kubectl exec holdfast-0 -- cat /proc/1/environ"))
        self.assertEqual(self.as_client(edge, "get", "/config/limits"), "/config/limits\n500\n")

    def lose_everything(self) -> None:
        self.uninstall()
        self.sh("kubectl delete pvc,secret --all\n"
                + blocks("Install")[0].replace("--wait --wait-for-jobs", "-f holdfast-values.yaml --set members.paused=true"))
        self.await_pause()
        self.sh("cp backups.tar needed.tar")
        self.follow("Restore a backup")
        self.assertEqual(self.value(), "400")
        self.sh(blocks("End the pause")[0] + "kubectl wait --for=condition=Complete job --all --timeout=2m")
        self.assertEqual(self.as_client(self.secrets()["holdfast-client-edge"], "get", "/config/limits"), "/config/limits\n400\n")


if __name__ == "__main__":
    if "HELM_TEST_ISOLATED" not in os.environ and subprocess.run([*NAMESPACES, "true"], capture_output=True).returncode == 0:
        os.execvpe("unshare", [*NAMESPACES, *sys.orig_argv], os.environ | {"HELM_TEST_ISOLATED": "1"})
    os.umask(0o022)
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[3:]])
