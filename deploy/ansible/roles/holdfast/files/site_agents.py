"""Plans the site agents: their logins, what they mirror, and which agents they feed.

Each site agent is a service of its own, so that removing a machine revokes only that one's keys.
"""

import contextlib
import ipaddress
from collections import Counter

from cluster import url
from problem import Json, require

PORT = 2382
LISTED_MAX = 32  # How many site agents a client can list.
OPTION = "site-agent"  # The option of `service add`, and so the key of a service in the plan.


def service_of(host: str) -> str:
    return f"site-agent-{host}"


def normalized(address: str) -> str:
    """Spells an address as `service add` records it."""
    with contextlib.suppress(ValueError):
        return str(ipaddress.ip_address(address))
    return address.lower()


def mirrored_by(service: Json) -> set[str]:
    """Returns the prefixes that `service add` records for a service without an agent."""
    accounts = service.get("accounts", [])
    signing = {prefix.removesuffix("/") + "-signing/" for prefix in accounts}
    return {*service.get("read", []), *accounts, *signing.intersection(service.get("write", []))}


def needed_by(settings: Json, service: Json) -> set[str]:
    """Returns prefixes that `service add` accepts, and that contain those of an agent."""
    listed = settings["prefixes"]
    require(isinstance(listed, list) and all(
        isinstance(one, dict) and isinstance(one.get("prefix"), str) for one in listed),
        "`prefixes` in holdfast_agent_settings must be a list of dicts that each have a `prefix`.")
    needed = set()
    for prefix in (one["prefix"] for one in listed if one.get("policy") != "never-stale"):
        if prefix.endswith("/") and not {"*", ","} & set(prefix):
            needed.add(prefix)
        else:
            needed |= {one for kind in service.values() for one in kind if prefix.startswith(one)}
    return needed


def outermost(prefixes: set[str]) -> list[str]:
    """An agent's prefixes must not overlap."""
    return sorted(one for one in prefixes if not any(map(one.startswith, prefixes - {one})))


def settings_of(address: str, prefixes: list[str], given: Json) -> Json:
    listen = given.get("listen", [])
    require(isinstance(listen, list) and not given.keys() & {"prefixes", "service_dir"},
            "holdfast_site_agent_settings takes a list in `listen`, and cannot set `prefixes` or "
            "`service_dir`.")
    listener = {"address": url("::" if ":" in address else "0.0.0.0", PORT), "serves": "site"}
    return {"service_dir": "/etc/holdfast/site-agent",
            "prefixes": [{"prefix": prefix} for prefix in prefixes],
            **given, "listen": [listener, *listen]}


def add_site_agents(plan: Json, addresses: dict[str, str], hosts: dict[str, Json]) -> None:
    """Completes a plan that has its agents. `hosts` has the variables of each host."""
    require(len(set(addresses.values())) == len(addresses),
            "Two site agents have the same address.")
    for host, settings in plan["agents"].items():
        # Without this setting, an agent uses all that its service's directory lists.
        if site := hosts[host].get("holdfast_site"):
            own = [url(address, PORT) for other, address in addresses.items()
                   if hosts[other].get("holdfast_site") == site]
            require(own, f"{host}: no host of holdfast_site_agents has the holdfast_site {site!r}.")
            settings.setdefault("site_agents", own)
        require(len(settings.get("site_agents", addresses)) <= LISTED_MAX,
                f"{host}: an agent can use at most {LISTED_MAX} site agents. Divide them with "
                "holdfast_site.")
    plan["site_agents"] = {}
    if not addresses:
        return
    services = plan["services"]
    prefixes = outermost(set().union(*map(mirrored_by, services.values()), *(
        needed_by(settings, services[hosts[host]["holdfast_service"]])
        for host, settings in plan["agents"].items())))
    require(prefixes, "The site agents have nothing to mirror. Give one of holdfast_services a "
            "prefix in `read` or `accounts`, or remove the group holdfast_site_agents.")
    for host, address in addresses.items():
        name = service_of(host)
        require(name not in services, f"The site agent {host} needs the service's name {name}.")
        plan["services"] = plan["services"] | {name: {"read": prefixes, OPTION: [address]}}
        plan["site_agents"][host] = {"service": name, "address": address, "settings": settings_of(
            address, prefixes, hosts[host].get("holdfast_site_agent_settings", {}))}


def weak_site_agents(plan: Json, hosts: dict[str, Json]) -> list[str]:
    """Returns a warning for each site agent that is alone at its site, or on a member's machine."""
    sites = {host: hosts[host].get("holdfast_site") for host in plan["site_agents"]}
    counts = Counter(sites.values())
    return [*(f"{host} is the only site agent of its site. Add a second, so that a new machine can "
              "start in an outage while one is down." for host in sites
              if counts[sites[host]] == 1),
            *(f"{host} is both a member and a site agent, so one failure can stop both. Move the "
              "site agent to another machine." for host in sites if host in plan["members"])]
