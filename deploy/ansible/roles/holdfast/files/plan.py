"""Checks the inventory's variables, and turns them into the plan that the other steps read."""

import os
import re
from pathlib import Path
from typing import Any

from backups import backup_plan
from overlooked import misspelled_groups, playbooks_of, unread_variables
from problem import Json, Problem, require
from site_agents import add_site_agents, normalized, service_of, weak_site_agents

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,63}")
HOST = re.compile(r"[A-Za-z0-9:][A-Za-z0-9.:_-]*")
OF_A_HOST = {"address": str, "names": list, "settings": dict, "replaces": str, "archive": str,
             "service": str, "agent_settings": dict, "agent_writes": bool, "site": str,
             "site_agent_settings": dict}
LIMIT = re.compile(r"max-(bytes|keys|value-bytes|rate|byte-rate|delete|growth)")
SERVICE_LISTS = {"read", "write", "accounts", "manage_accounts"}
ACCOUNTS_POLICY = {"policy": "fail-closed", "max_age": "24h"}  # As from `service add --accounts`.
NOT_SETTABLE = re.compile(r"name|initial-(cluster|advertise).*|force-new-cluster")


def are_texts(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(one, str) and one for one in value)


def limits_plan(limits: Json) -> Json:
    """Gives each prefix without a rate in bytes an equal share of what the disks allow."""
    require(isinstance(limits, dict), "holdfast_limits must be a dict, by prefix.")
    for prefix, options in limits.items():
        require(prefix and isinstance(options, dict) and all(map(LIMIT.fullmatch, options)),
                f"The prefix {prefix!r} takes the options of `rule limit`, such as max-bytes.")
    share = f"{100 / max(len(limits), 4):.4g}%"
    # YAML reads `off` as false.
    return {prefix: {"max-byte-rate": share}
            | {name: "off" if value is False else value for name, value in options.items()}
            for prefix, options in limits.items()}


def cluster_plan(common: Json) -> Json:
    plan = {name.removeprefix("holdfast_"): value for name, value in common.items()}
    # `-e NAME=VALUE` makes every value a string.
    for name in ("backup", "renew"):
        text = str(plan[name]).lower()
        require(text in ("true", "false", "yes", "no"), f"holdfast_{name} must be true or false.")
        plan[name] = text in ("true", "yes")
    for name in ("certificate_days", "renew_days", "wait_seconds"):
        require(re.fullmatch("[1-9][0-9]*", str(plan[name])),
                f"holdfast_{name} must be a positive whole number.")
        plan[name] = int(plan[name])
    require(plan["renew_days"] < plan["certificate_days"],
            "holdfast_renew_days must be less than holdfast_certificate_days.")
    for name in ("release", "downgrade_to"):
        require(re.fullmatch(r"(\d+\.\d+\.\d+)?", str(plan.setdefault(name, ""))),
                f"holdfast_{name} must be the number of a release, such as 1.0.0.")
    plan["dir"] = os.path.normpath(os.path.expanduser(str(plan["dir"])))
    require(re.fullmatch(r"/[^*?[$]+", plan["dir"]),
            "holdfast_dir must be an absolute path without the characters * ? [ and $.")
    require(isinstance(plan["services"], dict), "holdfast_services must be a dict, by name.")
    for name, service in plan["services"].items():
        require(NAME.fullmatch(name) and name != "root", f"A service cannot be named {name!r}.")
        require(isinstance(service, dict) and set(service) <= SERVICE_LISTS
                and all(map(are_texts, service.values())) and any(service.values()),
                f"The service {name} takes lists of prefixes in `read`, `write`, `accounts` and "
                "`manage_accounts`.")
        if managed := service.get("manage_accounts"):
            service["accounts"] = list(dict.fromkeys([*service.get("accounts", []), *managed]))
    plan["limits"] = limits_plan(plan.get("limits", {}))
    return plan


def check_variables(host: str, variables: Json, common: Json) -> None:
    for name, value in variables.items():
        if name in common:
            require(value == common[name], f"{host}: set {name} only in the group `all`.")
        elif name != "ansible_host":
            short = name.removeprefix("holdfast_")
            require(short in OF_A_HOST, f"{host}: the role has no variable {name}.")
            require(isinstance(value, OF_A_HOST[short]),
                    f"{host}: {name} must be a {OF_A_HOST[short].__name__}.")


