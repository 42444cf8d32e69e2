"""Makes the services' users, roles and permissions equal to the plan, and prints each change.

An empty role named ansible-service-NAME records that the user and the role NAME are the
inventory's. All others are left alone (decision 038).
"""

import base64
import json
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from cluster import Cluster, holdfastctl, url
from problem import Json, Problem, require
from site_agents import OPTION, PORT

MARK = "ansible-service-"
# What `service add --manage-accounts` lets a service write, under the prefix of the accounts.
MANAGED_FOLDERS = ("users/", "keys/", "fields/", "removed/users/", "removed/keys/")
NO_BOUND = b"\0"  # As the first key of a range, and as its end.
READERS_KEY = b"holdfast/readers"  # `service add` lets a site agent read it.

Range = tuple[bytes, bytes]


def range_of(prefix: str) -> Range:
    key = prefix.encode()  # UTF-8 never has the byte 255.
    return key, key[:-1] + bytes([key[-1] + 1])


def range_arguments(role: str, keys: Range) -> list[str]:
    """Returns the arguments with which `role revoke-permission` names exactly this range."""
    key, end = (os.fsdecode(b"" if one == NO_BOUND else one) for one in keys)
    require("\0" not in key + end, f"The role {role} has a permission with the byte 0 in its keys, "
            "which no command can name. Revoke it with the client that has granted it.")
    return [*(["--from-key"] if keys[1] == NO_BOUND else []), "--", role, key,
            *([end] if end else [])]


class Services:
    def __init__(self, plan: Json) -> None:
        self._plan, self._cluster = plan, Cluster(Path(plan["dir"]))
        self._users = set(self._ask("user", "list")["users"])
        self._roles = set(self._ask("role", "list")["roles"])

    def _ask(self, kind: str, verb: str, *names: str) -> Json:
        return dict(json.loads(self._cluster.run(
            kind, verb, "-w", "json", "--consistency", "linearizable", *names)))

    def _withdraw(self, name: str) -> None:
        """The mark goes last, so that the next run completes an interrupted one."""
        holdfastctl("service", "remove", self._plan["dir"], name)
        self._cluster.run("role", "delete", MARK + name)
        self._users.discard(name)
        self._roles -= {name, MARK + name}
        print(f"removed the service {name}")

    def _withdraw_if_moved(self, name: str) -> None:
        """`service add` only adds addresses, and the machine at an old one must lose its keys."""
        directory = Path(self._plan["dir"], "clients", name)
        file = directory / "site_urls"
        recorded = file.read_text("utf-8").split() if file.exists() else []
        wanted = [url(address, PORT) for address in self._plan["services"][name].get(OPTION, [])]
        if recorded == wanted or not (directory / "client.crt").exists():
            return
        require(MARK + name in self._roles,
                f"it was added by hand, with {'other' if recorded else 'no'} addresses of site "
                "agents. Choose another name, or remove it with `holdfastctl service remove`.")
        self._withdraw(name)

    def _has_own_role(self, name: str) -> bool:
        """`service add` refuses a role of that name which was made for somebody else."""
        return name in self._roles and (
            MARK + name in self._roles
            or name in self._users and name in self._ask("user", "get", name)["roles"])

    def _set_permissions(self, name: str) -> None:
        """Grants before it revokes, so that access which stays is never interrupted."""
        service = self._plan["services"][name]
        wanted = {prefix: "readwrite" if kind == "write" else "read"
                  for kind in ("read", "accounts", "write") for prefix in service.get(kind, [])}
        for prefix in service.get("manage_accounts", []):
            wanted |= {prefix + folder: "readwrite" if prefix + folder in wanted else "write"
                       for folder in MANAGED_FOLDERS}
        held = {(base64.b64decode(one["key"]), base64.b64decode(one["range_end"])): one["type"]
                for one in self._ask("role", "get", name)["perm"]}
        if OPTION in service and held.get((READERS_KEY, b"")) == "read":
            del held[READERS_KEY, b""]
        for prefix, kind in wanted.items():
            if held.pop(range_of(prefix), None) != kind:
                self._cluster.run("role", "grant-permission", "--prefix", "--", name, kind, prefix)
                print(f"set the permission of {name} for {prefix!r} to {kind}")
        for keys in held:
            self._cluster.run("role", "revoke-permission", *range_arguments(name, keys))
            print(f"revoked the permission of {name} for {keys[0].decode(errors='replace')!r}")

    def _set(self, name: str) -> None:
        self._withdraw_if_moved(name)
        # This comes before `service add`, which derives the service's mirrors from its role.
        if self._has_own_role(name):
            self._set_permissions(name)
        options = [f"--{kind.replace('_', '-')}={prefix}"
                   for kind, prefixes in self._plan["services"][name].items()
                   for prefix in prefixes]
        added = json.loads(holdfastctl("-w", "json", "service", "add", self._plan["dir"], name,
                                       *options, f"--days={self._plan['certificate_days']}"))
        is_marked = MARK + name in self._roles
        if not is_marked:
            self._cluster.run("role", "add", MARK + name)
        if added["changed"] or not is_marked:
            print(f"changed the service {name}")

    def apply(self) -> None:
        """A service that fails does not hold up the others, nor a revocation."""
        marked = {role.removeprefix(MARK) for role in self._roles if role.startswith(MARK)}
        steps: dict[str, Callable[[], None]] = {
            name: partial(self._withdraw, name)
            for name in sorted(marked - self._plan["services"].keys())}
        steps |= {name: partial(self._set, name) for name in self._plan["services"]}
        problems = []
        for name, step in steps.items():
            try:
                step()
            except Problem as problem:
                problems.append(f"The service {name} does not match the inventory: {problem}")
        require(not problems, "\n".join(problems))
