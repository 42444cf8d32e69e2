"""A Kubernetes control plane on loopback: three members, an API server and a controller manager.

kubeadm generates the certificates and the members' command lines. There is no kubelet, so no pod
runs.
"""

import contextlib
import http.client
import json
import os
import secrets
import shutil
import ssl
import subprocess
import sys
import threading
import time
import unittest
from collections.abc import Iterator
from pathlib import Path

import yaml

from harness.ports import reserved_address
from harness.programs import NEW
from harness.server import Server, await_all_ready
from harness.waiting import PATIENCE, eventually

KUBERNETES = Path(sys.argv[2]).resolve()
PATCHES = Path(__file__).resolve().parents[2] / "deploy/kubernetes/kubeadm"
ETCD = shutil.which("etcd")
# Kubernetes refuses to advertise a loopback address. Nothing connects to this one (RFC 5737).
ADVERTISED = "192.0.2.1"
POD_GATEWAY = "10.0.0.1"  # Where the pods of nodes.py reach the API server.
IDLE_SECONDS = 60  # The API server closes a connection that has been idle for 90 s.


def kubeadm(folder: Path, phase: str, etcd: dict | None = None, patched: bool = False) -> None:
    init = {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": ADVERTISED},
            "nodeRegistration": {"name": "node", "criSocket": f"unix://{folder}/none"}}
    if patched:
        init["patches"] = {"directory": str(PATCHES)}
    cluster = {"kind": "ClusterConfiguration", "kubernetesVersion": "v1.34.0",
               "certificatesDir": str(folder / "pki"), "encryptionAlgorithm": "ECDSA-P256",
               "apiServer": {"certSANs": ["127.0.0.1", POD_GATEWAY]}, "etcd": {"local": etcd or {"dataDir": str(folder)}}}
    config = folder / "kubeadm.yaml"
    config.write_text(yaml.safe_dump_all({"apiVersion": "kubeadm.k8s.io/v1beta4"} | part for part in (init, cluster)))
    done = subprocess.run([KUBERNETES / "kubeadm", "init", "phase", *phase.split(), "--config", config],
                          env={"KUBEADM_INIT_DRYRUN_DIR": str(folder / "manifests"), "PATH": os.environ["PATH"]},
                          capture_output=True, text=True, timeout=PATIENCE)
    assert done.returncode == 0, done.stderr


class Store:
    """Three members of Holdfast or etcd, each started with the command of kubeadm's etcd pod."""

    def __init__(self, test: unittest.TestCase, folder: Path, etcd: bool = False) -> None:
        self.folder, self.is_etcd = folder, etcd
        self.members = [Server(test.enterContext(reserved_address())) for _ in range(3)]  # At their metrics ports.

        def urls(scheme: str) -> list[str]:
            return [f"{scheme}://{test.enterContext(reserved_address())}" for _ in self.members]

        self.urls, peers = urls("https"), urls("https")
        names = [f"{'etcd' if etcd else 'holdfast'}{number}" for number in range(3)]
        self.settings = [
            {"name": name, "data-dir": str(folder / name), "initial-advertise-peer-urls": peer,
             "initial-cluster": ",".join(map("=".join, zip(names, peers))), "listen-peer-urls": peer,
             "listen-client-urls": url, "advertise-client-urls": url, "listen-metrics-urls": member.url}
            for name, url, peer, member in zip(names, self.urls, peers, self.members)]
        self.commands = [self._command(settings) for settings in self.settings]
        for member in self.members:
            member.ready_path = "/health" if etcd else "/readyz"
            test.addCleanup(member.kill)

    def _command(self, settings: dict[str, str]) -> list[str]:
        extra = [{"name": name, "value": value} for name, value in settings.items()]
        kubeadm(self.folder, "etcd local --dry-run", {"dataDir": settings["data-dir"], "extraArgs": extra},
                patched=not self.is_etcd)
        pod = yaml.safe_load((self.folder / "manifests/etcd.yaml").read_text())
        program, *flags = pod["spec"]["containers"][0]["command"]
        if not self.is_etcd:
            return [NEW.parent / program, *flags]
        # These are the flags of etcd 3.6, and Debian has 3.4.
        return [ETCD, *(flag.replace("--watch-progress", "--experimental-watch-progress")
                        for flag in flags if not flag.startswith("--feature-gates"))]

    def start(self) -> None:
        for member, command in zip(self.members, self.commands):
            member.run(command)
        await_all_ready(self.members)

    def metrics(self) -> list[dict[str, float]]:
        return [member.metrics() for member in self.members]

    def cpu_seconds(self) -> float:
        return sum(metrics["process_cpu_seconds_total"] for metrics in self.metrics())

    def leader(self) -> Server:
        return self.members[[metrics["etcd_server_is_leader"] for metrics in self.metrics()].index(1)]

    def tls_options(self, lead: str = "--") -> list[str]:
        pki = self.folder / "pki"
        return [f"{lead}cacert={pki}/etcd/ca.crt", f"{lead}cert={pki}/apiserver-etcd-client.crt",
                f"{lead}key={pki}/apiserver-etcd-client.key"]

    def ctl(self, *words: str) -> str:
        done = subprocess.run([NEW.parent / "holdfastctl", "--endpoints", ",".join(self.urls), *self.tls_options(),
                               *words], capture_output=True, text=True, timeout=5 * PATIENCE, cwd=self.folder)
        assert done.returncode == 0, done.stderr
        return done.stdout