def address_of(name: str, variables: Json) -> Any:
    return variables.get("holdfast_address", variables.get("ansible_host", name))


def site_agent_address(name: str, variables: Json) -> str:
    require(NAME.fullmatch(service_of(name)) and name != "localhost",
            f"A site agent cannot be named {name!r}. Give it a name of at most 53 characters.")
    address = address_of(name, variables)
    require(isinstance(address, str) and HOST.fullmatch(address)
            and (":" not in address or address.count(":") > 1),
            f"{name}: {address} must be an IP address or a DNS name, without a port.")
    return normalized(address)


def member_plan(name: str, variables: Json) -> Json:
    require(NAME.fullmatch(name) and name != "localhost", f"A member cannot be named {name!r}.")
    hosts = [address_of(name, variables), *variables.get("holdfast_names", [])]
    require(are_texts(hosts) and all(map(HOST.fullmatch, hosts)),
            f"{name}: each of {hosts} must be an IP address or a DNS name.")
    settings = variables.get("holdfast_settings", {})
    for key, value in settings.items():
        require(re.fullmatch("[a-z0-9-]+", key) and not NOT_SETTABLE.fullmatch(key),
                f"{name}: holdfast_settings cannot set {key!r}.")
        require(isinstance(value, (str, int, float)),
                f"{name}: the setting {key} must be a string, a number, true or false.")
    return {"hosts": [host.lower() for host in hosts], "settings": settings,
            "replaces": variables.get("holdfast_replaces")}


def agent_settings(host: str, variables: Json, services: Json) -> Json:
    name = variables.get("holdfast_service", "")
    require(name in services, f"{host}: holdfast_service must name one of holdfast_services.")
    listener = {"address": "unix:/run/holdfast-agent/agent.sock"}
    if variables.get("holdfast_agent_writes"):
        require(services[name].get("write"),
                f"{host}: holdfast_agent_writes needs prefixes in `write` of the service {name}.")
        require("listen" not in variables.get("holdfast_agent_settings", {}),
                f"{host}: with your own `listen`, give a listener `identity: agent` instead of "
                "setting holdfast_agent_writes.")
        listener["identity"] = "agent"
    # The agent does not get the directory's file `prefixes`, which would also keep a mirror of a
    # prefix that the inventory has moved from `read` to `write`.
    policies: dict[str, Json] = {prefix: {} for prefix in services[name].get("read", [])}
    policies |= dict.fromkeys(services[name].get("accounts", []), ACCOUNTS_POLICY)
    return {"service_dir": "/etc/holdfast/agent",
            "listen": [listener],
            "prefixes": [{"prefix": prefix, **policy} for prefix, policy in policies.items()],
            **variables.get("holdfast_agent_settings", {})}


def checked_plan(inventory: Json) -> Json:
    hosts = inventory["hosts"]
    require(len(inventory["members"]) >= 3,
            "The group holdfast_members needs at least three hosts, so that one can restart.")
    for host, variables in hosts.items():
        check_variables(host, variables, inventory["common"])
    plan = cluster_plan(inventory["common"])
    plan["members"] = {name: member_plan(name, hosts[name]) for name in inventory["members"]}
    require(len({one["hosts"][0] for one in plan["members"].values()}) == len(plan["members"]),
            "Two members have the same address.")
    plan["agents"] = {host: agent_settings(host, hosts[host], plan["services"])
                      for host in inventory["agents"]}
    add_site_agents(plan, {host: site_agent_address(host, hosts[host])
                           for host in inventory.get("site_agents", [])}, hosts)
    if plan["backup"]:
        plan["backup_job"] = backup_plan(Path(plan["dir"]))
    return plan


def make_plan(inventory: Json) -> Json:
    warnings = misspelled_groups(inventory.get("groups", {}), inventory.get("with_service", []))
    if "pid" in inventory:
        # Without them, a run would take back the settings and permissions that they give.
        unread = unread_variables(playbooks_of(inventory["pid"]),
                                  list(map(Path, inventory["sources"])))
        require(not unread, " ".join(unread))
    try:
        plan = checked_plan(inventory)
    except Problem as problem:
        raise Problem(" ".join([str(problem), *warnings])) from None
    warnings += weak_site_agents(plan, inventory["hosts"])
    return {**plan, "warnings": warnings, "outage": False}
