"""Runs clients of a cluster as processes at a site: the library, the agent and watch commands."""

import json
import os
import subprocess
import sys
from pathlib import Path

from harness.waiting import PATIENCE
from providers.cluster import Cluster
from providers.gateway import Gateway
from providers.waiting import CallFailed, wait_for

PYTHON_PACKAGE = Path(__file__).resolve().parents[2] / "client/python"
MIRRORED_PREFIX = "/config/"
AGENT_PORT = 2479


class Library:
    """A service that uses libholdfast. A later one at the same site reuses its disk cache."""

    def __init__(self, build: Path, cluster: Cluster, site: str, mirror: bool = False,
                 **config) -> None:
        self.site, self._cluster = site, cluster
        directory = cluster.network.directory
        config |= {"endpoints": cluster.endpoints(), "disk_dir": str(directory / f"cache-{site}")}
        if mirror:
            # The scenarios replace small values with large ones.
            config["prefixes"] = [{"prefix": MIRRORED_PREFIX, "hold_if_grows": 1e6}]
        with open(directory / f"library-{site}.log", "a") as log:
            self._process = cluster.network.spawn(
                site, [sys.executable, "-B", Path(__file__).with_name("service.py"),
                       json.dumps(config)],
                env={**os.environ, "PYTHONPATH": PYTHON_PACKAGE,
                     "HOLDFAST_LIBRARY": build / "client/libholdfast.so"},
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.member_in_use()  # This call returns once the client is open.

    def get(self, key: str, deadline: float = PATIENCE) -> None:
        self._ask("get", key, deadline)

    def put(self, key: str, deadline: float = PATIENCE) -> None:
        self._ask("put", key, deadline)

    def put_concurrently(self, keys: list[str]) -> list[str]:
        """Puts all keys concurrently, and returns the errors."""
        return self._ask("put_concurrently", keys, PATIENCE)

    def has_seen(self, key: str, value: str) -> bool:
        """Returns whether the mirror holds this value."""
        return self._ask("mirrored", key) == value

    def member_in_use(self) -> str | None:
        sites = {self._cluster.endpoint(site): site for site in self._cluster.sites}
        return sites.get(self._ask("endpoint_in_use"))

    def stop(self) -> None:
        self._ask("close")
        self._process.stdin.close()
        self._process.wait(PATIENCE)

    def _ask(self, *request):
        print(json.dumps(request), file=self._process.stdin, flush=True)
        line = self._process.stdout.readline()
        assert line, f"the service at {self.site} has exited"
        reply = json.loads(line)
        if "error" in reply:
            raise CallFailed(reply["error"])
        return reply["result"]


class Agent(Gateway):
    """A holdfast-agent process. A later one at the same site reuses its disk cache."""

    def __init__(self, build: Path, cluster: Cluster, site: str) -> None:
        super().__init__(cluster.network, site, AGENT_PORT)
        self.site, self._cluster = site, cluster
        self.endpoint = f"127.0.0.1:{AGENT_PORT}"
        path = cluster.network.directory / f"agent-{site}"
        config = path.with_suffix(".json")
        config.write_text(json.dumps({
            "endpoints": cluster.endpoints(), "listen": [{"address": self.endpoint}],
            "disk_dir": str(path), "prefixes": [{"prefix": MIRRORED_PREFIX}]}))
        with open(path.with_suffix(".log"), "a") as log:
            self._process = cluster.network.spawn(
                site, [build / "bin/holdfast-agent", "--config", config], stderr=log)
        wait_for("the agent to reach a member", self.member_in_use)

    def member_in_use(self) -> str:
        """Returns the member to which the agent forwards requests."""
        header = self.get("/not-mirrored", serializable=True)["header"]
        return self._cluster.site_of_id[header["member_id"]]

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait(PATIENCE)


class Watch:
    """A `holdfastctl watch` or `etcdctl watch` process for the keys under a prefix."""

    def __init__(self, program: Path | str, cluster: Cluster, site: str, prefix: str,
                 endpoints: list[str] | None = None) -> None:
        self.site = site
        self._output = cluster.network.directory / f"watch-{site}.txt"
        with open(self._output, "w") as output, open(self._output.with_suffix(".log"), "a") as log:
            cluster.network.spawn(
                site, [program, "--endpoints", ",".join(endpoints or cluster.endpoints()),
                       "watch", "--prefix", prefix], stdout=output, stderr=log)

    def count(self, key: str, value: str) -> int:
        """Returns how often the command has printed this event."""
        return self._output.read_text().count(f"{key}\n{value}\n")

    def has_seen(self, key: str, value: str) -> bool:
        return self.count(key, value) > 0