class ApiError(Exception):
    """An error from the API server. Its arguments are the HTTP status and the message."""


class ApiServer(Server):
    def __init__(self, test: unittest.TestCase, folder: Path) -> None:
        super().__init__()
        self._test, self._folder, self._pki = test, folder, folder / "pki"
        self._address = test.enterContext(reserved_address())
        self.port = self._address.split(":")[1]
        self._token = secrets.token_hex()
        self._tls = ssl.create_default_context(cafile=self._pki / "ca.crt")
        self._per_thread = threading.local()
        (folder / "tokens").write_text(f"{self._token},admin,1,system:masters\n")
        test.addCleanup(self.kill)

    def start(self, store: Store, *flags: str) -> None:
        pki = self._pki
        self._per_thread = threading.local()
        self.run([KUBERNETES / "kube-apiserver", "--bind-address=127.0.0.1",
                  f"--secure-port={self.port}", f"--advertise-address={ADVERTISED}",
                  "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/24",
                  "--shutdown-watch-termination-grace-period=1s",
                  "--etcd-servers=" + ",".join(store.urls), f"--etcd-cafile={pki}/etcd/ca.crt",
                  f"--etcd-certfile={pki}/apiserver-etcd-client.crt", f"--etcd-keyfile={pki}/apiserver-etcd-client.key",
                  f"--tls-cert-file={pki}/apiserver.crt", f"--tls-private-key-file={pki}/apiserver.key",
                  f"--token-auth-file={self._folder}/tokens", "--authorization-mode=RBAC",
                  "--service-account-issuer=https://kubernetes.default.svc",
                  f"--service-account-key-file={pki}/sa.pub", f"--service-account-signing-key-file={pki}/sa.key",
                  *flags])
        self.await_log("Serving securely")
        eventually(lambda: self.status_of("/readyz") == 200)

    def write_kubeconfig(self) -> Path:
        config = self._folder / "kubeconfig"
        config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://{self._address}",
                                                      "certificate-authority": f"{self._pki}/ca.crt"}}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        return config

    def start_scheduler(self) -> None:
        scheduler = Server()
        self._test.addCleanup(scheduler.kill)
        scheduler.run([KUBERNETES / "kube-scheduler", f"--kubeconfig={self._folder}/kubeconfig",
                       "--secure-port=0", "--leader-elect=false"])

    def start_controllers(self, *flags: str) -> None:
        config = self.write_kubeconfig()
        manager = Server()
        self._test.addCleanup(manager.kill)
        manager.run([KUBERNETES / "kube-controller-manager", f"--kubeconfig={config}", "--secure-port=0",
                     "--kube-api-qps=200", "--kube-api-burst=200", f"--flex-volume-plugin-dir={self._folder}/flex",
                     f"--service-account-private-key-file={self._pki}/sa.key", *flags])
        eventually(lambda: self.status_of("/api/v1/namespaces/default/serviceaccounts/default") == 200)

    def _connect(self) -> http.client.HTTPSConnection:
        connection = http.client.HTTPSConnection(self._address, context=self._tls, timeout=2 * PATIENCE)
        self._test.addCleanup(connection.close)
        return connection

    def _send(self, connection, method: str, path: str, body: dict | None = None) -> http.client.HTTPResponse:
        connection.request(method, path, body and json.dumps(body),
                           {"Authorization": "Bearer " + self._token,
                            "Content-Type": "application/" + ("merge-patch+json" if method == "PATCH" else "json")})
        return connection.getresponse()

    def status_of(self, path: str) -> int:
        with contextlib.closing(self._connect()) as connection:
            return self._send(connection, "GET", path).status

    def call(self, method: str, path: str, body: dict | None = None) -> dict:
        if time.monotonic() >= getattr(self._per_thread, "usable_until", 0):
            self._per_thread.connection = self._connect()
        self._per_thread.usable_until = time.monotonic() + IDLE_SECONDS
        response = self._send(self._per_thread.connection, method, path, body)
        decoded = json.load(response)
        if response.status >= 300:
            raise ApiError(response.status, decoded["message"])
        return decoded

    def pages(self, path: str, limit: int = 100) -> Iterator[dict]:
        token = ""
        while token is not None:
            page = self.call("GET", f"{path}?limit={limit}&continue={token}")
            yield page
            token = page["metadata"].get("continue")

    def watch(self, path: str, version: str) -> Iterator[dict]:
        """Returns the events of a watch, which is established before this returns."""
        response = self._send(self._connect(), "GET", f"{path}?watch=1&resourceVersion={version}")
        self._test.addCleanup(response.close)
        return map(json.loads, response)
