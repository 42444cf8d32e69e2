"""Asks the running cluster, as its user root, who is ready and who can be spared."""

import http.client
import json
import os
import re
import ssl
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from problem import Json, Problem, require

HOLDFASTCTL = ""  # admin.py sets it to that of the cluster's own archive.
REQUEST_SECONDS = 5
SPARE_SECONDS = 15  # Allows for an election, and for members to load renewed certificates.


def holdfastctl(*arguments: object, codes: tuple[int, ...] = (0,)) -> str:
    # The operator's shell may be logged in to another cluster.
    environment = {name: value for name, value in os.environ.items()
                   if not name.startswith(("HOLDFAST_", "ETCDCTL_"))}
    done = subprocess.run([HOLDFASTCTL, *map(str, arguments)], env=environment, text=True,
                          capture_output=True, check=False)
    require(done.returncode in codes, (done.stdout + done.stderr).strip())
    return done.stdout


def url(host: str, port: int) -> str:
    return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"


def wait_for(check: Callable[[], object], seconds: float) -> None:
    """Repeats a check until it raises no Problem, and passes on its last one."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            check()
            return
        except Problem:
            if time.monotonic() >= deadline:
                raise
        time.sleep(0.5)


@dataclass(frozen=True)
class State:
    name: str
    role: str
    ready: bool
    links: int  # The number of members to which it is connected.


def check_quorum_without(name: str, states: list[State]) -> None:
    require(all(one.role in ("voter", "learner") for one in states),
            "a change of members is under way")
    majority = sum(one.role == "voter" for one in states) // 2 + 1
    others = [one for one in states if one.role == "voter" and one.name != name]
    unready = [one.name for one in others if not one.ready]
    require(len(others) - len(unready) >= majority,
            f"{majority} other voters must be ready; not ready: {', '.join(unready) or 'none'}")
    # Two followers are both ready even if each reaches only the leader.
    useless_links = sum(one.links > 0 for one in states if one not in others)
    require(sum(one.ready and one.links - useless_links >= majority - 1 for one in others)
            >= majority, "the members are not all connected to each other")


class Cluster:
    def __init__(self, directory: Path) -> None:
        self._root = directory / "clients/root"
        self.hosts = dict(map(str.split, (directory / "hosts").read_text("utf-8").splitlines()))

    def run(self, *arguments: str, codes: tuple[int, ...] = (0,)) -> str:
        return holdfastctl(
            "--endpoints", ",".join(url(host, 2379) for host in self.hosts.values()),
            "--cacert", self._root / "ca.crt", "--cert", self._root / "client.crt",
            "--key", self._root / "client.key", *arguments, codes=codes)

    def members(self) -> list[Json]:
        listed = json.loads(self.run("member", "list", "-w", "json"))
        require(listed["linearizable"], "the cluster has no quorum")
        return list(listed["members"])

    def _page(self, name: str, path: str) -> str:
        require(name in self.hosts, f"{name} is not in the cluster's directory")
        context = ssl.create_default_context(cafile=self._root / "ca.crt")
        context.load_cert_chain(self._root / "client.crt", self._root / "client.key")
        connection = http.client.HTTPSConnection(self.hosts[name], 2379, context=context,
                                                 timeout=REQUEST_SECONDS)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise Problem(f"{url(self.hosts[name], 2379)}: {error}") from error
        finally:
            connection.close()
        require(response.status == 200, f"{name} is not ready: {text}")
        return text

    def _state(self, member: Json) -> State:
        name, links = member.get("name") or member["id_hex"], 0
        try:
            metrics = self._page(name, "/metrics")
            links = sum(map(int, re.findall(r"(?m)^holdfast_peer_links\S* (\d+)", metrics)))
        except Problem:
            return State(name, member["role"], False, links)
        return State(name, member["role"], self.is_ready(name), links)

    def is_ready(self, name: str) -> bool:
        try:
            self._page(name, "/readyz")
        except Problem:
            return False
        return True

    def await_ready(self, name: str, seconds: float) -> None:
        wait_for(lambda: self._page(name, "/readyz"), seconds)

    def await_spare(self, name: str) -> None:
        try:
            wait_for(lambda: check_quorum_without(name, list(map(self._state, self.members()))),
                     SPARE_SECONDS)
        except Problem as problem:
            raise Problem(f"{name} was left alone, because the cluster would have no quorum "
                          f"without it: {problem}. Run `holdfastctl doctor`.") from problem
