"""The role's work on the administration machine: admin.py COMMAND [NAME].

`plan` reads the inventory's variables as JSON from standard input, and prints the plan. The other
commands read that plan.
"""

import json
import sys
import time
from pathlib import Path

import cluster
from cluster import Cluster
from directory import Directory
from plan import make_plan
from problem import Json, Problem
from releases import check_releases
from services import Services

TLS_RELOAD_SECONDS_MAX = 15
ELECTION_SECONDS_MAX = 10


def doctor(plan: Json) -> str:
    remote = Cluster(Path(plan["dir"]))

    def kinds() -> set[str]:
        problems = json.loads(remote.run("doctor", "-w", "json", codes=(0, 1)))["problems"]
        return {one["kind"] for one in problems}

    # Each member loads new revocation lists at its own time.
    deadline = time.monotonic() + TLS_RELOAD_SECONDS_MAX
    while "revocations" in kinds() and time.monotonic() < deadline:
        time.sleep(1)
    try:
        return remote.run("doctor")
    except Problem as report:
        # The operator's own backup job may not have run since the members started.
        if plan["backup"] or kinds() - {"backup"}:
            raise
        return str(report)


def describe_outage(plan: Json) -> str:
    """Returns a warning if the cluster has no quorum, and otherwise an empty text."""
    try:
        cluster.wait_for(Cluster(Path(plan["dir"])).members, ELECTION_SECONDS_MAX)
    except Problem as problem:
        return ("The cluster is down, so this run has only set up agents. It has not changed any "
                "permission, limit or site agent, and has withdrawn no service. Run the playbook "
                f"again when the cluster is back. The error was: {problem}")
    return ""


def set_limits(plan: Json) -> None:
    remote = Cluster(Path(plan["dir"]))

    def current() -> list[Json]:
        listed = json.loads(remote.run("rule", "list", "-w", "json"))["limits"]
        return [{name: value for name, value in one.items() if name.startswith("max_")}
                for one in listed]

    before = current()
    for prefix, limits in plan["limits"].items():
        try:
            remote.run("rule", "limit", *(f"--{name}={value}" for name, value in limits.items()),
                       "--", prefix)
        except Problem as error:
            raise Problem(f"The limits of {prefix} were not set. Certificates, settings and agents "
                          f"are up to date on the machines that responded.\n{error}") from error
    if current() != before:
        print("changed the limits")


def main(command: str, name: str = "") -> None:
    given = json.load(sys.stdin)
    if command == "plan":
        print(json.dumps(make_plan(given)))
        return
    cluster.HOLDFASTCTL = f"{given['programs']}/holdfastctl"
    if command == "releases":
        check_releases(given, given["archives"], given["installed"], given["running"])
    elif command == "prepare":
        Directory(given).prepare()
        Directory(given).require_quorum_without_revoked()
    elif command == "record":
        Directory(given).record()
    elif command == "ready":
        Cluster(Path(given["dir"])).await_ready(name, given["wait_seconds"])
    elif command == "spare":
        Cluster(Path(given["dir"])).await_spare(name)
    elif command == "outage":
        print(end=describe_outage(given))
    elif command == "services":
        Services(given).apply()
    elif command == "limits":
        set_limits(given)
    elif command == "doctor":
        Directory(given).require_unrevoked()
        print(doctor(given))
    else:
        raise Problem(f"There is no command {command}.")


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except (Problem, OSError) as problem:
        sys.exit(str(problem))
