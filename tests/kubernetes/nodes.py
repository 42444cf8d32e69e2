"""Stands in for the kubelets and the DNS of a cluster: it runs the scheduled pods as processes.

A container has its real command, variables, user, volumes and probes, a read-only root, and its
pod's own address. The build's programs and the Containerfile's variables replace the image. The
caller must have network, mount and process namespaces of its own.
"""

import base64
import contextlib
import http.client
import itertools
import json
import os
import re
import signal
import subprocess
import threading
import time
from pathlib import Path

from deploy.deployed import image_variables
from harness.programs import NEW
from kubernetes.control_plane import POD_GATEWAY, ApiError, ApiServer

HERE = Path(__file__).resolve().parent
ZONES = {"a1": "a", "a2": "a", "b1": "b", "c1": "c"}  # By node.
INTERVAL = 1  # Seconds between two looks at the pods.
SYNC_INTERVAL = 5  # Seconds between two probes and updates of the volumes of a ready pod.


def ip(*lines: str, inside: str = "") -> None:
    subprocess.run(["ip", *(["-n", inside] if inside else []), "-batch", "-"],
                   input="\n".join(lines), text=True, check=True)


def replace_file(path: Path, content: bytes, mode: int = 0o644) -> None:
    if not path.exists() or path.read_bytes() != content:
        new = path.with_name(".new")
        new.write_bytes(content)
        new.chmod(mode)
        new.rename(path)


class Container:
    def __init__(self, pod: "Pod", spec: dict) -> None:
        self.pod, self.spec, self.process = pod, spec, None
        self.entry = pod.folder / f"{spec['name']}.exec"  # Exists while it runs: see kubectl.py.
        self.has_started, self.failures = False, None
        variables = {one["name"]: pod.name if "valueFrom" in one else one.get("value", "")
                     for one in spec.get("env", [])}
        self.command = [re.sub(r"\$\$|\$\((\w+)\)", lambda it: variables.get(it[1], it[0]) if it[1] else "$", word)
                        for word in spec["command"] + spec.get("args", [])]
        variables = {"PATH": "/image:/usr/bin", "KUBERNETES_SERVICE_HOST": POD_GATEWAY,
                     "KUBERNETES_SERVICE_PORT": pod.nodes.api.port} | image_variables(HERE.parents[1]) | variables
        context = pod.spec["securityContext"] | spec["securityContext"]
        added = "".join(f",+{name.lower()}" for name in context["capabilities"].get("add", []))
        self.as_user = ["setpriv", f"--reuid={context['runAsUser']}", f"--regid={context['runAsGroup']}",
                        f"--groups={context.get('fsGroup', context['runAsGroup'])}", "--no-new-privs",
                        f"--bounding-set=-all{added}", "env", "-i", *map("=".join, variables.items())]

    def start(self) -> None:
        pod = self.pod
        mounts = [NEW.parent, "/image", "ro", pod.nodes.folder / "dns", "/dns", "ro"]
        for mount in self.spec.get("volumeMounts", []):
            mounts += [pod.volumes[mount["name"]], mount["mountPath"], "ro" if mount.get("readOnly") else "rw"]
        init = ["timeout", "1d"] if pod.spec.get("shareProcessNamespace") else []
        with open(pod.folder / f"{self.spec['name']}.log", "a") as log:
            self.process = subprocess.Popen(
                ["nsenter", f"--net=/run/netns/{pod.network}", "unshare", "--mount", "--pid", "--kill-child",
                 "bash", HERE / "container.sh", pod.folder / "root", *mounts, "--", *self.as_user, *init,
                 *self.command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.has_started, self.failures = False, None

    def pid(self) -> int | None:
        """Returns the container's first process, once that has entered its root."""
        with contextlib.suppress(OSError, ValueError):
            if self.process and self.process.poll() is None:
                pid = int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())
                return pid if Path(f"/proc/{pid}/root/image").exists() else None
        return None

    def passes(self, name: str) -> bool:
        probe = self.spec.get(name)
        if not probe:
            return True
        if "exec" in probe:
            return subprocess.run(json.loads(self.entry.read_text()) + probe["exec"]["command"],
                                  capture_output=True).returncode == 0
        [port] = [one["containerPort"] for one in self.spec["ports"] if one["name"] == probe["httpGet"]["port"]]
        with contextlib.suppress(OSError), contextlib.closing(
                http.client.HTTPConnection(self.pod.address, port, probe["timeoutSeconds"])) as connection:
            connection.request("GET", probe["httpGet"]["path"])
            return connection.getresponse().status == 200
        return False

    def sync(self, runs_once: bool) -> bool:
        """Keeps it running. Returns whether it is ready, or with `runs_once`, has succeeded."""
        if not self.process or self.process.poll() is not None:
            self.entry.unlink(missing_ok=True)
            if runs_once and self.process and self.process.returncode == 0:
                return True
            if self.process and self.pod.spec["restartPolicy"] == "Never":
                return False
            self.start()
        if not (pid := self.pid()):
            return False
        replace_file(self.entry, json.dumps(["nsenter", f"--target={pid}", "-m", "-n", "-p", "-r", "-w",
                                             *self.as_user]).encode())
        self.has_started = self.has_started or self.passes("startupProbe")
        if runs_once or not self.has_started:
            return False
        if self.passes("livenessProbe") and self.passes("readinessProbe"):
            self.failures = 0
        elif self.failures is not None:
            self.failures += 1
        allowed = self.spec.get("readinessProbe", {}).get("failureThreshold", 1)
        return self.failures is not None and self.failures < allowed

    def stop(self, seconds: int) -> None:
        self.entry.unlink(missing_ok=True)
        for number, patience in ((signal.SIGTERM, seconds), (signal.SIGKILL, None)):
            if patience != 0 and (pid := self.pid()):
                with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                    os.kill(pid, number)
                    self.process.wait(patience)
        if self.process:
            self.process.kill()
            self.process.wait()


class Pod(threading.Thread):
    def __init__(self, nodes: "Nodes", pod: dict, number: int) -> None:
        super().__init__()
        self.nodes, self.spec, self.name, self.uid = nodes, pod["spec"], pod["metadata"]["name"], pod["metadata"]["uid"]
        self.api_path = f"/api/v1/namespaces/{pod['metadata']['namespace']}"
        self.network, self.address = f"pod{number}", f"10.0.0.{number}"
        self.folder = nodes.folder / f"pods/{self.name}.{number}"
        (self.folder / "root").mkdir(parents=True)
        (self.folder / "address").write_text(self.address)
        self.volumes: dict[str, Path] = {}
        self.containers = [Container(self, one) for one in self.spec.get("initContainers", []) + self.spec["containers"]]
        self.deleted = threading.Event()
        self.is_down = False  # A test sets this to kill the containers, and to keep them down.
        self.syncs = 0

    def call(self, method: str, path: str, body: dict | None = None) -> dict:
        return self.nodes.api.call(method, f"{self.api_path}/{path}", body)

    def sync_volume(self, volume: dict) -> None:
        path, mode = self.folder / "volumes" / volume["name"], 0o777 if "emptyDir" in volume else 0o755
        if claim := volume.get("persistentVolumeClaim"):
            path = self.nodes.folder / self.call("GET", f"persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]
        elif "hostPath" in volume:
            path = self.nodes.folder / (self.spec["nodeName"] + volume["hostPath"]["path"])
        if not path.exists():
            path.mkdir(parents=True)
            if group := self.spec["securityContext"].get("fsGroup"):
                os.chown(path, 0, group)
            path.chmod(mode | (0o2070 if group else 0))
        if source := volume.get("secret"):
            for name, text in self.call("GET", f"secrets/{source['secretName']}")["data"].items():
                replace_file(path / name, base64.b64decode(text), source["defaultMode"])
        elif source := volume.get("configMap"):
            files = self.call("GET", f"configmaps/{source['name']}")["data"]
            for name, text in files.items():
                replace_file(path / name, text.encode(), source["defaultMode"])
            for name in set(os.listdir(path)) - files.keys():
                (path / name).unlink()
        elif "projected" in volume and not (path / "token").exists():
            replace_file(path / "ca.crt", (self.nodes.folder / "pki/ca.crt").read_bytes())
            issued = self.call("POST", f"serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})
            replace_file(path / "token", issued["status"]["token"].encode())
        self.volumes[volume["name"]] = path

    def sync(self) -> tuple[str, bool]:
        """Returns the pod's phase, and whether it is ready."""
        is_job = self.spec["restartPolicy"] != "Always"
        for container in self.containers:
            is_init = container.spec not in self.spec["containers"]
            if self.is_down:
                container.stop(0)
            elif self.spec["restartPolicy"] == "Never" and container.process and container.process.poll():
                return "Failed", False
            elif not container.sync(is_job or (is_init and "restartPolicy" not in container.spec)):
                return "Pending" if is_init else "Running", False
        return ("Succeeded", False) if is_job else ("Running", not self.is_down)

    def report(self, phase: str, ready: bool) -> None:
        self.call("PATCH", f"pods/{self.name}/status", {"metadata": {"uid": self.uid}, "status": {
            "phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}],
            "conditions": [{"type": "Ready", "status": str(ready)}]}})

    def run(self) -> None:
        ip(f"netns add {self.network}", f"link add {self.network} master pods up type veth peer eth0 netns {self.network}")
        ip("link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0", inside=self.network)
        state, synced = ("", False), 0.0
        while not self.deleted.wait(SYNC_INTERVAL if state[1] else INTERVAL):
            with contextlib.suppress(ApiError):  # A Secret may be missing, or the pod gone.
                if time.monotonic() - synced > SYNC_INTERVAL:
                    for volume in self.spec.get("volumes", []):
                        self.sync_volume(volume)
                    synced = time.monotonic()
                if (now := self.sync()) != state:
                    self.report(*now)
                state, self.syncs = now, self.syncs + 1
        for container in reversed(self.containers):
            container.stop(0 if self.nodes.closed.is_set() else self.spec["terminationGracePeriodSeconds"])
        ip(f"link delete {self.network}", f"netns delete {self.network}")
        with contextlib.suppress(ApiError):
            self.call("DELETE", f"pods/{self.name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})


class Nodes(threading.Thread):
    def __init__(self, api: ApiServer, folder: Path) -> None:
        super().__init__()
        self.api, self.folder, self.closed = api, folder, threading.Event()
        self.pods: dict[str, Pod] = {}
        (folder / "dns").mkdir()
        ip("link add pods address 02:00:00:00:00:01 up type bridge", f"address add {POD_GATEWAY}/24 dev pods")
        for name, zone in ZONES.items():
            labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
            api.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels},
                                               "status": {"capacity": {"cpu": "16", "memory": "64Gi", "pods": "50"}}})
            api.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}})
        for number in range(24):
            api.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"volume-{number}"}, "spec": {
                "capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"],
                "hostPath": {"path": f"{folder}/volume-{number}"}}})

    def pod(self, name: str) -> Pod:
        """Returns the newest pod whose name begins like this."""
        return [pod for pod in list(self.pods.values()) if pod.name.startswith(name)][-1]

    def names(self) -> list[tuple[str, str]]:
        """Returns the addresses and names in DNS. A Service's name leads to its ready endpoints."""
        found = [("127.0.0.1", "localhost")]
        for one in self.api.call("GET", "/apis/discovery.k8s.io/v1/endpointslices")["items"]:
            service = f"{one['metadata']['labels']['kubernetes.io/service-name']}.{one['metadata']['namespace']}.svc"
            for end in filter(lambda end: end["conditions"]["ready"], one["endpoints"] or []):
                names = [service, f"{end['hostname']}.{service}"] if "hostname" in end else [service]
                found += [(end["addresses"][0], name) for name in names]
        return found

    def run(self) -> None:
        numbers = itertools.count(2)
        while not self.closed.wait(INTERVAL):
            replace_file(self.folder / "dns/hosts", "".join(f"{address} {name}\n" for address, name in self.names()).encode())
            listed = {pod["metadata"]["uid"]: pod for pod in self.api.call("GET", "/api/v1/pods")["items"]}
            for uid, pod in listed.items():
                if uid not in self.pods and "nodeName" in pod["spec"]:
                    self.pods[uid] = Pod(self, pod, next(numbers))
                    self.pods[uid].start()
            for uid, pod in self.pods.items():
                if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                    pod.deleted.set()

    def logs(self) -> str:
        return "".join(f"\n{log}:\n{log.read_text()[-1500:]}" for pod in list(self.pods.values())
                       if pod.is_alive() for log in pod.folder.glob("*.log"))

    def close(self) -> None:
        self.closed.set()
        self.join()
        for pod in self.pods.values():
            pod.deleted.set()
            pod.join()
        ip("link delete pods")
